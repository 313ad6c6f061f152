//! A state machine for this layer's tests that appends payloads to a list.

use std::sync::Arc;

use bytes::Bytes;
use kvcore_rpc::message::SnapshotChunk;
use kvcore_storage::engine::{Batch, Engine, Family, View, keys};
use kvcore_storage::wal::{Position, Tag};
use kvcore_types::{Error, GroupId, Result};

use super::snapshot::staging::{Staged, Staging};
use super::snapshot::{Chunks, snapshot_ranges};
use crate::{Apply, Reply};

/// Appends each payload to a list in the engine and returns the new length. Applying an entry twice
/// would show as a duplicate.
pub(super) struct Journal {
    group: GroupId,
    engine: Arc<dyn Engine>,
    length: u64,
}

impl Journal {
    pub(super) fn new(group: GroupId, engine: Arc<dyn Engine>) -> Journal {
        Journal { group, engine, length: 0 }
    }

    /// The list, as the engine holds it.
    pub(super) fn list(group: GroupId, engine: &dyn Engine) -> Vec<Bytes> {
        let view = engine.view().unwrap();
        let range = keys::data_range(group);
        let pairs = view.scan(Family::Data, range, false, usize::MAX, usize::MAX).unwrap();
        pairs.into_iter().map(|(_, value)| value).collect()
    }
}

impl Apply for Journal {
    fn load(&mut self) -> Result<()> {
        let stored = self.engine.get(Family::Meta, &keys::state(self.group))?;
        self.length = match stored {
            None => 0,
            Some(bytes) => {
                let bytes: [u8; 8] =
                    bytes.as_ref().try_into().map_err(|_| Error::internal("length"))?;
                u64::from_be_bytes(bytes)
            }
        };
        Ok(())
    }

    fn apply(&mut self, _at: Position, payload: &Bytes, batch: &mut Batch) -> Result<Reply> {
        assert_ne!(payload, "panic");
        let key = keys::data(self.group, &self.length.to_be_bytes());
        batch.put(Family::Data, key, payload.clone());
        self.length += 1;
        let length = Bytes::copy_from_slice(&self.length.to_be_bytes());
        batch.put(Family::Meta, keys::state(self.group), length.clone());
        Ok(Reply::Bytes(length))
    }

    fn written(&mut self) {}
}

/// All chunks of a snapshot, as they are sent.
pub(super) fn chunks(
    group: GroupId,
    view: Arc<dyn View>,
    engine: &dyn Engine,
    staging: &Staging,
) -> Vec<SnapshotChunk> {
    let outgoing = staging.send(GroupId::Metadata).unwrap();
    let mut all = Vec::new();
    for (number, run) in engine.export(view, snapshot_ranges(group), &outgoing.dir()).enumerate() {
        let run = run.unwrap();
        let family = run.family;
        let mut chunks = Chunks::of(run).unwrap();
        while let Some(data) = chunks.next().unwrap() {
            all.push(SnapshotChunk {
                transfer: outgoing.transfer(),
                chunk: all.len() as u32,
                run: number as u32,
                data_family: family == Family::Data,
                checksum: crc32c::crc32c(&data),
                data,
                ..SnapshotChunk::default()
            });
        }
    }
    all
}

/// Transfers a snapshot between two staging areas.
pub(super) async fn transfer_snapshot(
    tag: Tag,
    view: Arc<dyn View>,
    from: (&dyn Engine, &Staging),
    to: &Staging,
) -> Staged {
    let chunks = chunks(tag.group, view, from.0, from.1);
    let transfer = chunks.first().map_or(0, |chunk| chunk.transfer);
    let count = chunks.len();
    for chunk in chunks {
        to.receive(tag, chunk).await.unwrap();
    }
    to.complete(tag, transfer, count as u32).await.unwrap()
}
