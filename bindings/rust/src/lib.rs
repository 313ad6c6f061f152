//! A strongly consistent, distributed key-value store inside the process that uses it.
//!
//! ```
//! use std::time::Duration;
//!
//! # #[tokio::main] async fn main() -> distkv::Result<()> {
//! # let dir = tempfile::tempdir()?; let path = dir.path();
//! let db = distkv::open(path).await?;
//!
//! db.put("user/1", "Ada").ttl(Duration::from_secs(60)).await?;
//! assert_eq!(db.get("user/1").await?.unwrap(), "Ada");
//!
//! let mut users = db.scan("user/");
//! while let Some(user) = users.next().await {
//!     println!("{:?}", user?.value);
//! }
//! db.close().await
//! # }
//! ```
//!
//! [`open`] runs a node on a directory, [`connect`] uses a cluster in other processes, and [`builder`] makes this process
//! a member of a cluster. Each gives a [`Db`].
//!
//! | Task | Start at |
//! |---|---|
//! | Keys and counters | [`Db::get`], [`Db::put`], [`Db::scan`], [`Db::increment`] |
//! | Atomic changes | [`Transaction`], [`Db::update`], [`Db::commit`] |
//! | Coordination | [`Watch`], [`Lock`], [`Lease`], [`Db::campaign`] |
//! | Background jobs | [`Queue`], [`Queue::work`] |
//! | Health, members, users, backups | [`Admin`] |
//!
//! # Async and blocking
//!
//! Every call returns a future, whose methods set its options. It does nothing until you `.await` it, on any executor, or
//! block on it with `.wait()`. distkv runs its own threads. The futures are `Send`, and borrow nothing except what your
//! closures borrow.
//!
//! ```
//! let db = distkv::builder().open().wait()?; // in memory
//! db.put("city", "Vienna").if_absent().wait()?;
//! for pair in db.scan("") {
//!     assert_eq!(pair?.key, "city");
//! }
//! # Ok::<(), distkv::Error>(())
//! ```
//!
//! # Cancellation
//!
//! Dropping a future cancels its wait. It leaves no lock held and no job claimed, and a scan or watch loses no item.
//! A write or commit that has been sent may still take effect.
//!
//! # Errors
//!
//! Calls retry through failovers until their timeout, 5 s by default, and those retries never apply a write twice. After
//! an [`Error`], [`Kind::retryable`] says whether another call may succeed, and [`Error::maybe_applied`] whether the write may
//! still have been applied. A failed condition is [`Kind::Conflict`]. Log an error with `{:?}` to include its kind.
//!
//! # Features
//!
//! - `rocksdb`, on by default: data directories. Without it they are refused, and no C++ is compiled.
//! - `serde`: typed values with `Json` and `FromJson`.

#![warn(missing_debug_implementations)]

pub mod admin;
mod blocking;
mod builder;
pub mod call;
mod db;
#[cfg(feature = "serde")]
mod json;
mod keys;
mod lazy;
mod lease;
mod lock;
mod multi_key;
mod node;
mod queue;
mod scan;
mod snapshot;
mod transaction;
mod value;
mod watch;
mod worker;

#[doc(inline)]
pub use admin::Admin;
pub use blocking::Iter;
pub use builder::{Builder, builder, connect, open};
pub use db::Db;
#[cfg(feature = "serde")]
pub use json::{FromJson, Json};
/// The layer below this crate, for [`Db::raw`].
#[doc(no_inline)]
pub use kvcore::api as raw;
pub use kvcore::api::{
    Bytes, Changed, Consistency, DeadJob, Entry, Error, Event, Fence, KeyPart, Kind, LeaseId, Pair,
    Prefer, QueueInfo, QueueStats, Reason, Result, Revision, SettingValue, Ttl, VERSION, key,
    key_parts,
};
pub use lease::Lease;
pub use lock::Lock;
pub use multi_key::Write;
pub use node::Node;
pub use queue::{Job, Queue};
pub use scan::Scan;
pub use snapshot::Snapshot;
pub use transaction::Transaction;
pub use value::IntoValue;
pub use watch::Watch;
