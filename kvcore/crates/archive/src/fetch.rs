//! Downloads a state of an archive into a backup file, and checks every object on the way.

use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use kvcore_types::{Error, Kind, Result};
use tokio::sync::Semaphore;

use super::files::{scratch_error, scratch_file};
use super::merge::Spool;
use super::objects::{PARTS, Part, Point};
use super::{Archive, blocking};
use crate::backup::{Destination, Header, Writer};

/// The most parts that are downloaded ahead, and their size in KiB.
const CONCURRENCY: usize = 16;
const WINDOW_KIB: u64 = 16 * 1024;

impl Archive {
    /// Returns an unnamed file in the directory `scratch`.
    pub async fn fetch(&self, point: &Point, scratch: PathBuf) -> Result<File> {
        let chain = self.chain(point.record).await?;
        let (Some((base, increments)), Some(last)) = (chain.split_first(), chain.last()) else {
            return Err(Error::internal("a state has no record"));
        };
        let dir = scratch.clone();
        let (spooled, mut file) =
            blocking(move || Ok((scratch_file(&dir)?, scratch_file(&dir)?))).await?;

        let mut steps = Vec::new();
        for cut in increments {
            let mut begins = Some(cut.point.positions.clone());
            steps.extend(cut.parts.iter().map(|part| (part.clone(), begins.take())));
        }
        let spool = Spool::new(spooled, point.positions.clone());
        let spool = self.feed(spool, steps, &scratch, |spool, begins, part| {
            begins.into_iter().for_each(|positions| spool.begin(positions));
            spool.add(part)
        });
        let spool = spool.await?;

        // A heartbeat may have confirmed the state after its record, and the merge counts the TTLs from that instant.
        let header = Header { created_ms: point.time_ms, ..last.header.clone() };
        let output = file.try_clone()?;
        let positions = base.point.positions.clone();
        let omitted = base.omitted;
        let merge = blocking(move || {
            let mut writer = Writer::open(Destination::Stream(Box::new(output)))?;
            writer.begin(header)?;
            spool.merge(positions, writer, omitted)
        });
        let merge = merge.await.map_err(|error| scratch_error(error, &scratch))?;
        let steps = Vec::from_iter(base.parts.iter().map(|part| (part.clone(), ())));
        let merge = self.feed(merge, steps, &scratch, |merge, (), part| merge.add(part)).await?;
        let finished =
            blocking(move || merge.finish().and_then(|()| Ok(file.rewind()?)).map(|()| file));
        finished.await.map_err(|error| scratch_error(error, &scratch))
    }

    /// Passes parts in order to `add`, on a thread that may block, and downloads the next ones meanwhile.
    async fn feed<T: Send + 'static, S: Send + 'static>(
        &self,
        mut target: T,
        steps: Vec<(Part, S)>,
        scratch: &Path,
        add: fn(&mut T, S, &[u8]) -> Result<()>,
    ) -> Result<T> {
        let window = Arc::new(Semaphore::new(WINDOW_KIB as usize));
        let archive = self.clone();
        let (sender, mut downloaded) = tokio::sync::mpsc::channel(1);
        // Permits are taken in order, so a later part cannot take that of an earlier one.
        let admitted = stream::iter(steps).then(move |(part, step): (Part, S)| {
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
            while let Some((bytes, name, step, _permit)) = downloaded.recv().await {
                let bytes = bytes?;
                let added = blocking(move || add(&mut target, step, &bytes).map(|()| target));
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
