//! The replicated state machines: a [`partition`] holds keys, and the [`metadata`] holds the members and their [`placement`].
//!
//! Raft gives every replica of a group the same entries in the same order. This crate gives those entries their meaning. Each
//! state machine has a replica type, which proposes entries and serves reads, and files named `apply`, which turn a committed
//! entry into changes of the engine.
//!
//! # Invariants
//!
//! - Applying is deterministic. It reads no clock and no random number: the leader writes the time into the entry.
//! - The changes of an entry, its stored results and its index share one engine batch, so a crash never separates them.
//! - A new kind of entry or record needs a new feature level, because replicas of two releases apply the same log.
//!
//! # A put
//!
//! 1. The node passes the command to the leader's [`partition::Replica`]. It waits there while a transaction has locked the key
//!    (`partition/writer.rs`), and then joins the proposal queue (`partition/propose.rs`).
//! 2. The proposer takes as many waiting commands as fit into one entry (`partition/entry.rs`), adds the leader's time
//!    (`partition/log_time.rs`), and proposes it.
//! 3. Each replica applies the committed entry (`partition/apply.rs`). A retry whose result is stored gets that result again
//!    (`partition/sessions.rs`). A new command is checked against the locks and then its condition, and gets the next revision.
//! 4. The leader's replica returns each result to its caller.

pub mod metadata;
pub mod partition;
pub mod placement;
