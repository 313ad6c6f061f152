//! Runs the incoming requests of one link, within limits on their number and memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::Either;
use kvcore_types::{Budget, Error, Kind, MemoryPermit, Owner, Result};
use prost::Message;
use tokio::task::{AbortHandle, JoinSet};

use super::activity::{Activity, ActivityGuard, Usage};
use super::send_queue::{PriorityClass, ReplyGuard};
use super::{Link, MAX_TIMEOUT};
use crate::convert;
use crate::handler::{Caller, Handler, run_handler};
use crate::message::{Execute, Request, execute, request};
use crate::operation::{Description, Priority, Retry, describe};

/// Concurrent requests per class and link.
const MAX_REQUESTS: usize = 4096;
/// Approximate bytes per request in flight, excluding its encoded size.
const OVERHEAD: usize = 4096;

/// Process-wide memory quotas for requests in flight and unsent replies.
///
/// Raft requests have a separate quota, because client requests wait for them and must not starve them. So do large
/// replies, so that a slow reader cannot block writes; and requests that wait for a change or a lock, so that they
/// cannot block the writes that they wait for.
#[derive(Clone)]
pub(crate) struct Budgets {
    replicas: Budget,
    others: Budget,
    waiting: Budget,
    replies: Budget,
}

impl Budgets {
    /// Each quota gets `bytes`.
    pub(crate) fn new(bytes: usize) -> Budgets {
        Budgets {
            replicas: Budget::new(bytes),
            others: Budget::new(bytes),
            waiting: Budget::new(bytes),
            replies: Budget::new(bytes),
        }
    }

    /// Bytes of unsent large replies.
    #[cfg(test)]
    pub(crate) fn replies(&self) -> usize {
        self.replies.used()
    }
}

/// The resources of a request in flight.
pub(crate) struct Permit {
    _request: MemoryPermit,
    owner: Owner,
    /// None for a poll, which holds little and ends by itself if its client is gone.
    _active: Option<ActivityGuard>,
    activity: Activity,
    memory: MemoryPermit,
    replies: Budget,
    /// Whether the request may have side effects.
    has_side_effects: bool,
    pub(super) class: PriorityClass,
}

impl Permit {
    /// Reserves memory for a reply, from the request's reservation if that is large enough. A write can therefore
    /// always be acknowledged.
    ///
    /// # Errors
    /// As [`Permit::quota_error`].
    pub(crate) fn reserve_reply(&self, bytes: usize) -> Result<ReplyGuard> {
        let limit = self.replies.limit();
        let memory = match bytes <= self.memory.bytes() {
            true => self.memory.split(bytes),
            false => self
                .replies
                .take_for(self.owner, bytes.min(limit))
                .map_err(|_| self.quota_error(bytes, limit))?,
        };
        Ok(ReplyGuard { _memory: memory, _active: self.activity.begin(Usage::Call) })
    }

    /// The error for a reply that exceeds the quota: `Overloaded`, or `Timeout` (outcome unknown) if the request may
    /// have had side effects.
    pub(crate) fn quota_error(&self, bytes: usize, limit: usize) -> Error {
        let kind = if self.has_side_effects { Kind::Timeout } else { Kind::Overloaded };
        Error::new(kind, "the memory quota for unsent responses is exceeded")
            .with("bytes", bytes)
            .with("limit", limit)
    }
}

/// Handles the requests of one link. Dropping it aborts those still running.
pub(crate) struct Dispatcher {
    link: Arc<Link>,
    handler: Option<Arc<dyn Handler>>,
    caller: Arc<Caller>,
    budgets: Budgets,
    /// Per-link limits on the number of requests, in the same classes as `budgets`.
    replicas: Budget,
    others: Budget,
    waiting: Budget,
    tasks: JoinSet<()>,
    /// Tasks by call id. May include finished ones.
    running: BTreeMap<u64, AbortHandle>,
}

impl Dispatcher {
    /// Without a handler, every request fails with `Unsupported`.
    pub(crate) fn new(
        link: Arc<Link>,
        handler: Option<Arc<dyn Handler>>,
        caller: Arc<Caller>,
        budgets: Budgets,
    ) -> Dispatcher {
        Dispatcher {
            link,
            handler,
            caller,
            budgets,
            replicas: Budget::new(MAX_REQUESTS),
            others: Budget::new(MAX_REQUESTS),
            waiting: Budget::new(MAX_REQUESTS),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
        }
    }

    /// Starts handling a request, or rejects it immediately.
    pub(crate) fn dispatch(&mut self, call: u64, request: Request) {
        while self.tasks.try_join_next().is_some() {}
        if let Err(refusal) = self.start(call, request) {
            if let (Kind::Overloaded, Some(handler)) = (refusal.kind(), &self.handler) {
                handler.count_rejection();
            }
            self.link.refuse(call, &refusal, None);
        }
    }

    /// Aborts a request that its caller has cancelled.
    pub(crate) fn cancel(&mut self, call: u64) {
        if let Some(task) = self.running.remove(&call) {
            task.abort();
        }
    }

    fn start(&mut self, call: u64, request: Request) -> Result<()> {
        let bytes = request.encoded_len() + OVERHEAD;
        let timeout = Duration::from_millis(request.timeout_ms.max(1).into()).min(MAX_TIMEOUT);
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
                let mut answer = run_handler(handler.as_ref(), &self.caller, body, timeout).boxed();
                if let Some(result) = (&mut answer).now_or_never() {
                    self.link.respond(call, result, &permit);
                    return Ok(());
                }
                Either::Right(answer)
            }
            None => Either::Left(run_handler(handler.as_ref(), &self.caller, body, timeout)),
            Some(to) => Either::Right(handler.relay(&self.caller, to, body, timeout)?),
        };
        let link = Arc::clone(&self.link);
        let task = self.tasks.spawn(async move {
            let result = answer.await;
            link.respond(call, result, &permit);
        });
        // Finished tasks are removed only once they are the majority, so the cost per request stays constant.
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
        let origin = &self.caller.origin;
        let is_node = self.caller.node.is_some();
        let forwarded = origin.forwarded_for(body);
        let owner = forwarded.unwrap_or(if is_node { Owner::NONE } else { origin.owner });
        let request = requests.take_for(forwarded.unwrap_or_default(), 1).map_err(|_| {
            Error::new(
                Kind::Overloaded,
                "too many requests in flight from one connection; retry later",
            )
            .with("limit", MAX_REQUESTS)
        })?;
        // A request larger than the whole quota is admitted alone.
        let memory = budget.take_for(owner, bytes.min(budget.limit())).map_err(|_| {
            Error::new(Kind::Overloaded, "too many bytes of requests in flight; retry later")
                .with("bytes", bytes)
                .with("limit", budget.limit())
        })?;
        let replies = self.budgets.replies.clone();
        let activity = self.link.activity().clone();
        let _active = (priority != Priority::Poll).then(|| activity.begin(Usage::Call));
        Ok(Permit {
            _request: request,
            owner,
            _active,
            activity,
            memory,
            replies,
            has_side_effects: retry == Retry::Ambiguous,
            class: PriorityClass::of(priority),
        })
    }

    /// Aborts all running requests and waits for them.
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
