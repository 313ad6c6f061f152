//! The script operations on queues that need no job handle.

use distkv::Db;
use distkv::call::{Call as Timed, Enqueue, EnqueueMany, EnqueueOnce};
use serde::Deserialize;

use crate::call::{BuilderExt, Call, value};
use crate::value::Data;
use crate::worker::Worker;

#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum QueueOp {
    Enqueue {
        queue: Data,
        value: Data,
        delay_ms: Option<u64>,
        timeout_ms: Option<u64>,
    },
    EnqueueMany {
        queue: Data,
        values: Vec<Data>,
        delay_ms: Option<u64>,
        timeout_ms: Option<u64>,
    },
    EnqueueOnce {
        queue: Data,
        value: Data,
        key: Data,
        window_ms: Option<u64>,
        delay_ms: Option<u64>,
        timeout_ms: Option<u64>,
    },
    Work(Worker),
    Queues {
        timeout_ms: Option<u64>,
    },
    QueueStats {
        queue: Data,
        timeout_ms: Option<u64>,
    },
    DeadJobs {
        queue: Data,
        limit: Option<u32>,
        timeout_ms: Option<u64>,
    },
    RequeueJob {
        queue: Data,
        id: String,
        timeout_ms: Option<u64>,
    },
    RequeueDeadJobs {
        queue: Data,
        timeout_ms: Option<u64>,
    },
    DeleteJob {
        queue: Data,
        id: String,
        timeout_ms: Option<u64>,
    },
}

impl QueueOp {
    /// Begins the call.
    pub fn begin(self, db: &Db) -> Call {
        match self {
            Self::Enqueue { queue, value: job, delay_ms, timeout_ms } => {
                let put = db.queue(queue).put(job).ms(delay_ms, Enqueue::delay);
                Call::start(put.ms(timeout_ms, Enqueue::timeout), value)
            }
            Self::EnqueueMany { queue, values, delay_ms, timeout_ms } => {
                let put = db.queue(queue).put_many(values).ms(delay_ms, EnqueueMany::delay);
                Call::start(put.ms(timeout_ms, EnqueueMany::timeout), value)
            }
            Self::EnqueueOnce { queue, value: job, key, window_ms, delay_ms, timeout_ms } => {
                let put = db
                    .queue(queue)
                    .put_once(job, key)
                    .ms(window_ms, EnqueueOnce::window)
                    .ms(delay_ms, EnqueueOnce::delay);
                Call::start(put.ms(timeout_ms, EnqueueOnce::timeout), value)
            }
            Self::Work(worker) => Call::start(Box::pin(worker.run(db.clone())), value),
            Self::Queues { timeout_ms } => {
                Call::start(db.queues().ms(timeout_ms, Timed::timeout), value)
            }
            Self::QueueStats { queue, timeout_ms } => {
                Call::start(db.queue(queue).stats().ms(timeout_ms, Timed::timeout), value)
            }
            Self::DeadJobs { queue, limit, timeout_ms } => {
                let dead = db.queue(queue).dead(limit.unwrap_or(100));
                Call::start(dead.ms(timeout_ms, Timed::timeout), value)
            }
            Self::RequeueJob { queue, id, timeout_ms } => {
                Call::start(db.queue(queue).requeue(id).ms(timeout_ms, Timed::timeout), value)
            }
            Self::RequeueDeadJobs { queue, timeout_ms } => {
                Call::start(db.queue(queue).requeue_all().ms(timeout_ms, Timed::timeout), value)
            }
            Self::DeleteJob { queue, id, timeout_ms } => {
                Call::start(db.queue(queue).delete(id).ms(timeout_ms, Timed::timeout), value)
            }
        }
    }
}
