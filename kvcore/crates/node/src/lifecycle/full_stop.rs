//! Upgrades a cluster that is below [`level::OLDEST`], after all its nodes have stopped.
//!
//! 1. A member whose directory is below that level refuses to start while a peer runs an earlier release, and waits while
//!    so many do not answer that they may still be serving.
//! 2. Before Raft starts, it writes a format that those releases refuse. From then on it links to none of their nodes.
//! 3. A quorum of such members raises the level. Earlier releases would apply that entry without knowing the level, so it must
//!    reach no directory that they can open.
//!
//! The level is raised by an entry and never on load, because the end of the log must be applied at the level that it had.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use itertools::Itertools;
use kvcore_rpc::{Peer, Probed, message};
use kvcore_runtime::blocking;
use kvcore_state::metadata::{Member, State};
use kvcore_types::release::{Release, UPGRADE_PATH};
use kvcore_types::{ClusterId, Error, Kind, Result, level};
use tokio::time::{Instant, timeout};

use super::discovery::Discovery;
use super::joiner::Joiner;
use super::settings;
use crate::admin::upgrade::UpgradeStatus;
use crate::context::ClusterView;
use crate::offline::cluster::recorded_state;

/// Shorter than the timeout of a dial, so that silence can be told from a refused connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

impl Joiner<'_> {
    /// For a member with an old directory: checks that the other members have stopped or were upgraded, and that the node
    /// will not be refused for its settings once there is no way back. Changes no file.
    ///
    /// # Errors
    /// `Unsupported` with the upgrade path; `InvalidArgument` for the settings; a peer's denial; `Unavailable` at the deadline.
    pub(super) async fn check_full_stop(
        &self,
        cluster: ClusterId,
        dir: &Path,
        deadline: Instant,
    ) -> Result<()> {
        let dir = dir.to_owned();
        let state = blocking(move || recorded_state(&dir)).await?;
        settings::check_plain_open(&state, self.node, self.config)?;
        if state.is_bootstrapped() {
            state.check_settings(&self.config.founding, true)?;
        }
        let holders = state.members.keys().filter(|node| state.holds(**node)).count();
        loop {
            let mut silent = self.silent_members(cluster, &state).await?;
            silent.retain(|member| state.holds(member.node));
            if silent.is_empty() || 2 * silent.len() < holders {
                return Ok(());
            }
            let silent = silent.iter().map(|member| &member.address).join(",");
            if Instant::now() >= deadline {
                let message = "the upgrade of this data directory needs a full stop, and too many members do not answer to tell whether they have stopped; stop all nodes, then start them together with the new version and each other's addresses in join";
                return Err(Error::new(Kind::Unavailable, message).with("silent", silent));
            }
            self.waiting.set(format_args!(
                "members to show that they have stopped or were upgraded silent=`{silent}`"
            ));
        }
    }

    /// Probes the members and the `join` addresses. Returns the members that neither answer nor refuse the connection.
    async fn silent_members<'s>(
        &self,
        cluster: ClusterId,
        state: &'s State,
    ) -> Result<Vec<&'s Member>> {
        let others =
            Vec::from_iter(state.members.values().filter(|member| member.node != self.node));
        let probe =
            |member: &&'s Member| timeout(PROBE_TIMEOUT, self.pool.identify(&member.address, None));
        let mut discovery = Discovery::new(self.pool, self.config);
        let (probes, contacts) =
            tokio::join!(join_all(Vec::from_iter(others.iter().map(probe))), discovery.probe());
        let unanswered = others.iter().zip(&probes).filter(|(_, probe)| probe.is_err());
        let mut silent = Vec::from_iter(unanswered.map(|(member, _)| *member));
        for probe in
            probes.into_iter().flatten().chain(contacts.into_iter().map(|contact| contact.probe))
        {
            match probe {
                Ok(peer) if peer.cluster != Some(cluster) => {}
                Ok(peer) if is_earlier(&peer) => return Err(refusal("this data directory", &peer)),
                // It may have a new address.
                Ok(peer) => silent.retain(|member| member.node != peer.node),
                Err(error) if error.kind().is_denial() => {
                    let message = "the upgrade of this data directory needs a full stop, and a peer may still run an earlier release; stop it, or give both the same credentials";
                    return Err(Error::new(error.kind(), message).because(error));
                }
                Err(_) => {}
            }
        }
        Ok(silent)
    }
}

/// For a node that is about to join through `member`: checks that the cluster is not kept at an old level by an earlier release.
///
/// # Errors
/// `Unsupported` with the upgrade path, or the request's error.
pub(super) async fn check_before_join(member: &Probed, link: &Peer) -> Result<()> {
    if !is_earlier(member) {
        return Ok(());
    }
    let reply = link.call(message::Upgrade { finalize: false }.into(), REQUEST_TIMEOUT).await?;
    let status: UpgradeStatus = crate::parse(&message::Upgraded::try_from(reply)?.json)?;
    match status.level < level::OLDEST.into() {
        true => Err(refusal("the cluster", member)),
        false => Ok(()),
    }
}

fn is_earlier(peer: &Probed) -> bool {
    Release::of(&peer.version).is_some_and(|release| release < Release::FULL_STOP)
}

fn refusal(subject: &str, peer: &Probed) -> Error {
    let message = format!(
        "{subject} is below feature level {}, so this version cannot run beside members of earlier releases; {UPGRADE_PATH}",
        level::OLDEST
    );
    Error::new(Kind::Unsupported, message)
        .with("member", &peer.address)
        .with("member_version", &peer.version)
}

/// Raises the level as soon as the metadata group has a quorum, and then returns.
pub(super) async fn finalize(cluster: &ClusterView) {
    while cluster.state().level < level::OLDEST {
        if let Err(error) = cluster.raise_old_level(REQUEST_TIMEOUT).await {
            tracing::debug!(%error, "the feature level is not raised yet");
        }
        tokio::time::sleep(PAUSE).await;
    }
}
