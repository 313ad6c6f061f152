//! Configuration structs. Each field documents its default and unit, and is validated once, on
//! entry.
//!
//! - `cluster`: [`ClusterConfig`], cluster-wide and fixed at bootstrap.
//! - `tuning` and `scaling`: [`Tuning`] and [`Scaling`], cluster-wide and adjustable at run time.
//! - `archive`: [`ArchiveOptions`], and the URLs of buckets.
//! - `node`: [`NodeConfig`], per node, which includes `storage` ([`StorageConfig`]) and `timers`.

mod archive;
mod cluster;
pub(crate) mod cluster_name;
mod node;
mod options;
mod scaling;
mod secret;
mod security;
mod storage;
mod timers;
mod tuning;

pub use archive::ArchiveOptions;
#[cfg(feature = "archive")]
pub(crate) use archive::Cloud;
pub(crate) use archive::{Bucket, is_url};
pub use cluster::{ClusterConfig, Founding};
pub(crate) use node::{DEFAULT_LISTEN, is_dns_name, listen_address};
pub use node::{NodeConfig, check_address, weight_milli};
pub use options::{BackupSchedule, NodeOptions, ScrubConfig};
pub use scaling::{Rescale, Scaling};
#[doc(hidden)]
pub use secret::new_secret;
pub(crate) use secret::{SECRET_PREFIX, Secrets, may_be_secret};
pub use security::{Credentials, TlsConfig};
pub use storage::StorageConfig;
pub use timers::Timers;
pub use tuning::{Retune, Tuning};
