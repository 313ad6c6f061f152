//! The steps of a declaration at the leaves: both the sending and the serving side.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, coordinate::Step, declare, executed};
use kvcore_state::partition::{Replica, Span};
use kvcore_types::coordination::Coordination;
use kvcore_types::key_groups::Colocation;
use kvcore_types::transaction::prefix_end;
use kvcore_types::{Consistency, Error, Layout, Outcome, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::context::KvService;
use crate::service::kv;

/// Concurrent requests to leaves.
const MAX_CONCURRENCY: usize = 64;

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes> {
    postcard::to_stdvec(value).map(Bytes::from).map_err(malformed)
}

fn malformed(error: postcard::Error) -> Error {
    Error::invalid_argument("the key group request is malformed").because(error)
}

pub(super) async fn send_step<T: DeserializeOwned>(
    service: &KvService,
    step: Step,
    timeout: Duration,
) -> Result<T> {
    match kv::send(service, convert::coordinate(step), timeout).await?.result {
        Some(executed::Result::Participated(answer)) => {
            postcard::from_bytes(&answer).map_err(malformed)
        }
        _ => Err(Error::internal("unexpected reply type for the request")),
    }
}

/// Runs a step at every leaf, even after a failure, so that an unavailable leaf does not leave others fenced.
pub(super) async fn broadcast(
    service: &KvService,
    layout: &Layout,
    step: declare::Step,
    timeout: Duration,
) -> Result<Vec<Outcome>> {
    let requests = layout
        .leaves()
        .map(|leaf| message::Declare { partition: leaf.0.into(), step: Some(step.clone()) });
    let sent = stream::iter(Vec::from_iter(requests))
        .map(|request| send_step(service, Step::Declare(request), timeout));
    sent.buffer_unordered(MAX_CONCURRENCY).collect::<Vec<_>>().await.into_iter().collect()
}

/// Serves a step, as the leader.
pub(in crate::service) async fn serve(
    service: &KvService,
    replica: &Arc<Replica>,
    request: &message::Declare,
) -> Result<executed::Result> {
    let outcome = match convert::required(request.step.as_ref(), "step")? {
        declare::Step::Probe(rule) => probe(service, replica, rule.into()).await?,
        declare::Step::Stage(stage) => {
            let declaration = postcard::from_bytes(stage).map_err(malformed)?;
            match replica.submit(Coordination::Declare(declaration)).await? {
                Outcome::Contended => return Err(Error::locked()),
                outcome => outcome,
            }
        }
    };
    encode(&outcome).map(executed::Result::Participated)
}

async fn probe(service: &KvService, replica: &Arc<Replica>, rule: Colocation) -> Result<Outcome> {
    let start = rule.prefix.clone();
    let end = prefix_end(&rule.prefix);
    let span = Span { start, end, reverse: false, largest: 0, pairs: 1, bytes: 0 };
    let (view, _) = replica.read_view_for_page(&span, Consistency::Linearizable.into()).await?;
    if !service.host.reads.scans.read(move || view.page(&span)).await?.0.is_empty() {
        return Err(rule.invalid(match rule == Colocation::QUEUES {
            true => "queues need this prefix, and it has keys already; move or delete them (docs/reference/keys.md#moving-existing-data-into-groups)",
            false => "the prefix has keys already; declare a new prefix and copy them there (docs/reference/keys.md#moving-existing-data-into-groups)",
        }));
    }
    Ok(Outcome::Found(true))
}
