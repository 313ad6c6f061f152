//! Risks that do not affect service yet: the warnings of `health`, and the metrics for the same alerts.
//!
//! The status page shows them without authentication, so they contain no prefix, user or file name.

use std::collections::BTreeSet;

use itertools::Itertools;
use kvcore_rpc::message::Risks;
use kvcore_state::metadata::{Member, State};
use kvcore_state::placement::Replica;
use kvcore_types::ReplicaId;

use super::failure_domains;
use super::links::Links;
use super::voters::{Voters, names};
use crate::context::{Core, Reports};

const DAY: i64 = 86_400;
/// How long before its expiry a certificate gets a warning. The example alert rules use the same periods.
const CERTIFICATE_DAYS: i64 = 14;
const CA_DAYS: i64 = 30;

/// This node's local risks. Certificate expiry is measured by its own clock.
pub(crate) fn local_risks(core: &Core) -> Risks {
    let tls = core.cluster.pool.security().tls.as_ref();
    let (certificate, ca) = tls.map(|tls| tls.expiry()).unwrap_or_default();
    let now = core.cluster.pool.wall_ms() / 1000;
    let left = |expiry: u64| expiry.wrapping_sub(now).cast_signed();
    Risks {
        certificate_seconds_left: certificate.map(left),
        ca_seconds_left: ca.map(left),
        tls_rejected: tls.is_some_and(|tls| tls.rejection().is_some()),
        quota_refused: !core.quotas.recent_refusals().is_empty(),
        revoked: tls.map_or(0, |tls| tls.revoked()),
        secrets: tls.map_or(0, |tls| tls.secrets_hash()),
        metadata_corrupt: core.disk.has_corrupt_metadata(),
        restarted_tasks: core.cluster.pool.restarts().recent(),
        failing_tasks: core.cluster.pool.restarts().failing(),
        frozen: core.host.replicas().iter().any(|replica| replica.is_frozen()),
    }
}

/// One sentence for each risk, with its remedy.
pub(super) fn warnings(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    pongs: &Reports,
) -> Vec<String> {
    let groups = Voters::all(state, voting);
    let mut warnings = Vec::from_iter(no_failure_tolerated(state, &groups, pongs));
    let exposures = failure_domains::exposures(state, &groups).into_iter();
    warnings.extend(exposures.filter(|found| !found.is_problem).map(|found| found.text));
    let missing = Links(pongs).missing(state, voting).into_iter();
    let mut cut = missing.filter(|pair| pair.iter().all(|node| pongs.contains_key(node)));
    if let Some([one, other]) = cut.next() {
        let more = Some(cut.count()).filter(|count| *count > 0);
        let more =
            more.map(|count| format!(" (other pairs without one: {count})")).unwrap_or_default();
        warnings.push(format!(
            "nodes {one} and {other} have no link{more}; repair the network between them"
        ));
    }
    warnings.extend(ignored_leader_zone(state, pongs));
    warnings.extend(missing_revocations(pongs));
    warnings.extend(different_secrets(pongs));
    warnings.extend(state.unreplaced().flat_map(|member| member_warnings(member, pongs)));
    warnings
}

/// The warnings for a member's self-reported risks.
pub(super) fn member_warnings(member: &Member, pongs: &Reports) -> impl Iterator<Item = String> {
    let risks = pongs.get(&member.node).and_then(|pong| pong.risks.as_ref());
    let named = |risk| format!("node {} at {} {risk}", member.node, member.address);
    risks.into_iter().flat_map(describe).map(named)
}

fn ignored_leader_zone(state: &State, pongs: &Reports) -> Option<String> {
    let mut zones = pongs.values().map(|pong| &pong.leader_zone).filter(|zone| !zone.is_empty());
    let zone = zones.next()?;
    if let Some(other) = zones.find(|other| *other != zone) {
        return Some(format!(
            "nodes have leader_zone {zone:?} and {other:?}; give all the same value"
        ));
    }
    let mut in_zone = state.members.values().filter(|member| member.zone.as_ref() == Some(zone));
    (!in_zone.any(|member| state.holds(member.node))).then(|| {
        format!("leader_zone {zone:?} has no replica; check its spelling, and that a node there is up and stores data")
    })
}

/// Revocation lists are not replicated, so each applies only on the nodes where it is installed.
fn missing_revocations(pongs: &Reports) -> Option<String> {
    let counts = pongs.iter().filter_map(|(node, pong)| Some((pong.risks.as_ref()?.revoked, node)));
    let ((least, outdated_node), (most, current_node)) = counts.minmax().into_option()?;
    (least < most).then(|| {
        format!(
            "node {outdated_node} refuses fewer revoked certificates than node {current_node} ({least} and {most}); install the latest revocation list on every node"
        )
    })
}

/// Each step of replacing a secret must reach all nodes before the next.
fn different_secrets(pongs: &Reports) -> Option<String> {
    let hashes = pongs.iter().filter_map(|(node, pong)| Some((pong.risks.as_ref()?.secrets, node)));
    let groups = hashes.filter(|(hash, _)| *hash != 0).into_group_map().into_values();
    let groups = groups.map(|nodes| (nodes.len(), nodes.into_iter().min()));
    let ((_, rare), (_, common)) = groups.minmax().into_option()?;
    let (rare, common) = rare.zip(common).filter(|(rare, common)| rare != common)?;
    Some(format!(
        "node {rare} has another list of secrets than node {common}; give all nodes the same before the next step of replacing the secret"
    ))
}

fn no_failure_tolerated(state: &State, groups: &[Voters], pongs: &Reports) -> Option<String> {
    let current = BTreeSet::from_iter(pongs.values().flat_map(|pong| &pong.current));
    let works = |replica: &Replica| current.contains(&replica.id.0);
    let exposed =
        Vec::from_iter(groups.iter().filter(|group| group.failures_tolerated(works) == 0));
    if exposed.is_empty() {
        return None;
    }
    let mut remedies = Vec::new();
    if state.unreplaced().filter(|member| !member.leaving).count() < 3 {
        remedies.push("run at least three nodes");
    }
    if state.scaling().replication_factor < 3 {
        remedies.push("run `distkv tune --replication-factor 3`");
    }
    if remedies.is_empty() || exposed.iter().any(|group| !group.replicas.iter().all(works)) {
        remedies.push("stop no node until all replicas are up to date");
    }
    Some(format!(
        "no node failure is tolerated by {}; {}",
        names(&exposed),
        remedies.join(", and ")
    ))
}

fn describe(risks: &Risks) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(when) = expiry(risks.certificate_seconds_left, CERTIFICATE_DAYS) {
        found.push(format!(
            "has a certificate that {when}; replace it and its key, which needs no restart"
        ));
    }
    if let Some(when) = expiry(risks.ca_seconds_left, CA_DAYS) {
        found.push(format!(
            "trusts a CA that {when}; rotate the CA and remove the old one (docs/reference/security.md#rotation)"
        ));
    }
    if risks.tls_rejected {
        found.push("has rejected TLS files or its secret_file, so a new certificate, revocation or secret may not be in force; correct the file that its log names".into());
    }
    if risks.quota_refused {
        found.push("has refused requests in the last minute because of a quota; `distkv top` names the user or prefix; reduce the use or raise the quota".into());
    }
    if risks.metadata_corrupt {
        found.push("has corrupt metadata on disk, so it cannot start again; take a backup, then restart it with --rebuild, or replace it if it is an instance of a service (docs/recovery.md#corrupt-node)".into());
    }
    if !risks.restarted_tasks.is_empty() {
        found.push(format!(
            "has restarted tasks in the last ten minutes ({}); see the errors in its log",
            risks.restarted_tasks.join(", ")
        ));
    }
    found
}

/// When a certificate expires, if that is within `days`.
fn expiry(seconds_left: Option<i64>, days: i64) -> Option<String> {
    Some(match seconds_left.filter(|left| *left < days * DAY)? {
        ..=0 => "has expired".into(),
        left if left < 2 * DAY => format!("expires within {} h", (left + 3599) / 3600),
        left => format!("expires in {} days", left / DAY),
    })
}

#[cfg(test)]
#[path = "risks_test.rs"]
mod tests;
