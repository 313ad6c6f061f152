//! Keeps retries exactly-once across a declaration, which routes a key to a leaf that lacks the first result.
//!
//! A batch needs none of this: it names its partition, and runs there even if its keys are elsewhere.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, coordinate::Step, executed};
use kvcore_rpc::operation::{Route, describe_execute};
use kvcore_state::partition::Replica;
use kvcore_types::queue::JobId;
use kvcore_types::{Outcome, PartitionId, Result, SessionId, Token};

use super::leaf;
use crate::context::KvService;

/// The command's stored result, if any, from the leaf that owned its key before the key had a rule.
pub(in crate::service) async fn earlier_result(
    service: &KvService,
    leaf: PartitionId,
    execute: &message::Execute,
    timeout: Duration,
) -> Result<Option<message::Executed>> {
    let message::Execute { session, sequence, not_after_ms, .. } = *execute;
    let state = service.cluster.state();
    let key =
        routing_key(execute).filter(|key| state.key_groups.may_predate_rule(key, not_after_ms));
    // Jobs are written only once their rule is active.
    let key = key.filter(|key| JobId::queue_of(key).is_none());
    let former = key.map(|key| state.table.layout.leaf_at(Token::of(key)));
    let Some(former) = former.filter(|former| *former != leaf) else { return Ok(None) };
    let recall = message::Recall { partition: former.0.into(), session, sequence, not_after_ms };
    let answer: Option<Outcome> = leaf::send_step(service, Step::Recall(recall), timeout).await?;
    answer.map(|outcome| convert::executed(outcome, state.epoch())).transpose()
}

/// The key by which a command with a session is routed.
fn routing_key(execute: &message::Execute) -> Option<&[u8]> {
    match describe_execute(execute).route {
        Route::Key(key) | Route::KeyValue(key, _) => Some(key),
        Route::Home(commit) => {
            let added = commit.writes.iter().find(|write| write.add.is_some());
            Some(&added.or(commit.writes.first())?.key)
        }
        Route::Coordination(
            Step::Acquire(message::Acquire { key, .. })
            | Step::SetTtl(message::SetTtlRequest { key, .. })
            | Step::Increment(message::IncrementKeepingTtl { key, .. })
            | Step::IncrementWithin(message::IncrementWithin { key, .. }),
        ) => Some(key),
        _ => None,
    }
}

/// Looks up a command's stored result, as the leader.
pub(in crate::service) async fn serve(
    replica: &Replica,
    recall: &message::Recall,
) -> Result<executed::Result> {
    let answer = replica
        .earlier_answer((SessionId(recall.session), recall.sequence), recall.not_after_ms)
        .await?;
    leaf::encode(&answer).map(executed::Result::Participated)
}
