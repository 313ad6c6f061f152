//! Combines the user's log filter with a command's default.

use kvcore::api::{Error, Kind, Result};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// A filter with a plain level replaces the default. Any other only adds to it, because `EnvFilter` takes every unknown
/// word for a target, and a misspelled one would otherwise turn off the warnings and the audit log.
///
/// # Errors
/// `InvalidArgument` if the filter does not parse, or names a logger of the bindings.
pub(super) fn parse(given: &str, default: &str) -> Result<EnvFilter> {
    let directives = || given.split(',').filter(|directive| !directive.is_empty());
    if directives().any(|directive| directive.starts_with("distkv.")) {
        let message = "a log filter takes the paths of Rust modules, not the loggers of other languages; \
                       write `kvcore_node` for `distkv.node`, or `distkv::audit` for `distkv.audit`";
        return Err(Error::new(Kind::InvalidArgument, message));
    }
    let has_level = directives().any(|directive| directive.parse::<LevelFilter>().is_ok());
    let combined = if has_level { given.to_owned() } else { format!("{default},{given}") };
    EnvFilter::try_new(combined)
        .map_err(|error| Error::new(Kind::InvalidArgument, "invalid log filter").because(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: &str = "warn,distkv=info";

    fn directives(given: &str) -> Vec<String> {
        let filter = parse(given, DEFAULT).unwrap().to_string();
        let mut directives = Vec::from_iter(filter.split(',').map(str::to_owned));
        directives.sort();
        directives
    }

    #[test]
    fn only_a_level_replaces_the_default() {
        assert_eq!(directives(""), ["distkv=info", "warn"]);
        assert_eq!(directives("warning"), ["distkv=info", "warn", "warning=trace"]);
        assert_eq!(directives("kvcore=debug,"), ["distkv=info", "kvcore=debug", "warn"]);
        assert_eq!(directives("distkv=off"), ["distkv=off", "warn"]);
        assert_eq!(directives("off,stages=trace"), ["off", "stages=trace"]);
    }

    #[test]
    fn a_logger_of_the_bindings_and_an_unknown_level_are_refused() {
        for given in ["warn,distkv.node=debug", "kvcore=loud"] {
            assert_eq!(parse(given, DEFAULT).unwrap_err().kind(), Kind::InvalidArgument);
        }
    }
}
