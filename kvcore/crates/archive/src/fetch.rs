//! Downloads a state of an archive into a backup file, or some of its increments, and checks every object on the way.

use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use kvcore_types::{Kind, Result};
use tokio::sync::Semaphore;

use super::files::{scratch_error, scratch_file};
use super::manifest::{Manifest, Run};
use super::merge::{Backup, Changes, Order};
use super::objects::{PARTS, Part, Point, Positions};
use super::{Archive, blocking};
use crate::backup::{Destination, Header, Writer};

/// The most parts that are downloaded ahead, and their size in KiB.
const CONCURRENCY: usize = 16;
const WINDOW_KIB: u64 = 16 * 1024;

/// Receives the size of each part that has been downloaded.
type OnPart<'a> = &'a (dyn Fn(u64) + Sync);

impl Archive {
    /// Returns an unnamed file in the directory `scratch`. `progress` gets the bytes that are done, and their total.
    pub async fn fetch(
        &self,
        point: &Point,
        scratch: PathBuf,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<File> {
        let cut = self.cut(point.record).await?;
        let manifest = self.manifest(&cut).await?;
        let total = manifest.base_bytes() + manifest.increment_bytes();
        progress(0, total);
        let done = AtomicU64::new(0);
        let on_part = |bytes| progress(done.fetch_add(bytes, Ordering::Relaxed) + bytes, total);

        // A heartbeat may have confirmed the state after its record, and the merge counts the TTLs from that instant.
        let mut header = Header { created_ms: point.time_ms, ..cut.header };
        if header.cluster_name.is_none() {
            header.cluster_name = Some(self.claim_of(point.record.epoch).await?.name);
        }
        let state = (&manifest, &header, &point.positions);
        let changes =
            self.sort(state, &manifest.increments, Order::ByOwner, &scratch, &on_part).await?;
        let dir = scratch.clone();
        let mut file = blocking(move || scratch_file(&dir)).await?;
        let output = file.try_clone()?;
        let omitted = manifest.omitted();
        let backup = blocking(move || {
            let mut writer = Writer::open(Destination::Stream(Box::new(output)))?;
            writer.begin(header)?;
            changes.into_backup(writer, omitted)
        });
        let backup = backup.await.map_err(|error| scratch_error(error, &scratch))?;
        let backup = self.feed(backup, &manifest.bases, &scratch, &on_part, Backup::add).await?;
        let finished =
            blocking(move || backup.finish().and_then(|()| Ok(file.rewind()?)).map(|()| file));
        finished.await.map_err(|error| scratch_error(error, &scratch))
    }

    /// Downloads increments of a state, and sorts their keys in a file in `scratch`.
    pub(super) async fn sort(
        &self,
        (manifest, header, positions): (&Manifest, &Header, &Positions),
        increments: &[Run],
        order: Order,
        scratch: &Path,
        on_part: OnPart<'_>,
    ) -> Result<Changes> {
        let dir = scratch.to_owned();
        let file = blocking(move || scratch_file(&dir)).await?;
        let changes = Changes::new(manifest, header, positions, order, file);
        let add = |changes: &mut Changes, _, run: &Run, part: &[u8]| changes.add(run, part);
        self.feed(changes, increments, scratch, on_part, add).await
    }

    /// Passes the parts of runs in order to `add`, on a thread that may block, and downloads the next ones meanwhile. Each
    /// comes with its run, and the position of that in `runs`.
    async fn feed<T: Send + 'static>(
        &self,
        mut target: T,
        runs: &[Run],
        scratch: &Path,
        on_part: OnPart<'_>,
        add: fn(&mut T, u16, &Run, &[u8]) -> Result<()>,
    ) -> Result<T> {
        let mut steps = Vec::new();
        for (position, run) in (0..=u16::MAX).zip(runs) {
            let shared = Arc::new(run.clone());
            steps.extend(run.parts.iter().map(|part| (part.clone(), (position, shared.clone()))));
        }
        let window = Arc::new(Semaphore::new(WINDOW_KIB as usize));
        let archive = self.clone();
        let (sender, mut downloaded) = tokio::sync::mpsc::channel(1);
        // Permits are taken in order, so a later part cannot take that of an earlier one.
        let admitted = stream::iter(steps).then(move |(part, step): (Part, (u16, Arc<Run>))| {
            let archive = archive.clone();
            let window = window.clone();
            // Capped, because a part that is larger than the window would wait forever.
            let permit = window.acquire_many_owned((part.bytes / 1024).min(WINDOW_KIB) as u32);
            permit.map(|permit| async move { (archive.part(&part).await, part.name, step, permit) })
        });
        let mut parts = admitted.buffered(CONCURRENCY).boxed();
        let download = async move {
            while let Some(part) = parts.next().await {
                if sender.send(part).await.is_err() {
                    break;
                }
            }
            drop(sender);
            // The `select!` must not end before the consumer has added the last part.
            std::future::pending().await
        };
        let consume = async {
            while let Some((bytes, name, (position, run), _permit)) = downloaded.recv().await {
                let bytes = bytes?;
                on_part(bytes.len() as u64);
                let added =
                    blocking(move || add(&mut target, position, &run, &bytes).map(|()| target));
                target = added.await.map_err(|error| match error.kind() {
                    Kind::Corruption => {
                        self.damaged(&format!("{PARTS}/{name}"), "is invalid").because(error)
                    }
                    _ => scratch_error(error, scratch),
                })?;
            }
            Ok(target)
        };
        tokio::select! {
            result = consume.boxed() => result,
            never = download.boxed() => never,
        }
    }

    async fn part(&self, part: &Part) -> Result<Bytes> {
        let object = format!("{PARTS}/{}", part.name);
        match self.get(&object, part.bytes).await? {
            Some(bytes)
                if (bytes.len() as u64, crc32c::crc32c(&bytes)) == (part.bytes, part.checksum) =>
            {
                Ok(bytes)
            }
            Some(_) => Err(self.damaged(&object, "is corrupt")),
            None => Err(self.damaged(&object, "is missing")),
        }
    }
}
