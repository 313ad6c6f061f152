// Ranks the guides above the generated references and the design records in Sphinx's search.

/** @param {[string, string, string, string | null, number]} result */
Reflect.get(globalThis, "Scorer").score = ([page, , , , score]) =>
  /^(adr\/|api\/|repository\/|internals\/|reference\/(c-reference|cli)$)/.test(page) ? score / 4 : score;
