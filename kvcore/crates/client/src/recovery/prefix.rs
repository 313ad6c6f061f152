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
use kvcore_types::key_groups::{Colocation, QUEUES, is_reserved};
use kvcore_types::queue::check_queue_prefix;
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Change, Error, Freshness, Kind, Result, level};
use serde::Serialize;
use tokio::sync::mpsc;

use super::replace::{Replacement, SavedKeys};
use super::restore::{Verified, cancelled, joined, verify};
use super::source::Target;
use crate::misuse::{Misuse, off_runtime};
use crate::operations::AsyncClient;

/// The keys per lookup, and their approximate size limit, which also bounds the bytes in flight.
const CHUNK_KEYS: usize = 1024;
const CHUNK_BYTES: usize = 1024 * 1024;
/// Writes in flight.
pub(super) const CONCURRENCY: usize = 128;

/// The options of restoring a prefix. Start from `default()`.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct PrefixRestoreOptions {
    /// Whether the prefix becomes exactly as it was: keys that the backup lacks are deleted. Locks, elections, queues and leased
    /// keys are left alone. Other writes to the prefix wait or fail until it is done, and after an error until it is repeated.
    /// It refuses a salvage, and a prefix that the backup lacks.
    pub replace: bool,
    /// Whether keys that exist get the backup's values. Default: they are kept. It refuses a prefix with keys that the backup
    /// lacks, unless `keep_newer` is set.
    pub overwrite: bool,
    /// With `overwrite`: accept that those keys remain beside the older ones.
    pub keep_newer: bool,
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
    /// With `replace`: keys that the backup lacks, and that were deleted.
    pub deleted: u64,
    /// Keys of queues, which are left out because jobs that are done would run again, unless the prefix is `_queues/NAME/`.
    pub skipped: u64,
}

impl RestoredPrefix {
    pub(super) fn add(&mut self, existed: bool, overwrite: bool) {
        *match (existed, overwrite) {
            (false, _) => &mut self.restored,
            (true, true) => &mut self.overwritten,
            (true, false) => &mut self.kept,
        } += 1;
    }
}

pub(super) struct Entry {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    /// `None` if it has expired, which only a replacement is told.
    pub(super) expiry: Option<Expiry>,
}

/// Which records of the backup a restore takes.
struct Selection {
    prefix: Bytes,
    /// The prefix is that of one queue.
    is_queue: bool,
    with_expired: bool,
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
        let PrefixRestoreOptions { replace, overwrite, dry_run, .. } = options;
        if replace && is_reserved(&prefix) {
            let message = "a restore does not replace locks, elections or queues; restore a queue without replace";
            return Err(Error::invalid_argument(message));
        }
        let request = RestorePrefix { prefix: prefix.clone(), overwrite, dry_run, replace };
        let target = Target::parse(&self.operate(Action::RestorePrefix(request), timeout).await?);
        if replace {
            let feature = "a restore that replaces";
            level::require(self.feature_level(timeout).await?, level::SNAPSHOTS, feature)?;
        }
        let (verified, saved) = self.survey(path, &prefix, &options).await?;
        if let Some(target) = target {
            target.check(&verified.header).await?;
        }
        let counts = match replace {
            true => {
                self.replace_prefix(verified, &saved, prefix.clone(), &options, timeout).await?
            }
            false => {
                if overwrite && !options.keep_newer && !saved.is_empty() {
                    self.check_none_newer(&prefix, &saved, timeout).await?;
                }
                self.merge(verified, prefix.clone(), &options, timeout).await?
            }
        };
        if Misuse::is_glob(&prefix) && counts == RestoredPrefix::default() {
            Misuse::GlobInPrefix.warn_async().await;
        }
        Ok(counts)
    }

    /// Verifies the backup, and collects its keys under the prefix if the options need them.
    async fn survey(
        &self,
        path: PathBuf,
        prefix: &Bytes,
        options: &PrefixRestoreOptions,
    ) -> Result<(Verified, SavedKeys)> {
        let copy = Box::pin(kvcore_archive::download(&path, options.at)).await?;
        let collects = options.replace || options.overwrite && !options.keep_newer;
        let prefix = prefix.clone();
        let progress = options.progress.clone();
        let time = self.time();
        // The thread stops when this future is dropped, and the receiver with it.
        let (sender, _receiver) = mpsc::channel::<()>(1);
        let verifying = spawn_long(move || {
            let mut saved = SavedKeys::default();
            let verified = verify(&path, copy, &sender, progress, |header, records| {
                let age_ms = header.age_ms(time.now_ms());
                for record in records.iter().filter(|_| collects) {
                    if record.key.starts_with(&prefix) && !is_reserved(record.key) {
                        saved.add(record, age_ms);
                    }
                }
            })?;
            saved.sort();
            Ok((verified, saved))
        });
        joined(verifying.await?.await)
    }

    /// An older counter beside newer rows would make the application overwrite those.
    async fn check_none_newer(
        &self,
        prefix: &[u8],
        saved: &SavedKeys,
        timeout: Duration,
    ) -> Result<()> {
        match Replacement::new(self, true, timeout).delete_newer(prefix, saved).await? {
            0 => Ok(()),
            newer => {
                let message = "the prefix has keys that the backup lacks, so overwriting would leave a mix of two states; \
                               use replace (--replace) to go back to the backup, or keep_newer (--keep-newer) to accept the mix";
                Err(Error::invalid_argument(message).with("newer_keys", newer))
            }
        }
    }

    async fn replace_prefix(
        &self,
        verified: Verified,
        saved: &SavedKeys,
        prefix: Bytes,
        options: &PrefixRestoreOptions,
        timeout: Duration,
    ) -> Result<RestoredPrefix> {
        if verified.header.salvaged {
            let message = "the backup is a salvage, which may lack keys that replacing would delete; restore it without replace";
            return Err(Error::invalid_argument(message));
        }
        if saved.is_empty() {
            let message = "the backup has no key with this prefix, so replacing would delete all of them; check the prefix and the time, or delete the prefix instead";
            return Err(Error::invalid_argument(message).with("prefix", prefix.escape_ascii()));
        }
        saved.check_sizes(&self.limits)?;
        let rules = verified.header.rules.all().iter().filter(|rule| **rule != Colocation::QUEUES);
        for rule in rules
            .filter(|rule| rule.prefix.starts_with(&prefix) || prefix.starts_with(&rule.prefix))
        {
            self.restore_rule(rule, options.dry_run, timeout).await?;
        }
        let replacement = Replacement::new(self, options.dry_run, timeout);
        let replaced = async {
            replacement.close(prefix.clone()).await?;
            // First, so that a size quota has room for the writes.
            let deleted = replacement.delete_newer(&prefix, saved).await?;
            let mut counts = RestoredPrefix { deleted, ..RestoredPrefix::default() };
            let selection = Selection { prefix, is_queue: false, with_expired: true };
            let (mut chunks, skipped) = self.read_selection(verified, selection, options).await?;
            let mut leased = 0;
            while let Some(chunk) = chunks.recv().await {
                leased += replacement.restore(chunk, &mut counts).await?;
            }
            if leased > 0 {
                let warning = format!(
                    "{leased} keys of the backup are not restored, because they are leased now; revoke their leases, and run the restore again"
                );
                off_runtime(move || warn_of_usage(&warning)).await;
            }
            counts.skipped = skipped.await?;
            replacement.open().await.map(|()| counts)
        };
        replaced.await.map_err(|error| match options.dry_run {
            true => error,
            // No step has a condition of its own.
            false if error.kind() == Kind::Conflict => {
                let message = "another restore of this prefix has taken over; do not repeat this one, which would undo it";
                Error::new(Kind::Conflict, message)
            }
            false => {
                let message = "the prefix may be replaced in part, and refuse writes; remove the cause, then run the restore again";
                Error::new(error.kind(), message).because(error)
            }
        })
    }

    /// Restores the backup's keys beside the others.
    async fn merge(
        &self,
        verified: Verified,
        prefix: Bytes,
        options: &PrefixRestoreOptions,
        timeout: Duration,
    ) -> Result<RestoredPrefix> {
        let PrefixRestoreOptions { overwrite, dry_run, .. } = *options;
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
        let selection = Selection { prefix: prefix.clone(), is_queue, with_expired: false };
        let (mut chunks, skipped) = self.read_selection(verified, selection, options).await?;
        let mut counts = RestoredPrefix::default();
        while let Some(chunk) = chunks.recv().await {
            if let Some(rule) = enclosing.take() {
                self.restore_rule(&rule, dry_run, timeout).await?;
            }
            let restored = match is_queue && !dry_run {
                true => self.restore_jobs(&prefix, chunk, overwrite, &mut counts, timeout).await,
                false => self.restore_chunk(chunk, options, &mut counts, timeout).await,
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
        counts.skipped = skipped.await?;
        Ok(counts)
    }

    /// Starts the second pass. Returns its chunks, and the future of the number of keys that it has skipped. Its thread stops
    /// when the receiver is dropped.
    async fn read_selection(
        &self,
        verified: Verified,
        selection: Selection,
        options: &PrefixRestoreOptions,
    ) -> Result<(mpsc::Receiver<Vec<Entry>>, impl Future<Output = Result<u64>> + use<>)> {
        let (sender, chunks) = mpsc::channel(1);
        let time = self.time();
        let progress = options.progress.clone();
        let reading =
            spawn_long(move || select(verified, &selection, &time, &sender, progress)).await?;
        Ok((chunks, async move { joined(reading.await) }))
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
             and batches within them may not be atomic; see docs/reference/keys.md#moving-existing-data-into-groups. The rule was refused: {error}"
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
                part.expiries.set(part.writes.len(), expiry.unwrap_or_default());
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
            let written = match expiry.unwrap_or_default() {
                Expiry::Never => self.put(key, value, if_revision, timeout).await.map(drop),
                expiry => self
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
    Selection { prefix, is_queue, with_expired }: &Selection,
    time: &ClusterTime,
    chunks: &mpsc::Sender<Vec<Entry>>,
    progress: Option<OnProgress>,
) -> Result<u64> {
    let send = |chunk| chunks.blocking_send(chunk).map_err(|_| cancelled());
    let mut chunk = Vec::new();
    let mut bytes = 0;
    let mut skipped = 0;
    let visit = |records: &[Record<'_>], age_ms| {
        for record in records.iter().filter(|record| record.key.starts_with(prefix)) {
            let aged = record.aged(age_ms);
            if record.key.starts_with(QUEUES) && !is_queue {
                skipped += u64::from(aged.is_some());
                continue;
            }
            if *with_expired && is_reserved(record.key) || !with_expired && aged.is_none() {
                continue;
            }
            let ttl =
                |aged: Record<'_>| (aged.ttl_ms > 0).then(|| Duration::from_millis(aged.ttl_ms));
            let expiry = aged.map(|aged| Expiry::new(ttl(aged), None)).transpose()?;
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
