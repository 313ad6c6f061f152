//! Serves the public `Coordination` service through the gateway's in-process clients.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use kvcore_client::{Renewal, Watch, WatchQuery};
use kvcore_rpc::message::{self, key_expiry, watch_request};
use kvcore_rpc::{Call, CoordinationGateway, Monitored, Reply, convert};
use kvcore_types::expiry::{ELECTIONS, Expiry, Fence, LOCKS, LeaseId, TtlOptions, lock_key};
use kvcore_types::transaction::Part;
use kvcore_types::watch::Filter;
use kvcore_types::{Error, Freshness, Kind, Result, limits};
use tokio::time::Instant;

use crate::service::dispatch::Handlers;
use crate::service::gateway::{Gateway, attempt, write_result};

/// Events per response.
const MAX_EVENTS: usize = 1000;
/// How often an idle watch is sent its cursor.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// An open `Watch` RPC.
struct WatchStream {
    watch: Watch,
    call: Call,
    handler: Arc<Handlers>,
    readiness: tokio::sync::watch::Receiver<bool>,
}

impl WatchStream {
    async fn next(&mut self) -> Result<message::WatchResponse> {
        let idle = Instant::now() + IDLE_INTERVAL;
        // `said` is set if the caller gave an explicit deadline.
        let until = if self.call.said { idle.min(self.call.deadline) } else { idle };
        let handler = &self.handler;
        tokio::select! {
            _ = tokio::time::timeout_at(until, self.watch.ready()) => {}
            _ = self.readiness.wait_for(|_| !handler.is_live()) => {
                return Err(Error::new(Kind::Unavailable, "the node has stopped; resume on another node"));
            }
        }
        if self.call.said && self.call.left().is_zero() {
            return Err(Error::new(Kind::Timeout, "the watch has reached its deadline"));
        }
        let mut response = message::WatchResponse::default();
        let mut bytes = 0;
        while response.events.len() < MAX_EVENTS && bytes < limits::PAGE_BYTES && !response.synced {
            let event = match self.watch.try_next() {
                Ok(Some(event)) => event,
                // The error repeats after these events.
                Err(error) if response.events.is_empty() => return Err(error),
                Ok(None) | Err(_) => break,
            };
            response.synced = event.synced;
            bytes += event.key.len() + event.value.as_ref().map_or(0, |value| value.len());
            if !event.synced {
                let key = event.key;
                let value = event.value;
                let revision = event.revision;
                response.events.push(message::WatchEvent { key, value, revision });
            }
        }
        response.cursor = self.watch.cursor();
        self.call.room.grow(convert::sent_bytes(&response))?;
        Ok(response)
    }
}

/// The checks and writes of a request, with `default` for the puts that state no expiry.
pub(super) fn expiring_part(
    checks: &[message::CommitCheck],
    writes: Vec<message::ExpiringChange>,
    default: Expiry,
) -> Result<Part> {
    let (writes, expiries): (_, Vec<_>) = (writes.into_iter())
        .map(|message::ExpiringChange { key, value, expiry }| {
            let expiry = match expiry.and_then(|given| given.expiry) {
                Some(key_expiry::Expiry::TtlMs(ms)) => Expiry::After(Duration::from_millis(ms)),
                Some(key_expiry::Expiry::Lease(lease)) => Expiry::Lease(LeaseId(lease)),
                None if value.is_some() => default,
                None => Expiry::Never,
            };
            (message::Change { key, value, add: None }.into(), expiry)
        })
        .unzip();
    let part = Part::new(convert::checks(checks)?, writes);
    Ok(Part { expiries: expiries.into_iter().collect(), ..part })
}

pub(super) fn fence(check: message::KeyCheck) -> Fence {
    Fence { key: check.key, token: check.revision }
}

impl Gateway {
    /// Commits a request, with `default` for the puts that state no expiry.
    fn commit_expiring(
        &self,
        request: message::WriteRequest,
        default: Expiry,
        call: Call,
    ) -> Reply<message::CommitResponse> {
        self.with_client(call, |client, call| async move {
            let part = expiring_part(&request.checks, request.writes, default)?;
            let fence = request.fence.map(fence);
            let outcomes = client
                .commit_fenced(request.attempt.map(attempt), part, fence, call.left())
                .await?;
            let results = outcomes.into_iter().map(Ok).map(write_result).collect();
            Ok(message::CommitResponse { results })
        })
    }
}

impl CoordinationGateway for Gateway {
    fn watch(
        &self,
        request: message::WatchRequest,
        call: Call,
    ) -> Reply<BoxStream<'static, Result<message::WatchResponse>>> {
        let client = self.writer(&call.origin);
        let handler = self.handler.clone();
        let quota = Some(self.watches.quota(call.origin.owner));
        async move {
            let filter = match convert::required(request.target, "key or prefix")? {
                watch_request::Target::Key(key) => Filter { exact: true, key },
                watch_request::Target::Prefix(key) => Filter { exact: false, key },
            };
            let cursor = Some(request.cursor).filter(|cursor| !cursor.is_empty());
            let query = WatchQuery { filter, initial: request.initial, mark_synced: true, cursor };
            let watch = client.watch_within(query, quota, call.left().min(OPEN_TIMEOUT)).await?;
            let first = message::WatchResponse { cursor: watch.cursor(), ..Default::default() };
            let streaming = WatchStream { watch, call, readiness: handler.readiness(), handler };
            let rest = stream::unfold(Some(streaming), |streaming| async move {
                let mut streaming = streaming?;
                let next = streaming.next().await;
                let streaming = next.is_ok().then_some(streaming);
                Some((next, streaming))
            });
            Ok(stream::iter([Ok(first)]).chain(rest).boxed())
        }
        .boxed()
    }

    fn write(&self, request: message::WriteRequest, call: Call) -> Reply<message::CommitResponse> {
        self.commit_expiring(request, Expiry::Never, call)
    }

    fn write_keeping_ttl(
        &self,
        request: message::WriteRequest,
        call: Call,
    ) -> Reply<message::CommitResponse> {
        self.commit_expiring(request, Expiry::Keep, call)
    }

    fn increment_keeping_ttl(
        &self,
        request: message::IncrementKeepingTtlRequest,
        call: Call,
    ) -> Reply<message::IncrementResponse> {
        self.with_client(call, |client, call| async move {
            let client_attempt = request.attempt.map(attempt);
            let by = request.by.unwrap_or(1);
            let ttl =
                request.ttl_ms.map(Duration::from_millis).map_or(TtlOptions::KEEP, TtlOptions::ttl);
            let (value, revision) =
                client.increment(client_attempt, request.key, by, ttl, call.left()).await?;
            Ok(message::IncrementResponse { value, revision })
        })
    }

    fn get_ttl(&self, request: message::GetTtlRequest, call: Call) -> Reply<message::KeyTtl> {
        self.with_client(call, |client, call| async move {
            let mut ttls =
                client.ttls(vec![request.key], Freshness::default(), call.left()).await?;
            Ok(ttls.pop().flatten().map(Into::into).unwrap_or_default())
        })
    }

    fn set_ttl(
        &self,
        request: message::SetTtlRequest,
        call: Call,
    ) -> Reply<message::SetTtlResponse> {
        let client = self.writer(&call.origin);
        let ttl = request.ttl_ms.map(Duration::from_millis);
        async move {
            let found = client.set_ttl(request.key, ttl, request.if_revision, call.left()).await?;
            Ok(message::SetTtlResponse { found })
        }
        .boxed()
    }

    fn grant_lease(
        &self,
        request: message::GrantLeaseRequest,
        call: Call,
    ) -> Reply<message::LeaseResponse> {
        let client = self.writer(&call.origin);
        let ttl_ms = request.ttl_ms;
        async move {
            let LeaseId(lease) =
                client.grant_lease(Duration::from_millis(ttl_ms), call.left()).await?;
            Ok(message::LeaseResponse { lease, ttl_ms })
        }
        .boxed()
    }

    fn renew_lease(
        &self,
        request: message::LeaseRequest,
        call: Call,
    ) -> Reply<message::LeaseResponse> {
        let client = self.writer(&call.origin);
        let lease = request.lease;
        async move {
            let ttl = client.renew_lease(LeaseId(lease), call.left()).await?;
            Ok(message::LeaseResponse { lease, ttl_ms: convert::millis(ttl) })
        }
        .boxed()
    }

    fn revoke_lease(
        &self,
        request: message::LeaseRequest,
        call: Call,
    ) -> Reply<message::RevokeLeaseResponse> {
        self.with_client(call, |client, call| async move {
            client.revoke_lease(LeaseId(request.lease), call.left()).await?;
            Ok(message::RevokeLeaseResponse {})
        })
    }

    fn lock(&self, request: message::LockRequest, call: Call) -> Reply<message::LockResponse> {
        self.with_client(call, |client, call| async move {
            let key = lock_key(if request.election { ELECTIONS } else { LOCKS }, &request.name)?;
            let ttl = Duration::from_millis(request.ttl_ms);
            // Leave time for the last attempt.
            let wait = Duration::from_millis(request.wait_ms).min(call.left().mul_f32(0.8));
            let (Fence { key, token }, holder) = client
                .lock(key, request.value, ttl, Renewal::Manual, Some(wait), call.left())
                .await?;
            Ok(message::LockResponse {
                key,
                token,
                remaining_ms: holder.detach().as_millis() as u64,
            })
        })
    }
}
