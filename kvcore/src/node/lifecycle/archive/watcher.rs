//! The part of a member that does not lead: it reads the archive at its start, and whenever the writer may be gone.
//!
//! If all members with data are lost, the others would keep new instances from recovering. They pass the same checks as a
//! node that recovers, and close the epoch. Each then finds its cluster superseded, and starts again as a new node.

use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use super::Member;
use super::silence::{POLL_INTERVAL, Silence};
use crate::archive::{HEARTBEAT, Head, Standing};
use crate::node::lifecycle::discovery::Discovery;
use crate::node::lifecycle::other_services;
use crate::types::{Error, NodeId, Result};

/// How often a member without data probes all instances.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Watcher {
    stepped: Instant,
    /// The last successful read, and the leader at that time.
    checked: Option<(Instant, Option<NodeId>)>,
    leaderless_since: Option<Instant>,
    probed: Option<Instant>,
    silence: Silence,
}

impl Watcher {
    pub(super) fn new(member: &Member<'_>) -> Watcher {
        let silence = Silence::new(member.core.disk.storage.directory());
        Watcher {
            stepped: Instant::now(),
            checked: None,
            leaderless_since: None,
            probed: None,
            silence,
        }
    }

    /// Returns the reason if the cluster was superseded.
    pub(super) async fn step(&mut self, member: &Member<'_>) -> Result<Option<Error>> {
        let (cluster, holds_data) = (&member.core.cluster, member.holds_data());
        cluster.pool.set_empty(!holds_data);
        let group = cluster.metadata.group();
        let leader = group.leader().filter(|_| group.has_working_leader()).map(|(_, node)| node);
        self.leaderless_since =
            leader.is_none().then(|| self.leaderless_since.unwrap_or_else(Instant::now));
        let stranded = self.leaderless_since.is_some_and(|since| since.elapsed() >= POLL_INTERVAL);
        // The process was paused, or has been the writer.
        if std::mem::replace(&mut self.stepped, Instant::now()).elapsed() > HEARTBEAT {
            self.checked = None;
        }
        let unsettled = stranded
            || member.state.get().may_be_final
            || !member.state.status().failure.is_empty();
        let due = self.checked.is_none_or(|(at, earlier)| {
            holds_data && leader != earlier || unsettled && at.elapsed() >= POLL_INTERVAL
        });
        if !due {
            return Ok(None);
        }
        let began = Instant::now();
        let head = match member.standing().await.inspect_err(|_| self.silence.interrupt())? {
            Standing::Superseded(cause) => return Ok(Some(cause)),
            Standing::Own(head) => Some(head),
            Standing::Empty => None,
        };
        self.checked = Some((began, leader));
        member.report(None).await;
        if !member.state.get().wants_final
            && leader.is_some()
            && !head.as_ref().is_some_and(|it| it.is_final())
        {
            member.set_may_be_final(false).await?;
        }
        if let Some(head) =
            head.filter(|_| stranded && !holds_data && member.core.options.ephemeral)
        {
            self.close_if_lost(member, &head).await?;
        }
        Ok(None)
    }

    async fn close_if_lost(&mut self, member: &Member<'_>, head: &Head) -> Result<()> {
        let silent =
            head.is_final() || self.silence.observe(&member.archive, head).await? == Duration::ZERO;
        if !silent || self.probed.is_some_and(|at| at.elapsed() < PROBE_INTERVAL) {
            return Ok(());
        }
        self.probed = Some(Instant::now());
        if nobody_holds_data(member).await && member.archive.close(head, member.now_ms()).await? {
            tracing::warn!(
                "no instance has the cluster's data; it will be recovered from the archive"
            );
            self.checked = None;
        }
        Ok(())
    }
}

/// Whether the instances would pass the rule for a bootstrap, if the members without data counted as new nodes.
async fn nobody_holds_data(member: &Member<'_>) -> bool {
    let (cluster, options) = (&member.core.cluster, &member.core.options);
    let mut contacts = Discovery::of_join(&cluster.pool, options).probe().await;
    let obstacle = other_services::exclude(&mut contacts, cluster.node, &cluster.pool, options);
    let Ok(found) = contacts.into_iter().map(|it| it.probe).collect::<Result<Vec<_>>>() else {
        return false;
    };
    let nodes = Vec::from_iter(found.iter().map(|it| it.node).sorted().dedup());
    obstacle.is_none()
        && nodes.contains(&cluster.node)
        && options
            .bootstrap_expect
            .map_or(options.bootstrap, |expected| nodes.len() >= expected.into())
        && found.iter().all(|it| it.cluster.is_none() || it.is_empty)
}
