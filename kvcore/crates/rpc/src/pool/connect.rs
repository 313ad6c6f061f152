//! Dials a link, exchanges handshakes and runs the link until it ends.

use std::sync::{Arc, Weak};

use futures::{SinkExt, StreamExt, TryStreamExt};
use kvcore_types::config::is_dns_name;
use kvcore_types::{Error, Kind, Result};

use super::incarnations::Rejection;
use super::slots::Target;
use super::{Admitted, DIAL_TIMEOUT, Inner};
use crate::grpc::{self, Incoming, Outgoing, Resolver};
use crate::handler::Origin;
use crate::link::send_queue::PacketStream;
use crate::link::{self, CloseOnDrop, CloseReason, Link, handshake};
use crate::message::frame;

/// How many nodes' denials a pool remembers.
const MAX_DENIALS: usize = 64;

pub(super) async fn dial(
    pool: Weak<Inner>,
    target: Target,
    address: Arc<str>,
    close_on_drop: CloseOnDrop,
) {
    let link = Arc::clone(&close_on_drop.0);
    let established = tokio::select! {
        established = establish_any(&pool, &link, &target, &address) => established,
        reason = link.ended() => Err(reason.error()),
    };
    if let (Target::Node(node), Some(pool)) = (&target, pool.upgrade()) {
        pool.incarnations.set_rejection(*node, established.as_ref().err().and_then(Rejection::of));
    }
    // `establish` has recorded the other failures of the transport.
    if established.as_ref().err().is_none_or(|error| error.kind().is_denial()) {
        record_denial(&pool, &target, established.as_ref().err());
    }
    let is_node = pool.upgrade().is_some_and(|pool| pool.identity.lock().node.is_some());
    let retryable = |error| {
        if is_node { denial_to_unavailable(&pool, rejection_to_unavailable(error)) } else { error }
    };
    match established.map_err(retryable) {
        Ok((caller, incoming, outgoing)) => {
            run_link(&pool, close_on_drop, caller, Some(target), incoming, outgoing).await;
        }
        Err(error) => {
            let reason = CloseReason::from(&error.with("address", &address));
            if let Some(pool) = pool.upgrade() {
                let now = pool.env.clock.monotonic();
                pool.warn(&reason.error());
                let jitter = pool.env.entropy.next_u64();
                pool.slots.lock().failed(&target, &link, &reason, now, jitter);
            }
            link.end(reason);
        }
    }
}

/// Remembers the outcome of dialing a node if its credentials or its version were refused, and otherwise forgets an earlier one.
fn record_denial(pool: &Weak<Inner>, target: &Target, error: Option<&Error>) {
    let (Target::Node(node), Some(pool)) = (target, pool.upgrade()) else { return };
    let mut denials = pool.denials.lock();
    denials.remove(node);
    if let Some(denial) =
        error.filter(|error| error.kind().is_denial() || error.kind() == Kind::Unsupported)
    {
        if denials.len() >= MAX_DENIALS {
            denials.pop_first();
        }
        denials.insert(*node, denial.duplicate());
    }
}

/// To callers, a rejection of either side only means that the peer cannot be reached.
fn rejection_to_unavailable(error: Error) -> Error {
    if Rejection::of(&error).is_some() { error.into_kind(Kind::Unavailable) } else { error }
}

/// Logs an authentication failure that is not the caller's fault, and makes it retryable.
fn denial_to_unavailable(pool: &Weak<Inner>, error: Error) -> Error {
    let Some(pool) = pool.upgrade().filter(|_| error.kind().is_denial()) else { return error };
    pool.warn(&error);
    error.into_kind(Kind::Unavailable)
}

/// Logs that a member has not been upgraded, and makes the failure retryable: another member may serve the call.
fn old_version_to_unavailable(pool: &Weak<Inner>, error: Error) -> Error {
    let is_old = error.kind() == Kind::Unsupported;
    let Some(pool) = pool.upgrade().filter(|_| is_old) else { return error };
    pool.warn(&error);
    error.into_kind(Kind::Unavailable)
}

/// If one address of a name refuses this process, tries each: a stale record may lead to another service.
async fn establish_any(
    pool: &Weak<Inner>,
    link: &Link,
    target: &Target,
    address: &str,
) -> Result<(Admitted, Incoming, Outgoing)> {
    let resolver = pool.upgrade().ok_or_else(|| CloseReason::closed().error())?.resolver.clone();
    let attempt = |resolver: Resolver| async move {
        let established = establish(pool, resolver.clone(), link, target, address);
        let established = tokio::time::timeout(DIAL_TIMEOUT, established).await;
        established.unwrap_or_else(|_| Err(resolver.timed_out(address)))
    };
    let refusal = match attempt(resolver.clone()).await {
        Err(error)
            if is_dns_name(address)
                && (error.kind() == Kind::WrongCluster || error.kind().is_denial()) =>
        {
            error
        }
        established => return established,
    };
    let found = tokio::time::timeout(DIAL_TIMEOUT, resolver.resolve(grpc::host(address))).await;
    let several = found.ok().and_then(|found| found.ok()).filter(|found| found.len() > 1);
    for next in several.unwrap_or_default() {
        if let Ok(established) = attempt(Resolver::fixed(next.ip())).await {
            return Ok(established);
        }
    }
    Err(refusal)
}

async fn establish(
    pool: &Weak<Inner>,
    resolver: Resolver,
    link: &Link,
    target: &Target,
    address: &str,
) -> Result<(Admitted, Incoming, Outgoing)> {
    let upgrade = || pool.upgrade().ok_or_else(|| CloseReason::closed().error());
    let (window, transport) = upgrade().map(|pool| (pool.window, pool.transport.clone()))?;
    let dialed =
        grpc::client::dial(address, resolver, window, link.activity().clone(), &transport.security)
            .await;
    let dialed = dialed.inspect_err(|error| record_denial(pool, target, Some(error)));
    // One member with a bad certificate is no reason to fail a call: another may serve it.
    let (mut outgoing, mut incoming, principal) = dialed.map_err(|error| match target {
        Target::Address(_) => error,
        _ => denial_to_unavailable(pool, error.with("address", address)),
    })?;
    let ours = upgrade()?.hello(matches!(target, Target::Bulk(_)));
    handshake::send(&mut outgoing, frame::Body::Hello(ours)).await?;
    let theirs = handshake::receive(&mut incoming).await?;
    let (caller, sequences, name) = upgrade()?
        .admit(theirs, Origin { principal, ..Origin::default() }, true)
        .map_err(rejection_to_unavailable)
        .inspect_err(|error| record_denial(pool, target, Some(error)))
        .map_err(|error| match target {
            Target::Address(_) => error,
            _ => old_version_to_unavailable(pool, error.with("address", address)),
        })?;
    match target {
        Target::Node(node) | Target::Bulk(node) if caller.node != Some(*node) => {
            Err(Error::new(Kind::Unavailable, "another node answers at the address")
                .with("expected", node)
                .with("found", caller.node.map_or_else(|| "a client".into(), |id| id.to_string())))
        }
        _ => Ok(((caller, sequences, name), incoming, outgoing)),
    }
}

pub(super) async fn run_link(
    pool: &Weak<Inner>,
    close_on_drop: CloseOnDrop,
    (caller, sequences, _name): Admitted,
    dialed: Option<Target>,
    incoming: Incoming,
    outgoing: Outgoing,
) {
    let link = &close_on_drop.0;
    let Some(inner) = pool.upgrade() else { return };
    let between_nodes = caller.node.is_some() && inner.identity.lock().node.is_some();
    let dispatcher = inner.opened(link, &Arc::new(caller), dialed.as_ref());
    let opened_at = inner.env.clock.monotonic();
    // Links between nodes always need fast failure detection.
    let _active = between_nodes.then(|| link.activity().begin_between_nodes());
    drop(inner);
    let sequences = Arc::new(sequences);
    let incoming = incoming.inspect_ok(|packet| sequences.received(packet.log_sequence));
    let outgoing = outgoing.with(|packets: PacketStream| {
        let sequences = sequences.clone();
        let numbered = packets.map(move |mut outbound| {
            outbound.packet.log_sequence = sequences.own();
            outbound
        });
        std::future::ready(Ok::<_, futures::channel::mpsc::SendError>(numbered.boxed()))
    });
    let reason = link::run(link, dispatcher, incoming, outgoing).await;
    if let Some(inner) = pool.upgrade() {
        inner.lost(link, dialed.as_ref(), &reason, opened_at);
    }
}
