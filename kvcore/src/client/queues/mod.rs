//! Queues. ADR 0028 describes the mechanism.
//!
//! - `enqueue` adds jobs, `claim` claims them, and `end` acknowledges, retries and releases them.
//! - `claim_callers` reuses cancelled claims, and `unfinished` finds jobs that a consumer has forgotten.
//! - `inspect` counts and lists, and `dead` requeues and deletes. `warnings` reports failures.
//! - `worker` hands jobs to a program's handlers, and `worker_loop` claims them and stores their outcomes.

pub(super) mod claim;
pub(super) mod claim_callers;
mod dead;
pub(super) mod end;
mod enqueue;
mod inspect;
pub(super) mod unfinished;
pub(super) mod warnings;
pub(super) mod worker;
mod worker_loop;
