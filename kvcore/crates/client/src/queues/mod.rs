//! Queues. ADR 0028 describes the mechanism.
//!
//! - `enqueue` adds jobs, `claim` claims them, and `end` acknowledges, retries and releases them.
//! - `job` defines a claimed job, and `claim_token` identifies its claim.
//! - `claim_callers` reuses cancelled claims, and `unfinished` finds jobs that a consumer has not ended.
//! - `inspect` counts and lists, and `dead` requeues and deletes. `warnings` reports failures.
//! - `worker` hands jobs to a program's handlers, and `worker_loop` claims them and stores their outcomes.
//! - `delivery` follows one handler, whose side of that is `run`, and `last_attempts` isolates a job that may end the process.

mod claim;
pub(super) mod claim_callers;
pub(super) mod claim_token;
mod dead;
mod delivery;
mod end;
mod enqueue;
pub(crate) mod inspect;
pub(super) mod job;
mod last_attempts;
pub(super) mod run;
pub(super) mod unfinished;
mod warnings;
pub(super) mod worker;
mod worker_loop;
