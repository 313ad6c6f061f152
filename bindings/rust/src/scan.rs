//! `Scan`, and the other operations on a prefix.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, mem, vec};

use futures::{FutureExt, Stream, StreamExt};
use kvcore::api::{self, Pair, Result, ScanOptions};

use crate::blocking::Iter;
use crate::call::{DeletePrefix, Options, Read, options, range_options, read_options};
use crate::db::Db;
use crate::lazy::run;
use crate::value::copy;

/// The keys of a range in order: a [`Stream`], and in blocking code an iterator. It ends after an error.
///
/// It reads a page at a time, so only that of a [`Snapshot`](crate::Snapshot) is of one instant. A key that exists throughout is returned exactly once.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// db.put_many([("user/1", "Ada"), ("user/2", "Grace"), ("visits", "3")]).await?;
///
/// let (mut users, mut names) = (db.scan("user/").reverse(), Vec::new());
/// while let Some(user) = users.next().await {
///     names.push(user?.value);
/// }
/// assert_eq!(names, ["Grace", "Ada"]);
/// # Ok(()) }
/// ```
#[must_use = "a scan reads nothing until you iterate over it"]
pub struct Scan {
    options: ScanOptions,
    scan: Option<api::Scan>,
    fetching: Option<api::Scoped<Vec<Pair>>>,
    page: vec::IntoIter<Pair>,
    ended: bool,
    db: Db,
}

/// # Prefixes
///
/// A prefix is literal, and the empty one matches all keys. The timeout applies to each page.
impl Db {
    /// Reads the keys with a prefix, and their values.
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> Scan {
        Scan {
            options: ScanOptions { prefix: Some(copy(prefix)), ..ScanOptions::default() },
            scan: None,
            fetching: None,
            page: vec::IntoIter::default(),
            ended: false,
            db: self.clone(),
        }
    }

    /// Counts the keys with a prefix. Like a scan, it is not a snapshot.
    pub fn count(&self, prefix: impl AsRef<[u8]>) -> Read<u64> {
        let prefix = copy(prefix);
        Read(self.forward(|client, options| client.count(prefix, options)))
    }

    /// Deletes the keys with a prefix, and returns their number. It is not atomic. An empty prefix needs
    /// [`allow_all`](DeletePrefix::allow_all). It leaves the keys of locks, elections and queues, unless the prefix starts with
    /// `_locks/`, `_elections/` or `_queues/`.
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> DeletePrefix {
        let prefix = copy(prefix);
        DeletePrefix(self.forward(|client, options: Options| {
            let Options { allow_all, keep_locks, keep_jobs, call, .. } = options;
            match (keep_jobs, keep_locks) {
                (true, _) => client.delete_prefix_keeping_locks_and_jobs(prefix, allow_all, call),
                (false, true) => client.delete_prefix_keeping_locks(prefix, allow_all, call),
                (false, false) => client.delete_prefix(prefix, allow_all, call),
            }
        }))
    }
}

impl Scan {
    range_options!(self.options);
    read_options!(self.options);
    options! { self.options;
        /// Limits the wait for each page. Default: 5 s, or a thin client's setting `timeout`.
        timeout(timeout: Duration) => timeout = Some(timeout);
    }

    /// The next pair, or `None` at the end. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Result<Pair>> {
        StreamExt::next(self).await
    }

    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Vec<Pair>>> {
        let scan = match &self.scan {
            Some(scan) => scan,
            None => self.scan.insert(self.db.raw().scan(mem::take(&mut self.options))?),
        };
        let page =
            ready!(self.fetching.get_or_insert_with(|| run(scan.next())).poll_unpin(context));
        self.fetching = None;
        Poll::Ready(page)
    }
}

impl Stream for Scan {
    type Item = Result<Pair>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.page.as_slice().is_empty() && !self.ended {
            let page = ready!(self.poll_page(context));
            self.ended = page.as_ref().map_or(true, Vec::is_empty);
            self.page = page?.into_iter();
        }
        Poll::Ready(self.page.next().map(Ok))
    }
}

/// Blocks for each page. In async code, use [`Scan::next`].
impl IntoIterator for Scan {
    type Item = Result<Pair>;
    type IntoIter = Iter<Scan>;

    fn into_iter(self) -> Iter<Scan> {
        Iter(Some(self))
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("ended", &self.ended).finish_non_exhaustive()
    }
}
