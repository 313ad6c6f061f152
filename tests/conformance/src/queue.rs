//! The script operations on queues that need no job handle.

use distkv::Db;
use distkv::call::{Call as Timed, Enqueue};
use serde::Deserialize;

use crate::call::{Call, With, value};
use crate::value::Data;

#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum OfQueue {
    Enqueue { queue: Data, value: Data, delay_ms: Option<u64>, timeout_ms: Option<u64> },
    QueueStats { queue: Data, timeout_ms: Option<u64> },
    DeadJobs { queue: Data, limit: Option<u32>, timeout_ms: Option<u64> },
    RequeueJob { queue: Data, id: String, timeout_ms: Option<u64> },
    DeleteJob { queue: Data, id: String, timeout_ms: Option<u64> },
}

impl OfQueue {
    /// Begins the call.
    pub fn begin(self, db: &Db) -> Call {
        match self {
            Self::Enqueue { queue, value: job, delay_ms, timeout_ms } => {
                let put = db.queue(queue).put(job).ms(delay_ms, Enqueue::delay);
                Call::of(put.ms(timeout_ms, Enqueue::timeout), value)
            }
            Self::QueueStats { queue, timeout_ms } => {
                Call::of(db.queue(queue).stats().ms(timeout_ms, Timed::timeout), value)
            }
            Self::DeadJobs { queue, limit, timeout_ms } => {
                let dead = db.queue(queue).dead(limit.unwrap_or(100));
                Call::of(dead.ms(timeout_ms, Timed::timeout), value)
            }
            Self::RequeueJob { queue, id, timeout_ms } => {
                Call::of(db.queue(queue).requeue(id).ms(timeout_ms, Timed::timeout), value)
            }
            Self::DeleteJob { queue, id, timeout_ms } => {
                Call::of(db.queue(queue).delete(id).ms(timeout_ms, Timed::timeout), value)
            }
        }
    }
}
