//! Answers the handshake of an incoming link, and runs the link until it ends.

use std::sync::Weak;
use std::time::Duration;

use kvcore_types::{Error, Kind, Result};

use super::Inner;
use super::connect::run_link;
use super::incarnations::Rejection;
use crate::convert;
use crate::grpc::{self, Incoming, Outgoing};
use crate::handler::Origin;
use crate::link::{CloseOnDrop, Link, handshake};
use crate::message::frame;

/// How long a refused caller has to send its handshake and read the refusal.
const LINGER: Duration = Duration::from_secs(1);

impl Inner {
    /// Accepts a link. The dialer sends its handshake first.
    pub(super) fn accept(
        &self,
        mut outgoing: Outgoing,
        mut incoming: Incoming,
        guard: grpc::LinkGuard,
        origin: Result<Origin>,
    ) -> Result<()> {
        let pool = Weak::clone(&self.this);
        let close_on_drop = CloseOnDrop(Link::new(self.queue_bytes, guard.activity()));
        self.spawn(async move {
            let origin = match origin {
                Ok(origin) => origin,
                // Nothing from a refused caller is decoded.
                Err(error) => {
                    let refusal = frame::Body::Failure(convert::failure(&error));
                    drop(handshake::send(&mut outgoing, refusal).await);
                    return tokio::time::sleep(LINGER).await;
                }
            };
            // The connection's handshake timeout limits this wait.
            let Ok(hello) = handshake::receive(&mut incoming).await else { return };
            let Some(inner) = pool.upgrade() else { return };
            let probe = hello.probe;
            let from_node = hello.node != 0;
            let allowed = match from_node || probe || hello.bulk {
                true => inner.check_node(origin),
                false => guard.check_client().map(|()| origin),
            };
            if let Ok(Origin { connection: Some(connection), user, .. }) = &allowed
                && !(from_node || probe || hello.bulk)
            {
                connection.identify(user.as_ref(), &hello.process, true);
            }
            let admitted =
                allowed.and_then(|origin| inner.admit(hello, origin, false)).inspect_err(|error| {
                    // The handler logs denials.
                    if !error.kind().is_denial()
                        && (!from_node || Rejection::of(error) != Some(Rejection::Opening))
                    {
                        inner.warn(error);
                    }
                });
            let answer = match &admitted {
                Ok(_) if probe => frame::Body::Hello(inner.answer_probe()),
                Ok((caller, ..)) => frame::Body::Hello(inner.hello(caller.bulk)),
                Err(error) => frame::Body::Failure(convert::failure(error)),
            };
            drop(inner);
            let sent = handshake::send(&mut outgoing, answer).await;
            if probe {
                // Stays open until the prober has read the answer.
                drop(handshake::receive(&mut incoming).await);
            } else if let (Ok(caller), Ok(())) = (admitted, sent) {
                guard.mark_established();
                run_link(&pool, close_on_drop, caller, None, incoming, outgoing).await;
            }
        })
    }

    /// Refuses a handshake that only a node may send, unless a node sent it.
    fn check_node(&self, origin: Origin) -> Result<Origin> {
        if origin.principal.may_be_node() {
            return Ok(origin);
        }
        let refusal =
            Error::new(Kind::PermissionDenied, "connecting as a node needs a node certificate");
        let Some(handler) = self.handler.lock().clone() else { return Err(refusal) };
        handler.authenticate(Err(refusal), origin.ip)
    }
}
