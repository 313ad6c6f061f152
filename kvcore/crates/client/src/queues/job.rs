//! A consumer's handle to a claimed job.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use super::claim_token::Claim;
use crate::coordination::holder::Holder;

/// A claimed job. Dropping the last clone retries it in the background, unless it has ended.
#[derive(Clone)]
pub struct Job {
    /// Its claim.
    pub claim: Claim,
    /// Its value.
    pub value: Bytes,
    /// The delay if this attempt fails.
    pub backoff: Duration,
    /// Whether the previous claim is known to have expired.
    pub(super) after_expiry: bool,
    /// Renews the claim.
    pub holder: Arc<Holder>,
}

impl Job {
    /// Stops renewing after a call that ends the attempt. If the store has failed, the call can be repeated until the claim expires.
    ///
    /// # Errors
    /// That of `result`.
    pub fn end_with(&self, result: Result<()>) -> Result<()> {
        match result.as_ref().map_err(Error::kind) {
            Ok(()) | Err(Kind::Conflict) => _ = self.holder.detach(),
            Err(Kind::InvalidArgument) => {}
            Err(_) => self.holder.stop_renewing(),
        }
        result
    }
}
