//! Restores the keys with one prefix from a backup file into a cluster that is in use.
//!
//! The whole file is verified first. The keys are then put like any others, so they get new revisions and watches see them.
//! The backup's key group rules are declared before the keys are put, because a rule needs an empty prefix.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::{StreamExt, stream};
use kvcore_archive::backup::{OnProgress, Record};
use kvcore_rpc::ClusterTime;
use kvcore_rpc::message::{RestorePrefix, operate::Action};
use kvcore_runtime::os::warn_of_usage;
use kvcore_runtime::spawn_long;
use kvcore_types::expiry::Expiry;
use kvcore_types::key_groups::{Colocation, QUEUES};
use kvcore_types::queue::check_queue_prefix;
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Change, Error, Freshness, Kind, Result};
use serde::Serialize;
use tokio::sync::mpsc;

use super::restore::{Verified, cancelled, joined, verify};
use crate::misuse::{Misuse, off_runtime};
use crate::operations::AsyncClient;

/// The keys per lookup, and their approximate size limit, which also bounds the bytes in flight.
const CHUNK_KEYS: usize = 1024;
const CHUNK_BYTES: usize = 1024 * 1024;
/// Writes in flight.
const CONCURRENCY: usize = 128;

/// The options of restoring a prefix. Start from `default()`.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct PrefixRestoreOptions {
    /// Whether keys that exist are replaced. Default: they are kept.
    pub overwrite: bool,
    /// Whether to count only, and write nothing.
    pub dry_run: bool,
    /// For an archive: restore from its last state before this time. Default: its latest.
    pub at: Option<SystemTime>,
    /// The timeout of each request. Default: the client's.
    pub timeout: Option<Duration>,
    /// Called after each block. Default: none.
    pub progress: Option<OnProgress>,
}

/// The key counts of a prefix restore or its dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RestoredPrefix {
    /// Keys that were absent, and were written.
    pub restored: u64,
    /// Keys that existed, and were replaced.
    pub overwritten: u64,
    /// Keys that existed, and were left as they are.
    pub kept: u64,
    /// Keys of queues, which are left out because jobs that are done would run again, unless the prefix is `_queues/NAME/`.
    pub skipped: u64,
}

impl RestoredPrefix {
    fn add(&mut self, existed: bool, overwrite: bool) {
        *match (existed, overwrite) {
            (false, _) => &mut self.restored,
            (true, true) => &mut self.overwritten,
            (true, false) => &mut self.kept,
        } += 1;
    }
}

struct Entry {
    key: Bytes,
    value: Bytes,
    expiry: Expiry,
}

impl AsyncClient {
    /// Restores a prefix. The timeout applies to each request.
    ///
    /// # Errors
    /// As [`Reader::read_all`](kvcore_archive::backup::Reader::read_all) and [`put`](AsyncClient::put).
    pub async fn restore_prefix(
        &self,
        path: PathBuf,
        prefix: Bytes,
        options: PrefixRestoreOptions,
        timeout: Duration,
    ) -> Result<RestoredPrefix> {
        self.limits.check_prefix(&prefix)?;
        let PrefixRestoreOptions { overwrite, dry_run, progress, .. } = options.clone();
        self.operate(
            Action::RestorePrefix(RestorePrefix { prefix: prefix.clone(), overwrite, dry_run }),
            timeout,
        )
        .await?;
        // The thread stops when this future is dropped, and the queue with it.
        let (chunks, mut queue) = mpsc::channel(1);
        let sender = chunks.clone();
        let report = progress.clone();
        let copy = Box::pin(kvcore_archive::download(&path, options.at)).await?;
        let verifying = spawn_long(move || verify(&path, copy, &sender, report)).await?;
        let verified = joined(verifying.await)?;
        let mut enclosing = None;
        for rule in verified.header.rules.all() {
            if *rule == Colocation::QUEUES {
                continue;
            }
            if rule.prefix.starts_with(&prefix) {
                self.restore_rule(rule, dry_run, timeout).await?;
            } else if prefix.starts_with(&rule.prefix) {
                // Rules are permanent, so one that covers more than the prefix waits for a key that needs it.
                enclosing = Some(rule.clone());
            }
        }
        let is_queue = check_queue_prefix(&prefix).is_ok()
            && verified.header.rules.contains(&Colocation::QUEUES);
        let queue_prefix = is_queue.then(|| prefix.clone());
        let is_glob = Misuse::is_glob(&prefix);
        let time = self.time();
        let reading =
            spawn_long(move || select(verified, &prefix, is_queue, &time, &chunks, progress))
                .await?;
        let mut counts = RestoredPrefix::default();
        while let Some(chunk) = queue.recv().await {
            if let Some(rule) = enclosing.take() {
                self.restore_rule(&rule, dry_run, timeout).await?;
            }
            let restored = match &queue_prefix {
                Some(prefix) if !dry_run => {
                    self.restore_jobs(prefix, chunk, overwrite, &mut counts, timeout).await
                }
                _ => self.restore_chunk(chunk, &options, &mut counts, timeout).await,
            };
            restored.map_err(|error| {
                match dry_run {
                    true => error,
                    false => Error::new(
                        error.kind(),
                        "the prefix may be restored in part; remove the cause, then run the restore again",
                    )
                    .because(error),
                }
            })?;
        }
        counts.skipped = joined(reading.await)?;
        if is_glob && counts == RestoredPrefix::default() {
            Misuse::GlobInPrefix.warn_async().await;
        }
        Ok(counts)
    }

    /// Declares a rule of the backup. If the cluster rejects it, the keys are still restored, with a warning.
    async fn restore_rule(
        &self,
        rule: &Colocation,
        dry_run: bool,
        timeout: Duration,
    ) -> Result<()> {
        let name = format!(
            "the backup's key group rule for `{}` (segments: {})",
            rule.prefix.escape_ascii(),
            rule.segments
        );
        if dry_run {
            self.fetch_routes(timeout).await?;
            if !self.layout(timeout).await?.rules.contains(rule) {
                let warning = format!(
                    "the restore would declare {name}, which is permanent; if that prefix has keys or overlaps another rule, it would go on without the rule"
                );
                off_runtime(move || warn_of_usage(&warning)).await;
            }
            return Ok(());
        }
        let Err(error) = self.colocate(rule.prefix.clone(), rule.segments, timeout).await else {
            return Ok(());
        };
        if !matches!(error.kind(), Kind::InvalidArgument | Kind::Unsupported) {
            let message = "cannot declare a key group rule of the backup, so no key was restored; run the restore again";
            let failed = Error::new(error.kind(), message);
            return Err(failed.with("prefix", rule.prefix.escape_ascii()).because(error));
        }
        let warning = format!(
            "keys are restored without {name}, so its groups may span partitions \
             and batches within them may not be atomic; see docs/keys.md for moving keys into groups. The rule was refused: {error}"
        );
        off_runtime(move || warn_of_usage(&warning)).await;
        Ok(())
    }

    /// Writes a chunk of a queue's keys in one commit. They are sorted, so jobs keep their order, and each has its value
    /// before a consumer can claim it.
    async fn restore_jobs(
        &self,
        queue: &Bytes,
        chunk: Vec<Entry>,
        overwrite: bool,
        counts: &mut RestoredPrefix,
        timeout: Duration,
    ) -> Result<()> {
        self.declare_queues(queue.clone(), timeout).await?;
        let keys = chunk.iter().map(|entry| entry.key.clone()).collect();
        let found = self.ttls(keys, Freshness::default(), timeout).await?;
        let mut part = Part::default();
        for (Entry { key, value, expiry }, found) in chunk.into_iter().zip(found) {
            counts.add(found.is_some(), overwrite);
            if found.is_none() || overwrite {
                if !overwrite {
                    part.checks.push((part.checks.len() as u32, Check::absent(key.clone())));
                }
                part.expiries.set(part.writes.len(), expiry);
                part.writes.push(Change::Put { key, value });
            }
        }
        self.commit(None, part, timeout).await.map(drop)
    }

    async fn restore_chunk(
        &self,
        chunk: Vec<Entry>,
        options: &PrefixRestoreOptions,
        counts: &mut RestoredPrefix,
        timeout: Duration,
    ) -> Result<()> {
        // Unlike gets, this transfers no values.
        let keys = chunk.iter().map(|entry| entry.key.clone()).collect();
        let found = self.ttls(keys, Freshness::default(), timeout).await?;
        let overwrite = options.overwrite;
        let dry_run = options.dry_run;
        let writes = stream::iter(chunk.into_iter().zip(found)).map(|(entry, found)| async move {
            let exists = found.is_some();
            if dry_run || exists && !overwrite {
                return Ok(exists);
            }
            let Entry { key, value, expiry } = entry;
            let if_revision = (!overwrite).then_some(0);
            let written = match expiry {
                Expiry::Never => self.put(key, value, if_revision, timeout).await.map(drop),
                _ => self
                    .write((Change::Put { key, value }, expiry), None, if_revision, timeout)
                    .await
                    .map(drop),
            };
            match written {
                // The application has written it meanwhile.
                Err(error) if error.kind() == Kind::Conflict && !overwrite => Ok(true),
                written => written.map(|()| exists),
            }
        });
        let mut writes = writes.buffer_unordered(CONCURRENCY);
        while let Some(existed) = writes.next().await {
            counts.add(existed?, overwrite);
        }
        Ok(())
    }
}

/// The second pass: sends the records with the prefix in chunks. Returns how many it has skipped. Blocks.
fn select(
    verified: Verified,
    prefix: &[u8],
    is_queue: bool,
    time: &ClusterTime,
    chunks: &mpsc::Sender<Vec<Entry>>,
    progress: Option<OnProgress>,
) -> Result<u64> {
    let send = |chunk| chunks.blocking_send(chunk).map_err(|_| cancelled());
    let mut chunk = Vec::new();
    let mut bytes = 0;
    let mut skipped = 0;
    let visit = |records: &[Record<'_>]| {
        for record in records.iter().filter(|record| record.key.starts_with(prefix)) {
            if record.key.starts_with(QUEUES) && !is_queue {
                skipped += 1;
                continue;
            }
            let expiry = Expiry::new(
                (record.ttl_ms > 0).then(|| Duration::from_millis(record.ttl_ms)),
                None,
            )?;
            let key = Bytes::copy_from_slice(record.key);
            let value = Bytes::copy_from_slice(record.value);
            bytes += key.len() + value.len();
            chunk.push(Entry { key, value, expiry });
            if chunk.len() >= CHUNK_KEYS || bytes >= CHUNK_BYTES {
                bytes = 0;
                send(std::mem::take(&mut chunk))?;
            }
        }
        if chunks.is_closed() { Err(cancelled()) } else { Ok(()) }
    };
    verified.reread(time, progress, visit, "keys of both versions may have been written")?;
    if !chunk.is_empty() {
        send(chunk)?;
    }
    Ok(skipped)
}
