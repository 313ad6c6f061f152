//! Makes a multi-key read of several views that of one instant, without a log entry.
//!
//! The values are validated as the reads of a transaction are. If one has changed, or the check is inconclusive, the keys
//! are reserved so that writers cannot starve the read, and read again.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Error, Freshness, Kind, Result};
use tokio::time::Instant;

use super::reserve::Reserved;
use super::validate::REREAD_BYTES;
use super::{MIN_RESERVATION, Transaction};
use crate::kv::found::Found;

/// The longest pause between two rounds. A reservation does not stop other keys' deletions, and may be refused to a reader.
const MAX_PAUSE: Duration = Duration::from_millis(64);

/// Checks that each key that was read still has its revision.
fn checks(keys: &[Bytes], found: &[Result<Found>]) -> Part {
    let checks = keys.iter().zip(found).filter_map(|(key, found)| {
        let revision = found.as_ref().ok()?.value.as_ref().map_or(0, |(_, revision)| *revision);
        Some(Check::revision(key.clone(), revision))
    });
    Part::new(checks, Vec::new())
}

/// Whether a second read validates these values, and is cheap. It cannot show that an absent key did not exist in between.
fn can_reread(found: &[Result<Found>]) -> bool {
    let sizes = found.iter().flatten().map(|found| Some(found.value.as_ref()?.0.len()));
    sizes.sum::<Option<usize>>().is_some_and(|bytes| bytes <= REREAD_BYTES)
}

impl Transaction {
    /// Returns `found` if its values were current at one instant, and otherwise later values that were.
    pub(crate) async fn read_one_instant(
        &self,
        keys: &[Bytes],
        found: Vec<Result<Found>>,
        freshness: Freshness,
    ) -> Result<Vec<Result<Found>>> {
        let mut reserved = Reserved::default();
        let found = self.read_until_valid(keys, found, freshness, &mut reserved).await;
        self.release(reserved).await;
        found
    }

    async fn read_until_valid(
        &self,
        keys: &[Bytes],
        mut found: Vec<Result<Found>>,
        mut freshness: Freshness,
        reserved: &mut Reserved,
    ) -> Result<Vec<Result<Found>>> {
        let mut started = self.started;
        let mut pause = Duration::ZERO;
        while !self.is_still_current(keys, &found, freshness).await? {
            let hold = MIN_RESERVATION + 3 * started.elapsed();
            if !pause.is_zero() {
                tokio::time::sleep_until(self.deadline.min(Instant::now() + pause)).await;
            }
            pause = MAX_PAUSE.min(2 * pause + Duration::from_millis(1));
            if !self.wait_for_retry(reserved, &checks(keys, &found), hold).await {
                let message = "the keys kept changing until the timeout, so they were not read at one instant; retry, or read by partition";
                return Err(Error::new(Kind::Unavailable, message));
            }
            started = Instant::now();
            // Only leaders report the deletion counts that validate absent keys.
            freshness = Freshness::default();
            found = self.client.read_leaves(keys, freshness, self.deadline).await?.check()?.found;
        }
        Ok(found)
    }

    async fn is_still_current(
        &self,
        keys: &[Bytes],
        found: &[Result<Found>],
        freshness: Freshness,
    ) -> Result<bool> {
        let expected = checks(keys, found);
        if can_reread(found) {
            let again = self.client.read_leaves(keys, freshness, self.deadline).await?.check()?;
            return Ok(checks(keys, &again.found) == expected);
        }
        match self.validate_at_leaders(&expected).await {
            Err(error) if error.failed_check().is_some() => Ok(false),
            validated => validated,
        }
    }
}
