//! Per-partition backup and restore. ADR 0023 describes the mechanisms.
//!
//! - `pin` takes a view while proposals are paused, and later confirms that nothing has been committed since.
//! - `export` reads the keys of a view as the blocks of a backup.
//! - `apply` stores the keys of a backup, deterministically.

mod apply;
mod export;
mod pin;

pub use apply::Importer;
pub(super) use apply::Restore;
pub use export::{Export, Summary, commits};
pub use pin::Pinned;
