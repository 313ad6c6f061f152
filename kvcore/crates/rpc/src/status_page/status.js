// Draws status.json. Text from the cluster enters the page only as text nodes.

const PERIOD_MS = 2000;
const TIMEOUT_MS = 10000;
const SVG = "http://www.w3.org/2000/svg";

/**
 * @typedef {{requests: number, keys: number, failures: number, buckets: number[]}} Totals
 * @typedef {{id: string, address: string, state: string, zone: string | null, replicas: number, leaders: number, bytes: number}} Member
 * @typedef {{partition: number, share: number, leader: string | null, nodes: string[], bytes: number, requests_per_second: number, hot: boolean}} Partition
 * @typedef {{partition: number, from: string | null, to: string | null, bytes: number, sent: number}} Move
 * @typedef {{partition: number, into: number[], stage: string, waiting_for: string | null, bytes: number, copied: number}} Split
 * @typedef {{
 *   time_ms: number,
 *   health: {problems: string[], warnings: string[], clock_skew_ms: number, backup_age_ms: number | null, archive_lag_ms: number | null},
 *   status: {cluster: string, node: string, address: string, version: string, partitions: number, leaderless: number},
 *   ring: {partitions: number, replication_factor: number, nodes: Member[], moves: Move[]},
 *   scaling: {partitions: Partition[], splits: Split[]},
 *   totals: Record<string, Totals & {uptime_ms: number}>,
 *   bucket_seconds: number[],
 * }} Overview
 * @typedef {string | number | Node} Content
 */

/** @param {Content[]} children */
function asNodes(children) {
  return children.map((child) => (child instanceof Node ? child : String(child)));
}

/** @param {string} tag @param {string} className @param {Content[]} children */
function element(tag, className, ...children) {
  const created = document.createElement(tag);
  created.className = className;
  created.append(...asNodes(children));
  return created;
}

/** @param {string} tag @param {Record<string, string | number>} attributes @param {Content[]} children */
function shape(tag, attributes, ...children) {
  const created = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, String(value));
  created.append(...asNodes(children));
  return created;
}

/** @param {string} id */
function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @param {string} id @param {Content[]} children */
function fill(id, ...children) {
  byId(id).replaceChildren(...asNodes(children));
  return byId(id);
}

/**
 * A heading that starts with # is that of a column of numbers. A row that is an element is inserted as it is.
 * @param {string[]} headings @param {(Content[] | Node)[]} rows
 */
function table(headings, rows) {
  /** @param {string} tag @param {Content[]} cells */
  const row = (tag, cells) =>
    element("tr", "", ...cells.map((cell, column) => element(tag, headings[column].startsWith("#") ? "number" : "", cell)));
  const head = row("th", headings.map((text) => text.replace("#", "")));
  return element("table", "", head, ...rows.map((cells) => (Array.isArray(cells) ? row("td", cells) : cells)));
}

/** @param {number} count */
function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  return `${(count / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} ms */
function duration(ms) {
  const [unit, size] = Object.entries({ d: 864e5, h: 36e5, min: 6e4, s: 1e3 }).find(([, size]) => ms >= size) ?? ["ms", 1];
  return `${Number((ms / size).toFixed(size > 1e3 ? 0 : 2))} ${unit}`;
}

/** @param {number | undefined} value */
function rate(value) {
  return value === undefined ? "-" : value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 });
}

/**
 * The rates of the nodes that are in both reports and have not restarted.
 * @param {Overview | undefined} before @param {Overview} now
 */
function rates(before, now) {
  /** @type {Map<string, Totals>} */
  const found = new Map();
  for (const [id, totals] of Object.entries(now.totals)) {
    const earlier = before?.totals[id];
    if (!before || !earlier) continue;
    // The counts and the uptime come from the same node.
    const seconds = (totals.uptime_ms - earlier.uptime_ms) / 1000;
    if (seconds <= 0 || totals.requests < earlier.requests) continue;
    found.set(id, combine(totals, earlier, (later, first) => (later - first) / seconds));
  }
  return found;
}

/** @param {Totals} a @param {Totals} b @param {(a: number, b: number) => number} how @returns {Totals} */
function combine(a, b, how) {
  const buckets = a.buckets.map((count, index) => how(count, b.buckets[index]));
  return { requests: how(a.requests, b.requests), keys: how(a.keys, b.keys), failures: how(a.failures, b.failures), buckets };
}

/**
 * The bucket that a quantile lies in.
 * @param {Totals | undefined} totals @param {number[]} bounds @param {number} quantile
 */
function latency(totals, bounds, quantile) {
  const count = totals?.buckets.at(-1);
  if (!totals || !count) return "-";
  const bound = bounds[totals.buckets.findIndex((below) => below >= quantile * count)];
  return bound ? `\u2264 ${duration(bound * 1000)}` : `> ${duration(Math.max(...bounds) * 1000)}`;
}

/** @param {Member | undefined} member */
function isUp(member) {
  return member?.state === "up" || member?.state === "leaving";
}

/** @param {Member[]} members @param {string | null} id */
function colour(members, id) {
  const index = members.findIndex((member) => member.id === id);
  return index < 0 ? "#8886" : `oklch(${index % 2 ? 74 : 58}% 0.14 ${250 + (index * 360) / members.length})`;
}

/** @param {Member[]} members @param {string | null} id */
function label(members, id, digits = 6) {
  if (!id) return "-";
  const span = element("span", isUp(members.find((member) => member.id === id)) ? "node" : "node bad", id.slice(0, digits));
  span.style.setProperty("--colour", colour(members, id));
  span.title = id;
  return span;
}

/** @param {Overview} overview */
function drawHealth({ health, status }) {
  let [text, className] = health.problems.length ? ["Degraded", "warn"] : ["Healthy", "good"];
  if (status.leaderless) [text, className] = [`Unavailable: ${status.leaderless} of ${status.partitions} partitions have no leader with a quorum`, "bad"];
  fill("verdict", text).className = className;
  fill("causes", ...health.problems.map((it) => element("li", "", it)), ...health.warnings.map((it) => element("li", "warn", it)));
  fill("identity", `Cluster ${status.cluster}, as node ${status.node} at ${status.address} sees it. Version ${status.version}`);
  document.title = `distkv: ${text.split(":")[0].toLowerCase()}`;
}

/** @param {Overview} overview @param {Map<string, Totals>} current */
function drawFigures({ health, scaling, bucket_seconds: bounds }, current) {
  const all = current.size ? [...current.values()].reduce((sum, more) => combine(sum, more, (a, b) => a + b)) : undefined;
  const figures = {
    "requests/s": rate(all?.requests),
    "keys/s": rate(all?.keys),
    "failures/s": rate(all?.failures),
    "median latency": latency(all, bounds, 0.5),
    "p99 latency": latency(all, bounds, 0.99),
    "stored, one copy": scaling.partitions.every((it) => it.leader) ? bytes(scaling.partitions.reduce((sum, it) => sum + it.bytes, 0)) : "-",
    "clock skew": duration(health.clock_skew_ms),
    "last backup": health.backup_age_ms === null ? "none" : `${duration(Math.ceil(health.backup_age_ms / 1000) * 1000)} ago`,
    ...(health.archive_lag_ms === null ? {} : {"archive lag": duration(Math.ceil(health.archive_lag_ms / 1000) * 1000)}),
  };
  fill("figures", ...Object.entries(figures).map(([name, value]) => element("div", "", element("b", "", value), name)));
}

/** @param {Overview} overview @param {Map<string, Totals>} current */
function drawNodes({ ring: { nodes }, bucket_seconds: bounds }, current) {
  const headings = ["Node", "Address", "State", "#Replicas", "#Leaders", "#Size", "#Requests/s", "#p99"];
  /** @param {Member} node */
  const row = (node) => {
    const own = current.get(node.id);
    const state = element("span", node.state === "up" ? "good" : isUp(node) ? "warn" : "bad", node.state);
    const load = isUp(node) ? [node.leaders, bytes(node.bytes), rate(own?.requests), latency(own, bounds, 0.99)] : ["-", "-", "-", "-"];
    return [label(nodes, node.id, 16), node.address, state, node.replicas, ...load];
  };
  const zones = [...new Set(nodes.map((node) => node.zone))].sort();
  const rows = zones.flatMap((zone) => {
    const title = element("th", "", ...(zone === null ? ["No zone"] : ["Zone ", element("bdi", "", zone)]));
    title.setAttribute("colspan", String(headings.length));
    const members = nodes.filter((node) => node.zone === zone).map(row);
    return zones.length === 1 && zone === null ? members : [element("tr", "zone", title), ...members];
  });
  fill("zones", table(headings, rows));
}

/** @param {Overview} overview */
function drawChanges({ ring: { nodes, moves }, scaling: { splits } }) {
  const rows = [
    ...moves.map((it) => {
      const details = element("span", "", label(nodes, it.from), " to ", label(nodes, it.to));
      return [it.partition, "move", details, bytes(it.sent), bytes(it.bytes)];
    }),
    ...splits.map((it) => {
      const details = `into ${it.into.join(" and ")}, ${it.stage}${it.waiting_for ? `: ${it.waiting_for}` : ""}`;
      return [it.partition, "split", details, bytes(it.copied), bytes(it.bytes)];
    }),
  ];
  fill("change-rows", table(["Partition", "Change", "Details", "#Copied", "#Size"], rows));
  byId("changes").hidden = rows.length === 0;
}

/** @param {Overview} overview */
function drawRing({ ring, scaling }) {
  let start = 0;
  const arcs = scaling.partitions.map((it) => {
    const length = Math.max(it.share - 0.004, it.share * 0.8);
    const dashes = { pathLength: 1, "stroke-dasharray": `${length} ${1 - length}`, "stroke-dashoffset": -start };
    start += it.share;
    const line = { r: 88, fill: "none", stroke: colour(ring.nodes, it.leader), "stroke-width": 30, transform: "rotate(-90)" };
    return shape("circle", { ...line, ...dashes }, shape("title", {}, `Partition ${it.partition}, led by ${it.leader ?? "no node"}`));
  });
  const captions = [`${ring.partitions} partitions`, `replication factor ${ring.replication_factor}`];
  fill("ring", ...arcs, ...captions.map((text, line) => shape("text", { y: 16 * line - 3 }, text)));
  const rows = scaling.partitions.map((it) => [
    it.partition,
    it.leader ? label(ring.nodes, it.leader) : element("span", "bad", "none"),
    element("span", "", ...it.nodes.filter((id) => id !== it.leader).map((id) => label(ring.nodes, id))),
    it.leader ? bytes(it.bytes) : "-",
    it.leader ? element("span", it.hot ? "warn" : "", `${it.hot ? "hot " : ""}${rate(it.requests_per_second)}`) : "-",
  ]);
  fill("partitions", table(["Partition", "Leader", "Other replicas", "#Size", "#Operations/s"], rows));
}

/** @returns {Promise<Overview>} */
async function load() {
  const response = await fetch("status.json", { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** @param {Overview | undefined} before */
async function refresh(before) {
  let [now, problem] = [before, ""];
  try {
    now = await load();
    const current = rates(before, now);
    drawHealth(now);
    drawFigures(now, current);
    drawNodes(now, current);
    drawChanges(now);
    drawRing(now);
  } catch (error) {
    problem = `This node gives no status, so what follows is out of date. ${error}`;
  }
  fill("offline", problem).hidden = !problem;
  byId("report").className = problem ? "stale" : "";
  setTimeout(refresh, PERIOD_MS, now);
}

refresh(undefined);
