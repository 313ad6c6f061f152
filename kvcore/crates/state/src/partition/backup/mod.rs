//! Per-partition backup and restore. ADR 0023 describes the mechanisms.
//!
//! - `pin` takes a view while proposals are paused, and later confirms that nothing has been committed since.
//! - `export` reads the keys of a view as the blocks of a backup, and `lookup` by key.
//! - `changes` tracks the keys that the archive lacks, and `increment` reads them.
//! - `stop` makes replies wait for the archive.
//! - `apply` stores the keys of a backup, deterministically. `freeze` closes a prefix that a restore replaces.

mod apply;
mod changes;
mod export;
mod freeze;
mod increment;
mod lookup;
mod pin;
mod stop;

pub use apply::Importer;
pub(super) use apply::Restore;
pub(super) use changes::Changes;
pub use changes::{ChangeBudget, SavedChanges};
pub use export::Export;
pub use export::Summary;
pub use export::commits;
pub(super) use freeze::Frozen;
pub use pin::Pinned;
pub use stop::StopSignal;
