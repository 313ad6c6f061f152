//! Dials a link, exchanges handshakes and runs the link until it ends.

use std::sync::{Arc, Weak};

use futures::{SinkExt, StreamExt, TryStreamExt};

use super::incarnations::Rejection;
use super::slots::Target;
use super::{Admitted, DIAL, Inner};
use crate::rpc::grpc::{self, Incoming, Outgoing};
use crate::rpc::handler::Origin;
use crate::rpc::link::send_queue::Parcels;
use crate::rpc::link::{self, Ending, Lifeline, Link, handshake};
use crate::types::{Error, Kind, Result};

/// Dials, greets and then carries a link to its end.
pub(super) async fn dial(pool: Weak<Inner>, target: Target, address: Arc<str>, lifeline: Lifeline) {
    let link = Arc::clone(&lifeline.0);
    let greeted = tokio::select! {
        greeted = tokio::time::timeout(DIAL, greet(&pool, &link, &target, &address)) => {
            greeted.unwrap_or_else(|_| {
                Err(Error::new(Kind::Unavailable, "timed out waiting for the peer"))
            })
        }
        ending = link.ended() => Err(ending.error()),
    };
    if let (Target::Node(node), Some(pool)) = (&target, pool.upgrade()) {
        pool.incarnations.set_rejection(*node, greeted.as_ref().err().and_then(Rejection::of));
    }
    let is_node = pool.upgrade().is_some_and(|pool| pool.identity.lock().node.is_some());
    match if is_node { greeted.map_err(|error| denied(&pool, unreachable(error))) } else { greeted }
    {
        Ok((caller, incoming, outgoing)) => {
            carry(&pool, lifeline, caller, Some(target), incoming, outgoing).await;
        }
        Err(error) => {
            let ending = Ending::from(&error.with("address", &address));
            if let Some(pool) = pool.upgrade() {
                let now = pool.seam.clock.monotonic();
                pool.warn(&ending.error());
                let chance = pool.seam.entropy.next_u64();
                pool.slots.lock().failed(&target, &link, &ending, now, chance);
            }
            link.end(ending);
        }
    }
}

/// To callers, a rejection of either side only means that the peer cannot be reached.
fn unreachable(error: Error) -> Error {
    if Rejection::of(&error).is_some() { error.into_kind(Kind::Unavailable) } else { error }
}

/// Logs an authentication failure that is not the fault of whoever makes the call, and lets the call be retried.
fn denied(pool: &Weak<Inner>, error: Error) -> Error {
    let Some(pool) = pool.upgrade().filter(|_| error.kind().is_denial()) else { return error };
    pool.warn(&error);
    error.into_kind(Kind::Unavailable)
}

async fn greet(
    pool: &Weak<Inner>,
    link: &Link,
    target: &Target,
    address: &str,
) -> Result<(Admitted, Incoming, Outgoing)> {
    let upgrade = || pool.upgrade().ok_or_else(|| Ending::closed().error());
    let (names, window, transport) =
        upgrade().map(|pool| (pool.names.clone(), pool.window, pool.transport.clone()))?;
    let dialed =
        grpc::client::dial(address, names, window, link.activity().clone(), &transport.security)
            .await;
    // One member with a bad certificate is no reason to fail a call: another may serve it.
    let (mut outgoing, mut incoming, principal) = dialed.map_err(|error| match target {
        Target::Address(_) => error,
        _ => denied(pool, error.with("address", address)),
    })?;
    let ours = upgrade()?.hello(matches!(target, Target::Bulk(_)));
    handshake::send(&mut outgoing, ours).await?;
    let theirs = handshake::receive(&mut incoming).await?;
    let (caller, sequences) =
        upgrade()?.admit(theirs, Origin { principal, ..Origin::default() }).map_err(unreachable)?;
    match target {
        Target::Node(node) | Target::Bulk(node) if caller.node != Some(*node) => {
            Err(Error::new(Kind::Unavailable, "another node answers at the address")
                .with("expected", node)
                .with("found", caller.node.map_or_else(|| "a client".into(), |id| id.to_string())))
        }
        _ => Ok(((caller, sequences), incoming, outgoing)),
    }
}

pub(super) async fn carry(
    pool: &Weak<Inner>,
    lifeline: Lifeline,
    (caller, sequences): Admitted,
    dialed: Option<Target>,
    incoming: Incoming,
    outgoing: Outgoing,
) {
    let link = &lifeline.0;
    let Some(inner) = pool.upgrade() else { return };
    let between_nodes = caller.node.is_some() && inner.identity.lock().node.is_some();
    let serving = inner.opened(link, &Arc::new(caller), dialed.as_ref());
    let opened_at = inner.seam.clock.monotonic();
    // Two nodes want to know at any time whether the other one is there.
    let _active = between_nodes.then(|| link.activity().begin_between_nodes());
    drop(inner);
    let sequences = Arc::new(sequences);
    let incoming = incoming.inspect_ok(|packet| sequences.received(packet.log_sequence));
    let outgoing = outgoing.with(|parcels: Parcels| {
        let sequences = sequences.clone();
        let numbered = parcels.map(move |mut parcel| {
            parcel.packet.log_sequence = sequences.own();
            parcel
        });
        std::future::ready(Ok::<_, futures::channel::mpsc::SendError>(numbered.boxed()))
    });
    let ending = link::run(link, serving, incoming, outgoing).await;
    if let Some(inner) = pool.upgrade() {
        inner.lost(link, dialed.as_ref(), &ending, opened_at);
    }
}
