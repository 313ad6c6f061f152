//! Configuration structs. Each field documents its default and unit, and is validated once, on
//! entry.
//!
//! - `cluster`: [`ClusterConfig`], cluster-wide and fixed at bootstrap.
//! - `tuning` and `scaling`: [`Tuning`] and [`Scaling`], cluster-wide and adjustable at run time.
//! - `archive`: [`ArchiveOptions`], and the URLs of buckets.
//! - `node`: [`NodeConfig`], per node, which includes `storage` ([`StorageConfig`]), `timers`, `background` and `security` ([`TlsConfig`]).
//! - `address`, `cluster_name` and `secret`: the syntax of those values.
//! - `cgroup`: the limit from which the default of `memory_limit` follows.

mod address;
mod archive;
mod background;
mod cgroup;
mod cluster;
pub mod cluster_name;
mod node;
mod scaling;
mod secret;
mod security;
mod storage;
mod timers;
mod tuning;

pub use address::{check_address, is_dns_name, listen_address};
pub use archive::{ArchiveOptions, Bucket, Cloud, is_url};
pub use background::{BackupSchedule, ScrubConfig};
pub use cluster::{ClusterConfig, Founding};
pub use node::{DEFAULT_LISTEN, NO_START_TIMEOUT, NodeConfig, weight_milli};
pub use scaling::{Rescale, Scaling};
#[doc(hidden)]
pub use secret::new_secret;
pub use secret::{SECRET_PREFIX, Secrets, may_be_secret};
pub use security::TlsConfig;
pub use storage::StorageConfig;
pub use timers::Timers;
pub use tuning::{Retune, Tuning};
