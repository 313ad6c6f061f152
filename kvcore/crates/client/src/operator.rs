//! Sends the queries and actions of operators.

use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt;
use kvcore_rpc::message::{self, operate::Action};
use kvcore_types::Result;
use tokio::time::Instant;

use super::operations::AsyncClient;
use super::retry;

/// The time limit of a recovery, which uploads the data of the survivors.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(3600);

impl AsyncClient {
    /// Returns the report's JSON. `timeout` is for finding a node that answers. The request itself is sent once, so that an
    /// outage of the archive is reported at once.
    ///
    /// # Errors
    /// As [`request`](AsyncClient::request).
    pub async fn recover(&self, timeout: Duration) -> Result<Bytes> {
        let found = retry::run(timeout, self.env.entropy.next_u64(), |attempt_timeout| {
            let peer = self.any_node();
            let answer = peer.call(message::Route {}.into(), attempt_timeout);
            answer.map_ok(move |_| peer).map_err(|error| self.routing.on_failure(None, error))
        });
        let request = message::Operate { local: false, action: Some(Action::Recover(true)) };
        let reply = found.await?.call(request.into(), RECOVERY_TIMEOUT).await?;
        Ok(message::Operated::try_from(reply)?.json)
    }

    /// Returns the reply's JSON. Each attempt gets all remaining time, because the node divides it among the members.
    ///
    /// # Errors
    /// As [`request`](AsyncClient::request).
    pub async fn operate(&self, action: Action, timeout: Duration) -> Result<Bytes> {
        let deadline = retry::deadline_after(timeout);
        let request = message::Operate { local: false, action: Some(action) };
        let reply = retry::run(timeout, self.env.entropy.next_u64(), |_| {
            let remaining = deadline.saturating_duration_since(Instant::now());
            self.any_node()
                .call(request.clone().into(), remaining)
                .map_err(|error| self.routing.on_failure(None, error))
        });
        Ok(message::Operated::try_from(reply.await?)?.json)
    }
}
