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
use kvcore_client::{AsyncClient, Router, RoutingMode};
use kvcore_rpc::{Certificates, Identity, Pool, Security};
use kvcore_types::{Clock, Environment};
use tempfile::NamedTempFile;

use crate::direct::system_env;
use crate::tls::client_files;

/// The library's path within Debian's per-architecture directory.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// An adjustable wall clock for one process.
#[derive(Clone, Debug)]
pub struct FakeClock {
    file: PathBuf,
}

impl FakeClock {
    /// A clock with no offset, stored in `file`.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn new(file: &Path) -> FakeClock {
        let clock = FakeClock { file: file.into() };
        clock.set(0);
        clock
    }

    /// Sets the offset from the system clock. It takes effect immediately.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn set(&self, seconds: i64) {
        let dir = self.file.parent().expect("the file has a parent");
        let file = NamedTempFile::new_in(dir).unwrap();
        fs::write(file.path(), format!("{seconds:+}\n")).unwrap();
        // An atomic rename prevents partial reads.
        file.persist(&self.file).unwrap();
    }

    /// The environment variables that make a process use this clock.
    ///
    /// # Panics
    /// If `libfaketime` is not installed.
    pub fn environment(&self) -> Vec<(&'static str, OsString)> {
        vec![
            ("LD_PRELOAD", library().into()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.clone().into()),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]
    }
}

/// A clock with a wall time offset in seconds.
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

/// A thin client in this process whose wall clock is offset by `seconds`.
///
/// # Panics
/// If it cannot connect.
pub async fn client_with_wrong_clock(endpoints: &str, seconds: i64) -> AsyncClient {
    let system = system_env();
    let limits = Limits::default();
    let env =
        Environment { clock: Arc::new(Shifted(system.clock, seconds)), entropy: system.entropy };
    let tls = Certificates::load(&client_files(endpoints), None).await.unwrap();
    let security = Security { tls, ..Security::default() };
    let pool = Pool::with_security(Identity::default(), None, &limits, env.clone(), security);
    let endpoints = endpoints.split(',').map(str::to_owned).collect();
    let router = Router::connect(pool, endpoints, Duration::from_secs(30)).await.unwrap();
    AsyncClient::new(RoutingMode::Routed(router), limits, env)
}

fn library() -> PathBuf {
    let dirs = fs::read_dir("/usr/lib").unwrap().flatten();
    let mut libraries = dirs.map(|dir| dir.path().join(LIBRARY));
    libraries
        .find(|library| library.exists())
        .expect("libfaketime is installed: `make setup` does that")
}
