//! Reads a node's cache, in the node's process or in another.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use kvcore_runtime::os::SharedMemory;
use kvcore_types::{Clock, PartitionId, ReplicaId};

use crate::table::{Field, Geometry, Hit, Level, Stored, Table, Word, micros};

/// The processes of a store may be of different releases, so a change of the layout needs a new number.
pub(crate) const FORMAT: u64 = 1;

/// What another process needs to map a cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address {
    /// Random, and not 0.
    pub id: u64,
    /// The shared memory segment; `None` if the cache is private to the node's process.
    pub segment: Option<i32>,
}

/// Read access to a cache. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    pub(crate) memory: Arc<SharedMemory>,
    pub(crate) geometry: Geometry,
}

impl Reader {
    /// Maps the cache of another process. `None` if that is not possible, or the two have different clocks.
    pub fn attach(address: Address, clock: &dyn Clock) -> Option<Reader> {
        let memory = Arc::new(SharedMemory::attach(address.segment?).ok()?);
        let header = Table::new(memory.words(), Geometry::new(0));
        let ring_words = usize::try_from(header.field(Field::RingWords)).ok()?;
        let is_compatible = header.field(Field::Id) == address.id
            && header.field(Field::Format) == FORMAT
            && Some(header.field(Field::Boot)) == clock.boot();
        let geometry = Geometry::new(ring_words);
        is_compatible.then_some(Reader { memory, geometry })
    }

    pub(crate) fn table(&self) -> Table<'_, AtomicU64> {
        Table::new(self.memory.words(), self.geometry)
    }

    /// As in its [`Address`].
    pub fn id(&self) -> u64 {
        self.table().field(Field::Id)
    }

    /// The boot time until which the cache may be used without a renewal.
    pub fn alive_until(&self) -> Duration {
        Duration::from_micros(self.table().field(Field::AliveUntil))
    }

    /// The latest value of a key, if the cache has it at that level or a stronger one.
    pub fn get(&self, key: &[u8], wanted: Level, clock: &dyn Clock) -> Option<Hit<Stored>> {
        let table = self.table();
        table.get(key, wanted, || time_if_alive(&table, clock))
    }

    /// As [`get`](Reader::get), for the values of one instant.
    pub fn get_many(
        &self,
        keys: &[Bytes],
        wanted: Level,
        clock: &dyn Clock,
    ) -> Option<Hit<Vec<Stored>>> {
        let table = self.table();
        table.get_many(keys, wanted, || time_if_alive(&table, clock))
    }

    /// The node's replica of a partition, and a term after which it has not voted in any.
    pub fn witness(&self, partition: PartitionId, clock: &dyn Clock) -> Option<(ReplicaId, u64)> {
        let table = self.table();
        let word = table.witnesses.get(usize::from(partition.0))?.get();
        time_if_alive(&table, clock)?;
        (word != 0).then_some((ReplicaId(word >> u32::BITS), u64::from(word as u32)))
    }
}

/// The boot time, unless another node may have started in the directory by now.
fn time_if_alive(table: &Table<'_, AtomicU64>, clock: &dyn Clock) -> Option<u64> {
    Some(micros(clock.monotonic())).filter(|now| *now < table.field(Field::AliveUntil))
}
