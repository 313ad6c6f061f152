//! Passes log records to a host program in another language. A Rust program uses its own `tracing` subscriber instead.
//!
//! The library only appends to a bounded queue, and a thread of the binding takes from it. A slow handler therefore
//! never blocks a node: records are dropped and counted instead. The subscriber is global only within this library's
//! own copy of `tracing`.

use std::fmt::{self, Write};
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

use kvcore_types::{Error, Result};
use parking_lot::Mutex;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber, span};

use super::fork;

const QUEUE_RECORDS: usize = 1024;
const MESSAGE_CHARS: usize = 4096;

/// The most verbose level that is captured; 0 for none.
static LEVEL: AtomicU8 = AtomicU8::new(0);
/// The current sink, by fork generation: a child must not wait for a lock that a thread of its parent held.
static SINKS: [Mutex<Option<Sink>>; 8] = [const { Mutex::new(None) }; 8];

struct Sink {
    sender: SyncSender<Option<LogRecord>>,
    dropped: Arc<AtomicU64>,
}

/// The severity of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// A failure.
    Error = 1,
    /// Something that needs attention.
    Warn,
    /// A normal event, such as a join or an administrative action.
    Info,
    /// Detail for diagnosis.
    Debug,
}

/// One log record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogRecord {
    /// Its severity.
    pub level: LogLevel,
    /// `distkv.audit` for the audit log, otherwise `distkv.` and a layer such as `node` or `wal`.
    pub logger: String,
    /// The message and its `name=value` fields. Control characters are escaped.
    pub message: String,
}

/// The receiver of the records of all nodes and clients in this process. A forked child has to subscribe again.
pub struct Logs {
    receiver: Mutex<Receiver<Option<LogRecord>>>,
    dropped: Arc<AtomicU64>,
}

impl Logs {
    /// Captures records up to a level from now on, and ends any earlier subscription.
    ///
    /// # Errors
    /// `InvalidArgument` if the program has installed a `tracing` subscriber, which then gets the records.
    pub fn subscribe(level: LogLevel) -> Result<Logs> {
        static INSTALLED: OnceLock<bool> = OnceLock::new();
        fork::install_handlers();
        if !INSTALLED.get_or_init(|| tracing::subscriber::set_global_default(Capture).is_ok()) {
            return Err(Error::invalid_argument(
                "the program already has a tracing subscriber; read the records there",
            ));
        }
        let (sender, receiver) = sync_channel(QUEUE_RECORDS);
        let dropped = Arc::<AtomicU64>::default();
        *sink().lock() = Some(Sink { sender, dropped: dropped.clone() });
        Logs::set_level(level);
        Ok(Logs { receiver: Mutex::new(receiver), dropped })
    }

    /// Changes the most verbose level that is captured.
    pub fn set_level(level: LogLevel) {
        LEVEL.store(level as u8, Ordering::Relaxed);
    }

    /// Ends the subscription. Its queued records can still be taken.
    pub fn unsubscribe() {
        LEVEL.store(0, Ordering::Relaxed);
        sink().lock().take();
    }

    /// Wakes a thread that waits in [`next`](Logs::next).
    pub fn interrupt() {
        if let Some(sink) = &*sink().lock() {
            drop(sink.sender.try_send(None));
        }
    }

    /// Waits for the next record; `None` if interrupted, or once the subscription has ended and the queue is empty.
    pub fn next(&self) -> Option<LogRecord> {
        Some(self.append_drop_count(self.receiver.lock().recv().ok()??))
    }

    /// Takes the queued records without waiting.
    pub fn take_queued(&self) -> Vec<LogRecord> {
        self.receiver
            .lock()
            .try_iter()
            .take(QUEUE_RECORDS)
            .flatten()
            .map(|record| self.append_drop_count(record))
            .collect()
    }

    fn append_drop_count(&self, mut record: LogRecord) -> LogRecord {
        if let dropped @ 1.. = self.dropped.swap(0, Ordering::Relaxed) {
            record.message +=
                &format!(" ({dropped} later records were dropped: the log handler is too slow)");
        }
        record
    }
}

fn sink() -> &'static Mutex<Option<Sink>> {
    SINKS.get(fork::generation() as usize % SINKS.len()).unwrap_or(&SINKS[0])
}

/// The layer that names the logger of a `tracing` target; `None` for the targets of other libraries.
fn layer_of(target: &str) -> Option<&str> {
    let mut path = target.split("::");
    let root = path.next()?;
    let module = path.next();
    match (root, module) {
        // These have a module for each layer or topic.
        ("kvcore" | "kvcore_state" | "kvcore_storage" | "distkv", _) => module,
        ("kvcore_archive", Some("backup")) => module,
        _ => root.strip_prefix("kvcore_"),
    }
}

/// The level of one of distkv's own events.
fn level_of(metadata: &Metadata<'_>) -> Option<LogLevel> {
    let ours = metadata.is_event() && layer_of(metadata.target()).is_some();
    match *metadata.level() {
        _ if !ours => None,
        Level::ERROR => Some(LogLevel::Error),
        Level::WARN => Some(LogLevel::Warn),
        Level::INFO => Some(LogLevel::Info),
        Level::DEBUG => Some(LogLevel::Debug),
        Level::TRACE => None,
    }
}

struct Capture;

impl Subscriber for Capture {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        level_of(metadata).map_or(Interest::never(), |_| Interest::sometimes())
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        level_of(metadata).is_some_and(|level| level as u8 <= LEVEL.load(Ordering::Relaxed))
    }

    fn event(&self, event: &Event<'_>) {
        let Some(level) = level_of(event.metadata()) else { return };
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let written = if field.name() == "message" {
                write!(text, "{value:?}")
            } else {
                write!(text, " {field}={value:?}")
            };
            written.unwrap_or_default();
        });
        let mut message = String::new();
        for c in text.chars().take(MESSAGE_CHARS) {
            if c.is_control() { message.extend(c.escape_default()) } else { message.push(c) }
        }
        let logger = format!("distkv.{}", layer_of(event.metadata().target()).unwrap_or_default());
        if let Some(sink) = &*sink().lock()
            && sink.sender.try_send(Some(LogRecord { level, logger, message })).is_err()
        {
            sink.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    // Spans are never enabled.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_targets_of_every_crate_have_a_logger() {
        let layers = [
            ("kvcore::api::node", "api"),
            ("kvcore_archive::backup::rotation", "backup"),
            ("kvcore_archive::head", "archive"),
            ("kvcore_client::retry", "client"),
            ("kvcore_node::storage", "node"),
            ("kvcore_raft::storage::log_store", "raft"),
            ("kvcore_rpc", "rpc"),
            ("kvcore_runtime::restarts", "runtime"),
            ("kvcore_state::metadata::replica", "metadata"),
            ("kvcore_state::partition::apply", "partition"),
            ("kvcore_storage::engine::rocks", "engine"),
            ("kvcore_storage::wal", "wal"),
            ("kvcore_types::config", "types"),
            ("distkv::audit", "audit"),
        ];
        for (target, layer) in layers {
            assert_eq!(layer_of(target), Some(layer), "{target}");
        }
        for foreign in ["openraft::core", "distkv_standalone::commands", "stages", "distkv"] {
            assert_eq!(layer_of(foreign), None, "{foreign}");
        }
    }
}
