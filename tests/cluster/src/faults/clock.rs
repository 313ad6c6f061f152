//! Injects wall clock skew and jumps.
//!
//! The node runs under `libfaketime`, which shifts the wall clock and leaves monotonic clocks alone, as when an
//! administrator or NTP sets the time.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvcore::api::Limits;
use kvcore::client::{Client, Router, Way};
use kvcore::rpc::{Certificates, Identity, Pool, Security};
use kvcore::types::{Clock, Seam};
use tempfile::NamedTempFile;

use crate::direct::system_seam;
use crate::tls::credentials;

/// Where Debian has the layer, below the folder of each architecture.
const LAYER: &str = "faketime/libfaketimeMT.so.1";

/// What time it is for one process.
#[derive(Clone, Debug)]
pub struct Calendar {
    file: PathBuf,
}

impl Calendar {
    /// One that is right, kept in that file.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn new(file: &Path) -> Calendar {
        let calendar = Calendar { file: file.into() };
        calendar.set(0);
        calendar
    }

    /// Sets it so many seconds ahead of the machine's, or back if that is negative. From then on, whoever goes by it
    /// sees that.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn set(&self, seconds: i64) {
        let folder = self.file.parent().expect("it is in a folder");
        let file = NamedTempFile::new_in(folder).unwrap();
        fs::write(file.path(), format!("{seconds:+}\n")).unwrap();
        // Renamed, so that no process sees half of it.
        file.persist(&self.file).unwrap();
    }

    /// What a process needs in its environment to go by it.
    ///
    /// # Panics
    /// If the layer is not installed.
    pub fn environment(&self) -> Vec<(&'static str, OsString)> {
        vec![
            ("LD_PRELOAD", layer().into()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.clone().into()),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]
    }
}

/// A clock whose wall time is ahead by so many seconds.
#[derive(Debug)]
struct Shifted(Arc<dyn Clock>, i64);

impl Clock for Shifted {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms().saturating_add_signed(self.1 * 1000)
    }
}

/// A thin client in this process whose wall clock is so many seconds ahead, or behind if that is negative.
///
/// # Panics
/// If it cannot connect.
pub async fn client_with_wrong_clock(endpoints: &str, seconds: i64) -> Client {
    let (right, limits) = (system_seam(), Limits::default());
    let seam = Seam { clock: Arc::new(Shifted(right.clock, seconds)), entropy: right.entropy };
    let tls = Certificates::load(&credentials(endpoints).tls, None).await.unwrap();
    let security = Security { tls, ..Security::default() };
    let pool = Pool::with_security(Identity::default(), None, &limits, seam.clone(), security);
    let endpoints = endpoints.split(',').map(str::to_owned).collect();
    let router = Router::connect(pool, endpoints, Duration::from_secs(30)).await.unwrap();
    Client::new(Way::Routed(router), limits, seam)
}

fn layer() -> PathBuf {
    let folders = fs::read_dir("/usr/lib").unwrap().flatten();
    let mut layers = folders.map(|folder| folder.path().join(LAYER));
    layers.find(|layer| layer.exists()).expect("libfaketime is installed: `make setup` does that")
}
