//! Runs the incoming requests of one link, within limits on their number and memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::Either;
use prost::Message;
use tokio::task::{AbortHandle, JoinSet};

use super::activity::{Active, Activity, Usage};
use super::send_queue::Lane;
use super::{LONGEST_WAIT, Link};
use crate::rpc::convert;
use crate::rpc::handler::{Caller, Handler, answer};
use crate::rpc::message::{Execute, Request, execute, request};
use crate::rpc::operation::{Description, Priority, Retry, describe};
use crate::types::{Budget, Error, Kind, Owner, Result, Room};

/// Requests of each class that one link may have handled at once.
const REQUESTS: usize = 4096;
/// About what a request takes while it is handled, besides its own bytes.
const OVERHEAD: usize = 4096;

/// What all links of a process may hold in bytes: of requests being handled, and of answers not yet sent.
///
/// What replicas say to each other is counted apart from all else: requests of clients wait for
/// commits, commits wait for replicas, and so the former must never use up the room of the latter. Large answers
/// are apart as well: who asks for much and reads slowly keeps nobody from writing. So are requests that wait for a change
/// or a lock, which must not keep out the writes that they wait for.
#[derive(Clone)]
pub(crate) struct Budgets {
    replicas: Budget,
    others: Budget,
    waiting: Budget,
    answers: Budget,
}

impl Budgets {
    /// That many bytes of each.
    pub(crate) fn new(bytes: usize) -> Budgets {
        Budgets {
            replicas: Budget::new(bytes),
            others: Budget::new(bytes),
            waiting: Budget::new(bytes),
            answers: Budget::new(bytes),
        }
    }

    /// How many bytes of large answers are not sent yet.
    #[cfg(test)]
    pub(crate) fn answers(&self) -> usize {
        self.answers.used()
    }
}

/// What an answer holds until it is sent: its room, and a connection that is watched meanwhile.
#[derive(Debug)]
pub(crate) struct Held {
    _room: Room,
    _active: Active,
}

/// What a request holds while it is handled.
pub(crate) struct Permit {
    _request: Room,
    owner: Owner,
    /// None for a poll, which holds little and ends by itself if its client is gone.
    _active: Option<Active>,
    activity: Activity,
    room: Room,
    answers: Budget,
    /// Whether it may have changed anything.
    changes: bool,
    pub(super) lane: Lane,
}

impl Permit {
    /// What an answer of so many bytes holds until it is sent: some of what its request had, where that is enough. So
    /// there always is room to say that something was written.
    ///
    /// # Errors
    /// As [`Permit::refusal`].
    pub(crate) fn hold(&self, bytes: usize) -> Result<Held> {
        let limit = self.answers.limit();
        let room = match bytes <= self.room.bytes() {
            true => self.room.split(bytes),
            false => self
                .answers
                .take_for(self.owner, bytes.min(limit))
                .map_err(|_| self.refusal(bytes, limit))?,
        };
        Ok(Held { _room: room, _active: self.activity.begin(Usage::Call) })
    }

    /// What is said instead of an answer for which there is no room. `Overloaded`, unless the request may have changed
    /// something: that is done by now, so `Timeout` leaves it open.
    pub(crate) fn refusal(&self, bytes: usize, limit: usize) -> Error {
        let kind = if self.changes { Kind::Timeout } else { Kind::Overloaded };
        Error::new(kind, "the memory quota for unsent responses is exceeded")
            .with("bytes", bytes)
            .with("limit", limit)
    }
}

/// Handles the requests that arrive over one link; all that still run end with it.
pub(crate) struct Serving {
    link: Arc<Link>,
    handler: Option<Arc<dyn Handler>>,
    caller: Arc<Caller>,
    budgets: Budgets,
    /// These three count requests.
    replicas: Budget,
    others: Budget,
    waiting: Budget,
    tasks: JoinSet<()>,
    /// The tasks by their calls; of those that are done some may be left.
    running: BTreeMap<u64, AbortHandle>,
}

impl Serving {
    /// Nothing being handled yet. Without a handler every request is answered `Unsupported`.
    pub(crate) fn new(
        link: Arc<Link>,
        handler: Option<Arc<dyn Handler>>,
        caller: Arc<Caller>,
        budgets: Budgets,
    ) -> Serving {
        Serving {
            link,
            handler,
            caller,
            budgets,
            replicas: Budget::new(REQUESTS),
            others: Budget::new(REQUESTS),
            waiting: Budget::new(REQUESTS),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
        }
    }

    /// Takes one request: it is handled and answered, or refused at once.
    pub(crate) fn take(&mut self, call: u64, request: Request) {
        while self.tasks.try_join_next().is_some() {}
        if let Err(refusal) = self.start(call, request) {
            if let (Kind::Overloaded, Some(handler)) = (refusal.kind(), &self.handler) {
                handler.count_rejection();
            }
            self.link.refuse(call, &refusal, None);
        }
    }

    /// Stops what a request still does: nobody waits for its answer.
    pub(crate) fn give_up(&mut self, call: u64) {
        if let Some(task) = self.running.remove(&call) {
            task.abort();
        }
    }

    fn start(&mut self, call: u64, request: Request) -> Result<()> {
        let bytes = request.encoded_len() + OVERHEAD;
        let timeout = Duration::from_millis(request.timeout_ms.max(1).into()).min(LONGEST_WAIT);
        let body = request.body.ok_or_else(|| {
            Error::new(
                Kind::Unsupported,
                "this version does not support the request; upgrade the node",
            )
        })?;
        let handler = self
            .handler
            .as_ref()
            .ok_or_else(|| Error::new(Kind::Unsupported, "this process does not serve requests"))?;
        let permit = self.permit(&body, bytes)?;
        let answer = match convert::node_id(request.relay_to) {
            None if is_polled_inline(&body) => {
                let mut answer = answer(handler.as_ref(), &self.caller, body, timeout).boxed();
                if let Some(result) = (&mut answer).now_or_never() {
                    self.link.respond(call, result, &permit);
                    return Ok(());
                }
                Either::Right(answer)
            }
            None => Either::Left(answer(handler.as_ref(), &self.caller, body, timeout)),
            Some(to) => Either::Right(handler.relay(&self.caller, to, body, timeout)?),
        };
        let link = Arc::clone(&self.link);
        let task = self.tasks.spawn(async move {
            let result = answer.await;
            link.respond(call, result, &permit);
        });
        if self.running.len() > 2 * self.tasks.len() {
            self.running.retain(|_, task| !task.is_finished());
        }
        self.running.insert(call, task);
        Ok(())
    }

    fn permit(&self, body: &request::Body, bytes: usize) -> Result<Permit> {
        let Description { priority, retry, .. } = describe(body);
        let (requests, budget) = match priority {
            Priority::Leadership | Priority::Replication | Priority::Snapshot => {
                (&self.replicas, &self.budgets.replicas)
            }
            Priority::Waiting | Priority::Poll => (&self.waiting, &self.budgets.waiting),
            Priority::Ping | Priority::Control | Priority::Client => {
                (&self.others, &self.budgets.others)
            }
        };
        // Only a link between nodes carries the requests of several owners.
        let (origin, is_node) = (&self.caller.origin, self.caller.node.is_some());
        let forwarded = origin.forwarded_for(body);
        let owner = forwarded.unwrap_or(if is_node { Owner::NONE } else { origin.owner });
        let request = requests.take_for(forwarded.unwrap_or_default(), 1).map_err(|_| {
            Error::new(
                Kind::Overloaded,
                "too many requests in flight from one connection; retry later",
            )
            .with("limit", REQUESTS)
        })?;
        // One that is larger than all there is goes alone.
        let room = budget.take_for(owner, bytes.min(budget.limit())).map_err(|_| {
            Error::new(Kind::Overloaded, "too many bytes of requests in flight; retry later")
                .with("bytes", bytes)
                .with("limit", budget.limit())
        })?;
        let answers = self.budgets.answers.clone();
        let activity = self.link.activity().clone();
        let _active = (priority != Priority::Poll).then(|| activity.begin(Usage::Call));
        Ok(Permit {
            _request: request,
            owner,
            _active,
            activity,
            room,
            answers,
            changes: retry == Retry::Ambiguous,
            lane: Lane::of(priority),
        })
    }

    /// Stops what still runs, and waits until it has stopped.
    pub(crate) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Whether a request may be answered from memory in less time than a task of its own would take.
fn is_polled_inline(body: &request::Body) -> bool {
    matches!(
        body,
        request::Body::Confirm(_)
            | request::Body::Execute(Execute { operation: Some(execute::Operation::Get(_)), .. })
    )
}
