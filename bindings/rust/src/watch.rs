//! `Watch`: the changes to a key, a prefix or an election.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use kvcore::api::{self, Bytes, Event, Result, WatchOptions};

use crate::blocking::Iter;
use crate::call::{Call, OpenWatch};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::value::copy;

/// Changes to keys: a [`Stream`], and in blocking code an iterator. Dropping it closes it.
///
/// Every change arrives once, in order per key, across failovers and reconnects. It ends only after an error, such as
/// [`Closed`](crate::Kind::Closed), or [`NotFound`](crate::Kind::NotFound) if it fell so far behind that its history is gone.
/// Open a new one with [`initial`](OpenWatch::initial) then.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// let mut flags = db.watch_prefix("flags/").initial().await?;
/// db.put("flags/dark", "on").await?;
///
/// let event = flags.next().await.unwrap()?;
/// assert_eq!((event.key, event.value), ("flags/dark".into(), Some("on".into())));
/// # Ok(()) }
/// ```
#[must_use = "dropping a watch closes it"]
pub struct Watch {
    watch: api::Watch,
    waiting: Option<api::Scoped<()>>,
    ended: bool,
    _db: Db,
}

/// # Watches
///
/// A watch sees every change after its future has completed.
impl Db {
    /// Watches one key.
    pub fn watch(&self, key: impl AsRef<[u8]>) -> OpenWatch {
        self.open_watch(Some(copy(key)), None)
    }

    /// Watches the keys with a prefix.
    pub fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> OpenWatch {
        self.open_watch(None, Some(copy(prefix)))
    }

    /// Watches an [election](Db::campaign): first its leader, if any, then each change. No value means no leader.
    pub fn observe(&self, election: impl AsRef<[u8]>) -> Call<Watch> {
        let name = copy(election);
        Call(Lazy::on(self, async move |db, options| {
            Ok(Watch::new(run(db.raw().observe(name, options)).await?, db))
        }))
    }

    fn open_watch(&self, key: Option<Bytes>, prefix: Option<Bytes>) -> OpenWatch {
        OpenWatch(Lazy::on(self, async move |db, mut options: WatchOptions| {
            options.key = key;
            options.prefix = prefix;
            Ok(Watch::new(run(db.raw().watch(options)).await?, db))
        }))
    }
}

impl Watch {
    fn new(watch: api::Watch, db: Db) -> Watch {
        Watch { watch, waiting: None, ended: false, _db: db }
    }

    /// Waits for the next event. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Result<Event>> {
        StreamExt::next(self).await
    }

    /// Blocks this thread until the next event or error; `None` if there is none in time.
    #[must_use]
    pub fn wait_for(&mut self, timeout: Duration) -> Option<Result<Event>> {
        self.watch.recv_timeout(timeout).transpose()
    }

    /// The position after the last event that was taken, for [`OpenWatch::cursor`]. It also advances while idle.
    pub fn cursor(&self) -> String {
        self.watch.cursor()
    }
}

impl Stream for Watch {
    type Item = Result<Event>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Watch { watch, waiting, ended, .. } = self.get_mut();
        while !*ended {
            if let Some(event) = watch.try_next().transpose() {
                *ended = event.is_err();
                return Poll::Ready(Some(event));
            }
            // Any failure is reported by `try_next`.
            drop(ready!(waiting.get_or_insert_with(|| run(watch.ready())).poll_unpin(context)));
            *waiting = None;
        }
        Poll::Ready(None)
    }
}

/// Blocks for each event. In async code, use [`Watch::next`].
impl IntoIterator for Watch {
    type Item = Result<Event>;
    type IntoIter = Iter<Watch>;

    fn into_iter(self) -> Iter<Watch> {
        Iter(Some(self))
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.watch.fmt(f)
    }
}
