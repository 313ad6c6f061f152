//! `Scan`: a paginated range scan. A page that is fetched but not taken is returned again.

use std::collections::VecDeque;
use std::sync::Arc;

use kvcore_client::Misuse;
use kvcore_types::{Consistency, Result};
use tokio::sync::Mutex;

use crate::api::client::Client;
use crate::api::config::options::ScanOptions;
use crate::api::execution::op::Op;
pub use kvcore_client::Pair;

/// An ordered, paginated scan of a key range, with bounded read-ahead.
///
/// Each page of a partition comes from one point-in-time view, at the requested consistency level. Different
/// pages and partitions use different views. A key that exists throughout the scan is returned exactly once,
/// despite concurrent writes, leader changes and replica moves.
///
/// Large values are fetched individually at the same consistency level, so they may be newer than their page; a
/// key deleted by then is skipped. The threshold is 8 MiB divided by the partition count, clamped to between 16
/// KiB and 1 MiB: 128 KiB with 64 partitions.
///
/// Cheap to clone; clones share the position. Usable from any thread; calls are serialized.
#[derive(Clone)]
pub struct Scan {
    client: Client,
    scan: Arc<Mutex<kvcore_client::Scan>>,
    /// For a mapping: the scans of the ranges that follow.
    later: Arc<parking_lot::Mutex<VecDeque<kvcore_client::Scan>>>,
    /// Whether the prefix looks like a glob.
    is_glob: bool,
    returned: Arc<Returned>,
    consistency: Arc<parking_lot::Mutex<Option<Consistency>>>,
}

/// Pairs that were fetched but not consumed, in the order of their scan.
struct Returned {
    pairs: parking_lot::Mutex<Vec<Pair>>,
    reverse: bool,
}

impl Returned {
    fn add(&self, pairs: impl IntoIterator<Item = Pair>) {
        let mut returned = self.pairs.lock();
        returned.extend(pairs);
        // An abandoned call may have run after its successor, so pages can come back out of order.
        returned.sort_by(|one, other| match self.reverse {
            true => other.key.cmp(&one.key),
            false => one.key.cmp(&other.key),
        });
    }
}

impl Client {
    /// Creates an ordered scan of a key range across all partitions. Nothing is read before the first
    /// [`Scan::next`].
    ///
    /// # Errors
    /// None at present; failures are reported by [`Scan::next`].
    pub fn scan(&self, options: ScanOptions) -> Result<Scan> {
        // A scan that continues after a key may be empty.
        let is_whole = options.start.is_none() && options.end.is_none() && options.after.is_none();
        let is_glob = is_whole && options.prefix.as_deref().is_some_and(Misuse::is_glob);
        let query = options.query(self.default_timeout());
        let returned = Arc::new(Returned { pairs: Default::default(), reverse: query.reverse });
        let scan = Arc::new(Mutex::new(kvcore_client::Scan::new(self.inner(), query)));
        Ok(Scan {
            client: self.clone(),
            scan,
            later: Arc::default(),
            is_glob,
            returned,
            consistency: Arc::default(),
        })
    }

    /// For mappings: as [`scan`](Client::scan), for the keys with the options' prefix that
    /// [`delete_prefix`](Client::delete_prefix) would delete. `start`, `end` and `after` are ignored, and `limit` applies to each range
    /// between the keys that are skipped.
    ///
    /// # Errors
    /// As [`scan`](Client::scan).
    #[doc(hidden)]
    pub fn scan_mapping(&self, options: ScanOptions) -> Result<Scan> {
        let prefix = options.prefix.clone().unwrap_or_default();
        let query = options.clone().query(self.default_timeout());
        let mut later = self.inner().mapping_scans(&prefix, &query);
        let mut scan = self.scan(options)?;
        if let Some(first) = later.pop_front() {
            scan.scan = Arc::new(Mutex::new(first));
            scan.later = Arc::new(parking_lot::Mutex::new(later));
        }
        Ok(scan)
    }
}

impl Scan {
    /// The weakest consistency level of the pages read so far: the requested one or stronger. `None` before the
    /// first page.
    pub fn consistency(&self) -> Option<Consistency> {
        *self.consistency.lock()
    }

    /// Returns the next pairs, up to about a thousand, or none at the end. After an error, or if the result was
    /// never taken, the next call resumes at the same position.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Overloaded`, `Closed`, `Cancelled`, `Corruption`, `Internal`.
    pub fn next(&self) -> Op<Vec<Pair>> {
        // The end needs no task. A call in progress holds the lock until its result is delivered or returned.
        if self.client.opened().is_ok()
            && let Ok(scan) = self.scan.try_lock()
            && scan.is_finished()
            && self.later.lock().is_empty()
            && self.returned.pairs.lock().is_empty()
        {
            return Op::ready(Ok(Vec::new()));
        }
        let scan = Arc::clone(&self.scan);
        let returned = Arc::clone(&self.returned);
        let consistency = Arc::clone(&self.consistency);
        let is_glob = self.is_glob;
        let later = Arc::clone(&self.later);
        let work = async move {
            let mut scan = scan.lock_owned().await;
            let pending = std::mem::take(&mut *returned.pairs.lock());
            let mut pairs = if pending.is_empty() { scan.next().await? } else { pending };
            while pairs.is_empty() {
                let Some(next) = later.lock().pop_front() else { break };
                *scan = next;
                pairs = scan.next().await?;
            }
            let is_first =
                std::mem::replace(&mut *consistency.lock(), scan.consistency()).is_none();
            if is_glob && is_first && pairs.is_empty() {
                Misuse::GlobInPrefix.warn_async().await;
            }
            Ok((pairs, scan))
        };
        let returned = Arc::clone(&self.returned);
        self.client.start_reclaimable_read(Box::pin(work), move |pairs| returned.add(pairs))
    }

    /// Pushes back unused pairs from the last page. They are returned next, in order.
    pub fn give_back(&self, pairs: impl IntoIterator<Item = Pair>) {
        self.returned.add(pairs);
    }
}
