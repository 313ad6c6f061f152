//! `Snapshot`.

use std::fmt;

use kvcore::api::{Bytes, Entry};

use crate::call::{Call, GetMany, Read};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::scan::Scan;

/// The state of all keys at one instant, from [`Db::snapshot`]. It holds no lock, and has no limit on the keys that are read.
///
/// The nodes keep the values that are replaced meanwhile, until the last clone and its scans are dropped. It also ends after
/// 10 minutes without a read, and if a node that holds a part of it stops. Reads then fail with
/// [`Unavailable`](crate::Kind::Unavailable).
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// db.put("stock/tea", "5").await?;
/// let view = db.snapshot().await?;
/// db.put_many([("stock/tea", "4"), ("stock/rice", "1")]).await?;
///
/// assert_eq!(view.get("stock/tea").await?.unwrap(), "5");
/// assert_eq!(view.count("stock/").await?, 1);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Snapshot(Db);

/// # Snapshots
impl Db {
    /// Fixes the state of all keys at one instant during this call.
    pub fn snapshot(&self) -> Call<Snapshot> {
        Call(Lazy::on(self, async |db, options| {
            let client = run(db.raw().snapshot(options)).await?;
            Ok(Snapshot(Db::new(client, None, Some(db))))
        }))
    }
}

impl Snapshot {
    /// As [`Db::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Read<Option<Bytes>> {
        self.0.get(key)
    }

    /// As [`Db::get_entry`].
    pub fn get_entry(&self, key: impl AsRef<[u8]>) -> Read<Option<Entry>> {
        self.0.get_entry(key)
    }

    /// As [`Db::get_many`].
    pub fn get_many(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> GetMany {
        self.0.get_many(keys)
    }

    /// As [`Db::scan`].
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> Scan {
        self.0.scan(prefix)
    }

    /// As [`Db::count`].
    pub fn count(&self, prefix: impl AsRef<[u8]>) -> Read<u64> {
        self.0.count(prefix)
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").finish_non_exhaustive()
    }
}
