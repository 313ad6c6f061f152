//! Drives a key group declaration through its stages. Any metadata leader can resume it.

use std::time::Duration;

use kvcore_rpc::message::declare;
use kvcore_state::metadata::Change;
use kvcore_types::key_groups::{Counters, Declaration, Stage};
use kvcore_types::{Layout, Outcome, Result};
use tokio::time::Instant;

use super::leaf;
use crate::context::KvService;

/// The timeout of each request, and how long fencing is retried before the declaration is cancelled.
const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) async fn run(service: &KvService) {
    let mut states = service.cluster.metadata.watch();
    while states
        .wait_for(|state| state.key_groups.declaration.is_some() && state.scale.splits.is_empty())
        .await
        .is_ok()
    {
        let state = service.cluster.state();
        if let Some(declaration) = &state.key_groups.declaration
            && state.scale.splits.is_empty()
            && service.cluster.metadata.group().leads()
        {
            match advance(service, &state.table.layout, declaration).await {
                Ok(()) => continue,
                Err(error) => tracing::debug!(%error, "a step in declaring a key group failed"),
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn advance(service: &KvService, layout: &Layout, declaration: &Declaration) -> Result<()> {
    let step = declare::Step::Stage(leaf::encode(declaration)?);
    let timeout = service.cluster.timers.for_network(TIMEOUT);
    let next = match declaration.stage {
        Stage::Fence => {
            Some(fence(service, layout, step, timeout).await.map_or(Stage::Cancel, Stage::Activate))
        }
        Stage::Cancel | Stage::Activate(_) => {
            leaf::broadcast(service, layout, step, timeout).await.map(|_| None)?
        }
    };
    let change = Change::AdvanceDeclaration { id: declaration.id, next };
    service.cluster.propose(&change, timeout).await.map(drop)
}

/// The highest counters of all leaves, unless one could not be fenced.
async fn fence(
    service: &KvService,
    layout: &Layout,
    step: declare::Step,
    timeout: Duration,
) -> Option<Counters> {
    let give_up_at = Instant::now() + timeout;
    let outcomes = loop {
        match leaf::broadcast(service, layout, step.clone(), timeout).await {
            Err(error) if error.kind().retryable() && Instant::now() < give_up_at => {
                tokio::time::sleep(PAUSE).await
            }
            outcomes => break outcomes.ok()?,
        }
    };
    outcomes.into_iter().try_fold(Counters::default(), |highest, outcome| match outcome {
        Outcome::Fenced(counters) => Some(highest.max(counters)),
        _ => None,
    })
}
