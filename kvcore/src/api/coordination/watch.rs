//! `Watch`: the changes to a key or a prefix.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvcore_client::{Event, Misuse, WatchQuery};
use kvcore_types::watch::Filter;
use kvcore_types::{Error, Result};

use super::handle::Handle;
use crate::api::client::Client;
use crate::api::execution::op::{Op, may_wait};

/// What to watch. Exactly one of `key` and `prefix` must be set.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WatchOptions {
    /// A single key.
    pub key: Option<Bytes>,
    /// All keys with this prefix, which may be empty.
    pub prefix: Option<Bytes>,
    /// List the existing keys first, with no gap before the changes. Ignored with a cursor.
    pub initial: bool,
    /// Deliver one [`synced`](Event::synced) marker when the watcher has caught up with the state at the start.
    pub mark_synced: bool,
    /// Resume after the event with this cursor.
    pub cursor: Option<String>,
    /// The timeout for opening the watch. Default: the client's timeout.
    pub timeout: Option<Duration>,
}

impl WatchOptions {
    /// The options for watching a key.
    pub fn key(key: impl Into<Bytes>) -> WatchOptions {
        WatchOptions { key: Some(key.into()), ..WatchOptions::default() }
    }

    /// The options for watching a prefix.
    pub fn prefix(prefix: impl Into<Bytes>) -> WatchOptions {
        WatchOptions { prefix: Some(prefix.into()), ..WatchOptions::default() }
    }
}

/// An open watch. Every change arrives once, in order per key, across leader changes and reconnects.
///
/// Cheap to clone and usable from any thread; clones share the events. Dropping the last clone closes it.
#[derive(Clone)]
pub struct Watch(Arc<Handle<kvcore_client::Watch>>);

impl Client {
    /// Opens a watch. It is active when this completes.
    ///
    /// # Errors
    /// `InvalidArgument` without exactly one of key and prefix, or for a malformed or foreign cursor; `NotFound` if the
    /// cursor's history is gone; otherwise as [`get`](Client::get).
    pub fn watch(&self, options: WatchOptions) -> Op<Watch> {
        let WatchOptions { key, prefix, initial, mark_synced, cursor, timeout } = options;
        let owner = self.clone();
        let timeout = timeout.unwrap_or(self.default_timeout());
        self.start(move |client| async move {
            let filter = match (key, prefix) {
                (Some(key), None) => Filter { exact: true, key },
                (None, Some(key)) => Filter { exact: false, key },
                _ => {
                    let message =
                        "a watch needs either a key or a prefix; use an empty prefix for all keys";
                    return Err(Error::invalid_argument(message));
                }
            };
            if !filter.exact && Misuse::is_glob(&filter.key) {
                Misuse::GlobInPrefix.warn_async().await;
            }
            let watch =
                client.watch(WatchQuery { filter, initial, mark_synced, cursor }, timeout).await?;
            Ok(Watch(Handle::new(owner, watch)))
        })
    }
}

impl Watch {
    /// The next event, if one has arrived. Does not block.
    ///
    /// # Errors
    /// All are final: `NotFound` if the watcher fell so far behind that its history is gone; `PermissionDenied`; `Closed`;
    /// `Forked`.
    pub fn try_next(&self) -> Result<Option<Event>> {
        self.0.opened()?.try_next()
    }

    /// Completes when [`try_next`](Watch::try_next) has an event or an error. Cancelling it loses nothing.
    pub fn ready(&self) -> Op<()> {
        self.0.signal(kvcore_client::Watch::ready)
    }

    /// Waits for the next event, on any executor. Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`try_next`](Watch::try_next).
    pub async fn recv(&self) -> Result<Event> {
        loop {
            match self.try_next()? {
                Some(event) => return Ok(event),
                None => self.0.opened()?.ready().await,
            }
        }
    }

    /// Blocks until the next event; `None` if there is none within the timeout.
    ///
    /// # Errors
    /// As [`try_next`](Watch::try_next); `WouldDeadlock` inside a callback.
    pub fn recv_timeout(&self, timeout: Duration) -> Result<Option<Event>> {
        may_wait()?;
        let started = Instant::now();
        loop {
            let event = self.try_next()?;
            let left = timeout.saturating_sub(started.elapsed());
            if event.is_some() || left.is_zero() {
                return Ok(event);
            }
            let ready = self.ready();
            if ready.wait_for(left).is_none() {
                ready.cancel();
            }
        }
    }

    /// The cursor after the last event that was taken. Unlike an event's, it also advances while the watch is idle. Empty in
    /// a forked child.
    pub fn cursor(&self) -> String {
        self.0.get().map(kvcore_client::Watch::cursor).unwrap_or_default()
    }

    /// Ends the watch: waiting and later calls fail with `Closed`. Idempotent.
    pub fn close(&self) {
        self.0.get().into_iter().for_each(kvcore_client::Watch::close);
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
