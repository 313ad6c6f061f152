//! Applies log entries to the cluster metadata. Deterministic, so all nodes reach the same state.

use std::sync::Arc;

use bytes::Bytes;

use super::change::Change;
use super::state::State;
use super::store;
use super::watch::Publisher;
use crate::engine::{Batch, Engine};
use crate::raft::{Apply, Reply};
use crate::types::Result;
use crate::wal::Position;

/// The state machine, for replaying the log of a stopped node.
#[cfg(feature = "rocksdb")]
pub(crate) fn state_machine(engine: Arc<dyn Engine>) -> Box<dyn Apply> {
    Box::new(MetadataMachine::new(engine, Publisher::new().0))
}

/// The metadata group's state on this node.
pub(super) struct MetadataMachine {
    engine: Arc<dyn Engine>,
    state: Arc<State>,
    /// Whether the state is stored as separate records.
    in_parts: bool,
    publisher: Publisher,
}

impl MetadataMachine {
    pub(super) fn new(engine: Arc<dyn Engine>, publisher: Publisher) -> MetadataMachine {
        MetadataMachine { engine, state: Arc::default(), in_parts: false, publisher }
    }
}

impl Apply for MetadataMachine {
    fn load(&mut self) -> Result<()> {
        let (state, in_parts) = store::read(self.engine.view()?.as_ref())?;
        (self.state, self.in_parts) = (Arc::new(state), in_parts);
        self.publisher.publish(self.state.clone());
        Ok(())
    }

    fn apply(&mut self, _at: Position, payload: &Bytes, batch: &mut Batch) -> Result<Reply> {
        let mut next = State::clone(&self.state);
        let decision = next.change(Change::decode(payload)?);
        // Many changes are no-ops.
        if next.epoch() != self.state.epoch() {
            self.in_parts = store::write(&next, self.in_parts.then_some(&self.state), batch)?;
            self.state = Arc::new(next);
        }
        Ok(Reply::Bytes(decision.encode()?))
    }

    fn written(&mut self) {
        self.publisher.publish(self.state.clone());
    }
}
