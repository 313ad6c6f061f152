//! Sends the queries and actions of operators.

use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt;
use tokio::time::Instant;

use super::operations::Client;
use super::retry;
use crate::rpc::message::{self, operate::Action};
use crate::types::Result;

impl Client {
    /// Returns the reply's JSON. Each attempt gets all remaining time, because the node divides it among the members.
    ///
    /// # Errors
    /// As [`request`](Client::request).
    pub(crate) async fn operate(&self, action: Action, timeout: Duration) -> Result<Bytes> {
        let deadline = retry::deadline_after(timeout);
        let request = message::Operate { local: false, action: Some(action) };
        let reply = retry::run(timeout, self.env.entropy.next_u64(), |_| {
            let remaining = deadline.saturating_duration_since(Instant::now());
            self.any_node()
                .call(request.clone().into(), remaining)
                .map_err(|error| self.routing.on_failure(None, error))
        });
        let reply = self.or_upgraded(reply.await, request.into(), deadline).await?;
        Ok(message::Operated::try_from(reply)?.json)
    }
}
