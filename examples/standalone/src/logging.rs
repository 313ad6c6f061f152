//! Logs to stderr, filtered by `DISTKV_LOG`.

use kvcore::api::{Error, Kind, Result};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::FmtSpan;

/// The variable that says which events are shown, as in `DISTKV_LOG=debug` or
/// `DISTKV_LOG=warn,kvcore::node=trace`.
const VARIABLE: &str = "DISTKV_LOG";

/// What a call waits for is shown if it is asked for by name, as in `DISTKV_LOG=off,stages=trace`: how long each stage
/// took.
const STAGES: &str = "stages";

/// Shows events on stderr from now on: those that `DISTKV_LOG` names, or else those of `default`.
///
/// # Errors
/// `InvalidArgument` if `DISTKV_LOG` does not parse.
pub fn begin(default: &str) -> Result<()> {
    if tracing::dispatcher::has_been_set() {
        return Ok(());
    }
    let wanted = std::env::var(VARIABLE).unwrap_or_default();
    let wanted = if wanted.is_empty() { default } else { &wanted };
    let filter = EnvFilter::try_new(wanted).map_err(|error| {
        Error::new(Kind::InvalidArgument, "invalid log filter")
            .with("variable", VARIABLE)
            .with("value", wanted)
            .because(error)
    })?;
    let ends = if wanted.contains(STAGES) { FmtSpan::CLOSE } else { FmtSpan::NONE };
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .with_span_events(ends)
        .try_init()
        .map_err(|error| Error::internal("cannot initialize logging").because(error))
}
