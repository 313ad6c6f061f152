//! Applies log entries to the cluster metadata. Deterministic, so all nodes reach the same state.

use std::sync::Arc;

use bytes::Bytes;
use kvcore_raft::{Apply, Reply};
use kvcore_storage::engine::{Batch, Engine};
use kvcore_storage::wal::Position;
use kvcore_types::Result;

use super::change::Change;
use super::state::State;
use super::store;
use super::watch::Publisher;

/// The state machine, for replaying the log of a stopped node.
pub fn state_machine(engine: Arc<dyn Engine>) -> Box<dyn Apply> {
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
        self.state = Arc::new(state);
        self.in_parts = in_parts;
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
