//! Warnings about jobs. A program that has not set up logging gets them on stderr, so that no job fails unseen.

use std::fmt::Arguments;
use std::io::Write;

use futures::FutureExt;
use kvcore_runtime::spawn_blocking;
use kvcore_types::queue::queue_label;

use super::claim_token::Claim;
use crate::operations::AsyncClient;

/// Further warnings are dropped while this many bytes wait for stderr.
const PENDING_BYTES: usize = 256 * 1024;

impl AsyncClient {
    pub(super) fn warn_of_job(
        &self,
        Claim { queue, id, attempts, .. }: &Claim,
        message: Arguments<'_>,
    ) {
        self.warn_of_queue(queue, format_args!("job {id}, attempt {attempts}: {message}"));
    }

    /// Does not block. To be called inside the runtime.
    pub(super) fn warn_of_queue(&self, queue: &[u8], message: Arguments<'_>) {
        let line = format!("queue `{}`: {message}", queue_label(queue));
        if tracing::dispatcher::has_been_set() {
            return tracing::warn!(target: "distkv::queue", "{line}");
        }
        let warnings = self.background.warnings.clone();
        let line = format!("distkv: {line}\n");
        match &mut *warnings.lock() {
            Some(pending) if pending.len() >= PENDING_BYTES => return,
            Some(pending) => return pending.push_str(&line),
            idle => *idle = Some(line),
        }
        let take = move || {
            let mut pending = warnings.lock();
            pending.take_if(|lines| lines.is_empty());
            pending.as_mut().map(std::mem::take)
        };
        let write = |lines: String| drop(std::io::stderr().write_all(lines.as_bytes()));
        let writing = spawn_blocking(move || std::iter::from_fn(take).for_each(write));
        self.background.spawn_releasing(writing.map(drop).boxed());
    }
}
