//! The handle of a watch, its events, and the calls that open one.
//!
//! Taking an event and waiting for one are separate calls. Kotlin discards the result of a cancelled asynchronous
//! call, so one call that did both could lose an event.

use std::sync::Arc;

use kvcore::api::{self, Watch};

use crate::call::{Cancel, call, guard};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::number;
use crate::options::CallOptions;

/// The keys and start position of a watch.
#[derive(Clone, Debug, uniffi::Record)]
pub struct WatchOptions {
    /// One key. Exactly one of `key` and `prefix` must be set.
    pub key: Option<Vec<u8>>,
    /// All keys with this prefix.
    pub prefix: Option<Vec<u8>>,
    /// Whether to list the existing keys first.
    pub initial: bool,
    /// Whether to deliver a `synced` event once the watch has caught up.
    pub mark_synced: bool,
    /// Resume after the event with this cursor.
    pub cursor: Option<String>,
    /// The timeout for opening the watch. None: the client's.
    pub timeout_ms: Option<i64>,
}

impl TryFrom<WatchOptions> for api::WatchOptions {
    type Error = api::Error;

    fn try_from(value: WatchOptions) -> api::Result<api::WatchOptions> {
        let mut options = api::WatchOptions::default();
        options.key = value.key.map(Into::into);
        options.prefix = value.prefix.map(Into::into);
        options.initial = value.initial;
        options.mark_synced = value.mark_synced;
        options.cursor = value.cursor;
        options.timeout = number::optional_time("timeout", value.timeout_ms)?;
        Ok(options)
    }
}

/// A change of one key.
#[derive(uniffi::Record)]
pub struct Event {
    /// The key.
    pub key: Vec<u8>,
    /// The new value; None if the key was deleted.
    pub value: Option<Vec<u8>>,
    /// The revision of the change.
    pub revision: i64,
    /// Whether this is the marker that `mark_synced` requests.
    pub synced: bool,
    /// The position after this event.
    pub cursor: Arc<CursorHandle>,
}

impl From<api::Event> for Event {
    fn from(mut event: api::Event) -> Event {
        Event {
            key: event.key.to_vec(),
            value: event.value.take().map(Into::into),
            revision: number::to_i64(event.revision),
            synced: event.synced,
            cursor: Arc::new(CursorHandle(event)),
        }
    }
}

/// An event without its value. A cursor grows with the number of partitions, so it is encoded only on demand.
#[derive(uniffi::Object)]
pub struct CursorHandle(api::Event);

#[uniffi::export]
impl CursorHandle {
    /// The cursor as printable ASCII.
    pub fn text(&self) -> String {
        self.0.cursor()
    }
}

/// An active watch. Freeing the handle closes it.
#[derive(uniffi::Object)]
pub struct WatchHandle(Watch);

#[uniffi::export]
impl WatchHandle {
    /// Takes the next event if one is buffered. Errors are final.
    pub fn try_next(&self) -> Result<Option<Event>, CallError> {
        Ok(guard(|| self.0.try_next())?.map(Event::from))
    }

    /// Completes when `try_next` has an event or an error.
    #[uniffi::method(default(cancel = None))]
    pub async fn ready(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.ready())).await
    }

    /// The position after the last event taken.
    pub fn cursor(&self) -> String {
        self.0.cursor()
    }

    /// Closes the watch and wakes its waiters.
    pub fn shutdown(&self) {
        self.0.close();
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Opens a watch, which is active when this completes.
    #[uniffi::method(default(cancel = None))]
    pub async fn watch(
        &self,
        options: WatchOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<WatchHandle, CallError> {
        Ok(WatchHandle(call(cancel, || Ok(self.client.watch(options.try_into()?))).await?))
    }

    /// Opens a watch on the leader of an election.
    #[uniffi::method(default(cancel = None))]
    pub async fn observe(
        &self,
        name: Vec<u8>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<WatchHandle, CallError> {
        let observe = || Ok(self.client.observe(name.into(), options.options()?));
        Ok(WatchHandle(call(cancel, observe).await?))
    }
}
