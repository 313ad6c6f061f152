//! Tests what a store allows, with an object that no other process writes.
//!
//! Google Cloud Storage and R2 accept only one write a second to an object.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Archive;

const CHECKS: &str = "checks";
/// The object that all processes of version 0.4 write.
const SHARED_CHECK: &str = "check";
const CONTENT: Bytes = Bytes::from_static(b"distkv\n");
const NAME_DIGITS: usize = 16;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// A conditional write also succeeds if the cluster has just deleted the object, so it takes several to convict a store.
const CONDITIONAL_ATTEMPTS: usize = 3;

/// The object of an [`Archive`] and its clones.
pub(super) struct Check {
    object: String,
    /// Locked during a write.
    last: Mutex<Option<Write>>,
}

#[derive(Clone, Copy)]
struct Write {
    at: Instant,
    /// Whether it is known to have left the object in the store.
    succeeded: bool,
}

impl Check {
    pub(super) fn new() -> Check {
        let object = format!("{CHECKS}/{:0NAME_DIGITS$x}", rand::random::<u64>());
        Check { object, last: Mutex::new(None) }
    }
}

impl Archive {
    /// Checks that the archive accepts writes, or has done so within the last second.
    pub async fn check_writable(&self) -> Result<()> {
        self.write_check(&mut *self.check.last.lock().await).await
    }

    async fn write_check(&self, last: &mut Option<Write>) -> Result<()> {
        if let Some(write) = last.filter(|write| write.at.elapsed() < WRITE_INTERVAL) {
            if write.succeeded {
                return Ok(());
            }
            tokio::time::sleep_until(write.at + WRITE_INTERVAL).await;
        }
        // The caller may not wait for the answer.
        *last = Some(Write { at: Instant::now(), succeeded: false });
        let written = self.put(&self.check.object, CONTENT).await;
        *last = Some(Write { at: Instant::now(), succeeded: written.is_ok() });
        written
    }

    /// Checks that a conditional write does not replace an object. Otherwise two clusters could claim the archive.
    pub async fn check_conditional_writes(&self) -> Result<()> {
        let mut last = self.check.last.lock().await;
        for _ in 0..CONDITIONAL_ATTEMPTS {
            self.write_check(&mut last).await?;
            if !self.put_if_absent(&self.check.object, CONTENT).await? {
                return Ok(());
            }
            *last = Some(Write { at: Instant::now(), succeeded: false });
        }
        let cause = "the object store ignores conditional writes (If-None-Match), which an archive needs; use another store or a newer version of it";
        Err(self.named(Error::new(Kind::Unsupported, cause)))
    }

    /// Deletes the object that the other checks have written.
    pub(super) async fn check_deletes(&self) -> Result<()> {
        self.delete_objects(CHECKS, vec![self.check.object.clone()]).await
    }

    /// Deletes the objects of all processes. Each is of no use once it has been written.
    pub(super) async fn delete_checks(&self) -> Result<()> {
        let is_check = |name: &String| {
            name.len() == NAME_DIGITS && name.bytes().all(|digit| digit.is_ascii_hexdigit())
        };
        let names = self.list(CHECKS, "").await?.into_iter().filter(is_check);
        let mut objects = Vec::from_iter(names.map(|name| format!("{CHECKS}/{name}")));
        // Not each time, since a versioned bucket keeps a record of every delete.
        if !objects.is_empty() {
            objects.push(SHARED_CHECK.into());
        }
        self.delete_objects(CHECKS, objects).await
    }
}
