//! Applies log entries to the cluster metadata. Deterministic, so all nodes reach the same state.

use std::sync::Arc;

use bytes::Bytes;

use super::change::Change;
use super::state::State;
use super::watch::Publisher;
use crate::engine::{Batch, Engine, Family, View, keys};
use crate::raft::{Apply, Reply};
use crate::types::{GroupId, Result};
use crate::wal::Position;

/// The map as it is stored.
///
/// # Errors
/// `Corruption` if it does not parse, `Unsupported` if it is of a newer version; what the view says.
pub fn stored(view: &dyn View) -> Result<State> {
    let stored = view.get(Family::Meta, &keys::state(GroupId::Metadata))?;
    stored.map_or(Ok(State::default()), |bytes| State::decode(&bytes))
}

/// The state machine, for replaying the log of a stopped node.
#[cfg(feature = "rocksdb")]
pub(crate) fn state_machine(engine: Arc<dyn Engine>) -> Box<dyn Apply> {
    Box::new(Map::new(engine, Publisher::new().0))
}

/// The metadata group's state on this node.
pub(super) struct Map {
    engine: Arc<dyn Engine>,
    state: State,
    publisher: Publisher,
}

impl Map {
    pub(super) fn new(engine: Arc<dyn Engine>, publisher: Publisher) -> Map {
        Map { engine, state: State::default(), publisher }
    }
}

impl Apply for Map {
    fn load(&mut self) -> Result<()> {
        self.state = stored(self.engine.view()?.as_ref())?;
        self.publisher.publish(self.state.clone());
        Ok(())
    }

    fn apply(&mut self, _at: Position, payload: &Bytes, batch: &mut Batch) -> Result<Reply> {
        let before = self.state.epoch();
        let decision = self.state.change(Change::decode(payload)?);
        // Much that is asked changes nothing: it is so already.
        if self.state.epoch() != before {
            batch.put(Family::Meta, keys::state(GroupId::Metadata), self.state.encode()?);
        }
        Ok(Reply::Bytes(decision.encode()?))
    }

    fn written(&mut self) {
        self.publisher.publish(self.state.clone());
    }
}
