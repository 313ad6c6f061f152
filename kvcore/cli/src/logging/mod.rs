//! Logs to stderr, filtered by `DISTKV_LOG`.

mod filter;
mod format;
mod queue;

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use kvcore::api::{Error, Result};
use tracing_subscriber::fmt::format::FmtSpan;

pub use self::format::LogFormat;
use self::queue::Queue;

/// The variable with the log filter, such as `debug` or `warn,kvcore_node=trace`.
const VARIABLE: &str = "DISTKV_LOG";

/// A filter that names this target, such as `off,stages=trace`, logs the duration of each stage of a call.
const STAGES: &str = "stages";

/// Set by `serve` and `queue work`. Other commands write to stderr directly.
static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

/// Starts logging to stderr, filtered by `default` as `DISTKV_LOG` changes it.
///
/// # Errors
/// `InvalidArgument` if `DISTKV_LOG` does not parse.
pub fn init(default: &str) -> Result<()> {
    subscribe(default, LogFormat::Text)
}

/// Like [`init`], but a separate thread writes until [`shutdown`], so that a blocked stderr blocks nothing else.
///
/// # Errors
/// As [`init`]; `Internal` if the thread cannot be started.
pub fn init_queued(default: &str, format: LogFormat) -> Result<()> {
    if QUEUE.get().is_none() {
        let queue = Arc::new(Queue::new(format));
        let writer = queue.clone();
        // Never joined, since it may be blocked in a write when the program exits.
        std::thread::Builder::new()
            .name("log-writer".into())
            .spawn(move || writer.write_to(io::stderr()))
            .map_err(|error| Error::internal("cannot start the log writer").because(error))?;
        QUEUE.get_or_init(|| queue);
    }
    subscribe(default, format)
}

/// Waits, for a limited time, until the queued records are written.
pub fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.flush();
    }
}

/// Writes the queued records, followed by the program's final error if there is one.
pub fn shutdown(error: Option<&str>) {
    if let Some(queue) = QUEUE.get() {
        queue.close(error);
        queue.flush();
    } else if let Some(error) = error {
        // If stderr is closed, the exit status still reports the failure.
        drop(Records.write_all(error.as_bytes()));
    }
}

fn subscribe(default: &str, format: LogFormat) -> Result<()> {
    if tracing::dispatcher::has_been_set() {
        return Ok(());
    }
    let given = std::env::var(VARIABLE).unwrap_or_default();
    let filter = filter::parse(&given, default)
        .map_err(|error| error.with("variable", VARIABLE).with("value", &given))?;
    let span_events = if given.contains(STAGES) { FmtSpan::CLOSE } else { FmtSpan::NONE };
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| Records)
        .with_ansi(false)
        .with_span_events(span_events);
    let installed = match format {
        LogFormat::Text => builder.try_init(),
        LogFormat::Json => builder.event_format(format::Json).try_init(),
    };
    installed.map_err(|error| Error::internal("cannot initialize logging").because(error))
}

/// The subscriber's output. Each write is one whole record.
struct Records;

impl Write for Records {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let record = String::from_utf8_lossy(bytes);
        match QUEUE.get() {
            Some(queue) => queue.push(&record),
            None => io::stderr().write_all(LogFormat::Text.line(&record).as_bytes())?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
