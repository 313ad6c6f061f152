//! The part of a member that does not lead: it reads the archive at its start, and whenever the writer may be gone.
//!
//! If all members with data are lost, the others would keep new instances from recovering. They pass the same checks as a
//! node that recovers, and close the epoch. Each then finds its cluster superseded, and starts again as a new node.
//! After a final record they need only find that the members with data are gone.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use kvcore_archive::{HEARTBEAT, Head};
use kvcore_types::{Error, Kind, NodeId, Result};
use tokio::time::Instant;

use super::silence::{POLL_INTERVAL, Silence};
use super::{End, Member};
use crate::context::{Core, LoneStop, Phase};
use crate::lifecycle::contact::Contact;
use crate::lifecycle::discovery::Discovery;
use crate::lifecycle::other_services;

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

    /// Returns an end if the cluster was superseded.
    pub(super) async fn step(&mut self, member: &Member<'_>) -> Result<Option<End>> {
        let cluster = &member.core.cluster;
        let holds_data = member.holds_data();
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
            || member.is_stopping()
            || member.state.may_be_final()
            || member.state.failure().is_some();
        let awaits_record = cluster.process.drain_state().phase == Phase::Saving;
        let due = self.checked.is_none_or(|(at, earlier)| {
            awaits_record
                || holds_data && leader != earlier
                || unsettled && at.elapsed() >= POLL_INTERVAL
        });
        if !due {
            return Ok(None);
        }
        let began = Instant::now();
        let head = match self.silence.interrupt_on_error(member.head().await).await? {
            ControlFlow::Break(end) => return Ok(Some(end)),
            ControlFlow::Continue(head) => head,
        };
        self.checked = Some((began, leader));
        member.report(None).await;
        if !member.wants_lone_stop(LoneStop::MayBeFinal)
            && leader.is_some()
            && !head.as_ref().is_some_and(|head| head.is_final())
        {
            member.set_may_be_final(false).await?;
        }
        match head.filter(|_| stranded && !holds_data && member.core.options.ephemeral) {
            Some(head) if head.is_final() => Ok(self.end_if_stopped(member).await),
            Some(head) => self.close_if_lost(member, &head).await.map(|()| None),
            None => Ok(None),
        }
    }

    /// After a final record, the node gives up its cluster unless a member with data still answers. The epoch stays open, so that
    /// those members may yet resume.
    async fn end_if_stopped(&mut self, member: &Member<'_>) -> Option<End> {
        let contacts = self.probe(member).await?;
        let is_free = |contact: &Contact| contact.is_dead() || has_no_data(contact);
        let cause = Error::new(Kind::WrongCluster, "the node's cluster has stopped");
        contacts.iter().all(is_free).then_some(End::Complete(cause))
    }

    async fn close_if_lost(&mut self, member: &Member<'_>, head: &Head) -> Result<()> {
        if self.silence.observe(&member.archive, head).await? > Duration::ZERO {
            return Ok(());
        }
        let Some(contacts) = self.probe(member).await else { return Ok(()) };
        if could_bootstrap(member, &contacts) && member.archive.close(head, member.now_ms()).await?
        {
            tracing::warn!(
                "no instance has the cluster's data; it will be recovered from the archive"
            );
            self.checked = None;
        }
        Ok(())
    }

    /// Probes the service's instances, unless that has just been done or another service is in the way.
    async fn probe(&mut self, member: &Member<'_>) -> Option<Vec<Contact>> {
        if self.probed.is_some_and(|at| at.elapsed() < PROBE_INTERVAL) {
            return None;
        }
        self.probed = Some(Instant::now());
        let Core { cluster, options, .. } = member.core;
        let mut contacts = Discovery::of_join(&cluster.pool, options).probe().await;
        let obstacle = other_services::exclude(&mut contacts, cluster.node, &cluster.pool, options);
        obstacle.is_none().then_some(contacts)
    }
}

fn has_no_data(contact: &Contact) -> bool {
    contact.probe.as_ref().is_ok_and(|found| found.cluster.is_none() || found.is_empty)
}

/// Whether the instances would pass the rule for a bootstrap, if the members without data counted as new nodes.
fn could_bootstrap(member: &Member<'_>, contacts: &[Contact]) -> bool {
    let Core { cluster, options, .. } = member.core;
    let answers = contacts.iter().filter_map(|contact| contact.probe.as_ref().ok());
    let nodes = BTreeSet::from_iter(answers.map(|found| found.node));
    contacts.iter().all(has_no_data)
        && nodes.contains(&cluster.node)
        && options
            .bootstrap_expect
            .map_or(options.bootstrap, |expected| nodes.len() >= expected.into())
}
