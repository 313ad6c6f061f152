//! Copies the cluster to its archive, on the metadata leader.
//!
//! It keeps no state of its own: each leader continues from the archive's last record. If two believe that they lead, only
//! one can create the next record.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::Duration;

use futures::FutureExt;
use kvcore_archive::Epoch;
use kvcore_rpc::convert;
use kvcore_types::{Kind, Result};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::rounds::Rounds;
use super::{End, Member, RETRY, uploads, warn_of_damage};

/// The longest time between two checks of the archive's objects and deletions of old ones.
const MAINTENANCE: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Writer {
    maintenance: Maintenance,
    /// Whether an object of the latest state was missing when the last run ended.
    is_damaged: bool,
    /// See [`Rounds::resumed`].
    resumed: u64,
}

#[derive(Default)]
struct Maintenance {
    last: Option<Instant>,
}

/// Notes for the next run whether it must write a base, also if this one is cancelled.
struct DamageNote<'a> {
    epoch: &'a Epoch,
    is_damaged: &'a mut bool,
}

impl Drop for DamageNote<'_> {
    fn drop(&mut self) {
        *self.is_damaged = self.epoch.is_damaged();
    }
}

impl Writer {
    /// Writes until the archive fails or another node has written to it. Returns an end if the cluster was superseded.
    pub(super) async fn run(&mut self, member: &Member<'_>) -> Result<Option<End>> {
        let head = match member.head().await? {
            ControlFlow::Break(end) => return Ok(Some(end)),
            ControlFlow::Continue(Some(head)) => {
                member.archive.check_conditional_writes().await?;
                Some(head)
            }
            ControlFlow::Continue(None) => member.claim_first().await?,
        };
        let Some(head) = head else { return Ok(None) };
        let joined = member.joins();
        let epoch = Epoch::new(member.archive.clone(), head, joined);
        let Writer { maintenance, is_damaged, resumed } = self;
        if !*is_damaged && let Some(damage) = epoch.resume().await? {
            warn_of_damage(damage).await;
        }
        let _note = DamageNote { epoch: &epoch, is_damaged };
        let mut watch = member.core.cluster.metadata.watch();
        let (jobs, due) = mpsc::channel(1);
        let mut rounds = Rounds { member, epoch: &epoch, jobs, resumed };
        let error = tokio::select! {
            error = epoch.keep_alive().boxed() => error,
            error = rounds.run().boxed() => error,
            never = uploads::compact(member, &epoch, due).boxed() => match never {},
            never = maintenance.run(member, &epoch).boxed() => match never {},
            // The heartbeats say so from the next start on.
            Ok(()) = watch.wait_for(|state| !joined && state.members.len() > 1).map(|result| result.map(drop)) => return Ok(None),
        };
        if error.kind() != Kind::Conflict {
            return Err(error);
        }
        Ok(member.head().await?.break_value())
    }
}

impl Maintenance {
    /// Checks the objects of the latest state and deletes old ones, at intervals.
    async fn run(&mut self, member: &Member<'_>, epoch: &Epoch) -> Infallible {
        let retention = member.core.options.archive.retention;
        let usual_period = (retention / 4).clamp(RETRY, MAINTENANCE);
        let mut period = usual_period;
        loop {
            let wait = self.last.map_or(RETRY, |at| period.saturating_sub(at.elapsed()));
            tokio::time::sleep(wait.max(RETRY)).await;
            self.last = Some(Instant::now());
            let maintained = async {
                if let Some(damage) = epoch.audit().await? {
                    warn_of_damage(damage).await;
                }
                member
                    .archive
                    .prune(member.now_ms().saturating_sub(convert::millis(retention)))
                    .await
            };
            match maintained.await {
                Err(error) if error.kind() == Kind::Unavailable => {
                    tracing::debug!(%error, "cannot maintain the archive")
                }
                Err(error) => {
                    let cause = format!("the archive's old objects are not deleted: {error}");
                    member.state.set_retention_failure(Some(&cause));
                    // So that `health` soon passes once the cause is removed.
                    period = period.min(super::REMINDER);
                    super::warn_of_risk(cause).await;
                }
                Ok(()) => {
                    member.state.set_retention_failure(None);
                    period = usual_period;
                }
            }
        }
    }
}
