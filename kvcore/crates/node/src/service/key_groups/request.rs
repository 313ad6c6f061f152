//! Serves the request to declare or list rules.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, colocate::Subject, declare};
use kvcore_state::metadata::{Change, State};
use kvcore_types::key_groups::{Colocation, QUEUES};
use kvcore_types::{Error, Kind, Result};
use tokio::time::Instant;

use super::leaf;
use crate::admin::access::sync;
use crate::context::KvService;

pub(in crate::service) async fn serve(
    service: &KvService,
    request: message::Colocate,
    timeout: Duration,
) -> Result<message::Colocated> {
    match request.subject {
        Some(Subject::Rule(rule)) => {
            let rule = Colocation::from(&rule);
            rule.validate()?;
            declare(service, rule, timeout).await?;
        }
        Some(Subject::Queue(queue)) if queue.starts_with(QUEUES) => {
            declare(service, Colocation::QUEUES, timeout).await?
        }
        Some(Subject::Queue(_)) => {
            return Err(Error::invalid_argument("the prefix is not that of a queue"));
        }
        None => sync(&service.cluster).await?,
    }
    Ok(message::Colocated {
        rules: convert::rules_to_wire(&service.cluster.state().key_groups.rules),
    })
}

async fn declare(service: &KvService, rule: Colocation, timeout: Duration) -> Result<()> {
    let cluster = &service.cluster;
    let deadline = Instant::now() + timeout.mul_f32(0.9);
    let is_active = |state: &State| state.key_groups.rules.contains(&rule);
    let state = cluster.state();
    if is_active(&state) {
        return Ok(());
    }
    state.key_groups.rules.check_new(&rule)?;
    // Probe first: a failed declaration would block the prefix briefly, and could not report its cause.
    let probe = declare::Step::Probe((&rule).into());
    if let Err(error) = leaf::broadcast(service, state.layout()?, probe, timeout).await {
        // Another caller may have declared it meanwhile, and written keys.
        sync(cluster).await?;
        return if is_active(&cluster.state()) { Ok(()) } else { Err(error) };
    }
    cluster.propose(&Change::BeginDeclaration { rule: rule.clone() }, timeout).await?;
    sync(cluster).await?;
    let mut states = cluster.metadata.watch();
    let ended = states.wait_for(|state| {
        state.key_groups.declaration.as_ref().is_none_or(|declared| declared.rule != rule)
    });
    let ended = tokio::time::timeout_at(deadline, ended).await.is_ok();
    match (is_active(&cluster.state()), ended) {
        (true, _) => Ok(()),
        (false, true) => Err(Error::new(
            Kind::Unavailable,
            "the key group was not declared, because its prefix was in use or a partition was unavailable; retry",
        )),
        (false, false) => Err(Error::new(
            Kind::Timeout,
            "the key group is still being declared, which needs every partition and waits for splits in progress; retry",
        )),
    }
}
