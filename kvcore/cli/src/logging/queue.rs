//! A bounded queue between a node's threads and stderr. If stderr blocks, records are dropped and counted.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::Level;

use super::format::LogFormat;

const MAX_BYTES: usize = 4 << 20;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Queue {
    format: LogFormat,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    /// The size of the lines that are queued or being written.
    bytes: usize,
    dropped: u64,
    closed: bool,
}

impl State {
    fn append(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line);
    }
}

impl Queue {
    pub(super) fn new(format: LogFormat) -> Queue {
        Queue { format, ..Queue::default() }
    }

    /// Queues a formatted record, or drops it if the queue is full.
    pub(super) fn push(&self, record: &str) {
        let line = self.format.line(record);
        let mut state = self.lock();
        if state.bytes < MAX_BYTES {
            state.append(line);
            self.changed.notify_all();
        } else {
            state.dropped += 1;
        }
    }

    /// Waits, for a limited time, until everything is written.
    pub(super) fn flush(&self) {
        drop(self.changed.wait_timeout_while(self.lock(), FLUSH_TIMEOUT, |state| state.bytes > 0));
    }

    /// Queues the program's final error, even in a full queue, and lets the writer end.
    pub(super) fn close(&self, error: Option<&str>) {
        let mut state = self.lock();
        if let Some(error) = error {
            state.append(self.format.notice(Level::ERROR, error));
        }
        state.closed = true;
        self.changed.notify_all();
    }

    /// Writes lines until the queue is closed and empty.
    pub(super) fn write_to(&self, mut output: impl Write) {
        while let Some((line, dropped)) = self.pop() {
            // A failure to log cannot be reported anywhere.
            if dropped > 0 {
                let message =
                    format!("{dropped} log records were dropped: stderr is read too slowly");
                drop(output.write_all(self.format.notice(Level::WARN, &message).as_bytes()));
            }
            drop(output.write_all(line.as_bytes()));
            self.lock().bytes -= line.len();
            self.changed.notify_all();
        }
    }

    fn pop(&self) -> Option<(String, u64)> {
        let mut state = self
            .changed
            .wait_while(self.lock(), |state| state.lines.is_empty() && !state.closed)
            .unwrap_or_else(PoisonError::into_inner);
        let line = state.lines.pop_front()?;
        Some((line, std::mem::take(&mut state.dropped)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_counts_dropped_records_and_keeps_the_final_error() {
        let queue = Queue::new(LogFormat::Text);
        for _ in 0..7 {
            queue.push(&"x".repeat(MAX_BYTES / 4));
        }
        queue.close(Some("error: the end"));
        let mut output = Vec::<u8>::new();
        queue.write_to(&mut output);
        assert!(output.starts_with(b"3 log records were dropped"));
        assert!(output.ends_with(b"x\nerror: the end\n"));
    }
}
