use kvcore_types::NodeId;

use super::*;
use crate::admin::stop_check::tests::Cluster;

fn warnings_of(cluster: &Cluster) -> Vec<String> {
    warnings(&cluster.state, &cluster.voting, &cluster.pongs)
}

#[track_caller]
fn assert_one(cluster: &Cluster, words: &[&str]) {
    let warnings = warnings_of(cluster);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(words.iter().all(|word| warnings[0].contains(word)), "{warnings:?}");
}

#[test]
fn no_failure_tolerated_has_the_remedy_for_its_cause() {
    assert_eq!(warnings_of(&Cluster::new(3, &[1, 2, 3])), [""; 0]);
    let all = "by the metadata group and partition 0;";
    assert_one(&Cluster::new(1, &[1]), &[all, "three nodes"]);
    assert_one(&Cluster::new(2, &[1, 2]), &[all, "three nodes"]);
    assert_one(&Cluster::new(3, &[1, 2, 3]).down(3), &[all, "stop no node"]);
    assert_one(&Cluster::new(4, &[2, 3, 4]).down(1), &["by the metadata group;"]);
    assert_eq!(warnings_of(&Cluster::new(5, &[1, 2, 3, 4, 5]).down(5)), [""; 0]);
    let mut cluster = Cluster::new(3, &[1, 2]);
    cluster.state.config.replication_factor = 2;
    assert_one(&cluster, &["by partition 0;", "--replication-factor 3"]);
}

#[test]
fn zone_is_reported_if_its_loss_breaks_a_quorum() {
    let zoned = |zones: &[&str], holders: &[u64]| {
        let mut cluster = Cluster::new(zones.len() as u64, holders);
        for (member, zone) in cluster.state.members.values_mut().zip(zones) {
            member.zone = (!zone.is_empty()).then(|| zone.to_string());
        }
        cluster.state.machines = (1..).map(NodeId).zip(1..=zones.len() as u64).collect();
        cluster
    };
    assert_eq!(warnings_of(&zoned(&["a", "b", "c"], &[1, 2, 3])), [""; 0]);
    assert_eq!(warnings_of(&zoned(&["a", "", ""], &[1, 2, 3])), [""; 0]);
    assert_eq!(warnings_of(&zoned(&["a", "b", "c", "a", "b"], &[1, 2, 3, 4, 5])), [""; 0]);
    assert_one(&zoned(&["a", "b", "a"], &[1, 2, 3]), &["\"a\"", "metadata group and partition 0"]);
    // With three zones it is a problem instead.
    let uneven = zoned(&["a", "b", "c", "b"], &[1, 2, 3, 4]);
    assert_eq!(warnings_of(&uneven), [""; 0]);
    let problems = failure_domains::problems(&uneven.state, &uneven.voting);
    assert!(problems[0].contains("\"b\" would leave no quorum for partition 0;"), "{problems:?}");
    assert_one(&zoned(&["\x1b"; 3], &[1, 2, 3]), &["\"\\u{1b}\""]);
}

#[test]
fn a_revocation_that_a_node_lacks_is_reported() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    cluster.pong(1).risks = Some(Risks { revoked: 2, ..Risks::default() });
    assert_eq!(warnings_of(&cluster), [""; 0]);
    cluster.pong(3).risks = Some(Risks { revoked: 1, ..Risks::default() });
    assert_one(&cluster, &["3 refuses fewer", "(1 and 2)"]);
}

#[test]
fn a_node_with_other_secrets_is_reported() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    for (node, secrets) in [(1, 7), (2, 0), (3, 7)] {
        cluster.pong(node).risks = Some(Risks { secrets, ..Risks::default() });
    }
    assert_eq!(warnings_of(&cluster), [""; 0]);
    cluster.pong(2).risks = Some(Risks { secrets: 8, ..Risks::default() });
    assert_one(&cluster, &["2 has another list of secrets"]);
}

#[test]
fn a_missing_link_is_reported() {
    assert_one(
        &Cluster::new(3, &[1, 2, 3]).cut(&[(3, 1)]),
        &["1 and 0000000000000003 have no link;"],
    );
}

#[test]
fn the_risks_of_a_node_are_reported_with_its_address() {
    let with = |risks| {
        let mut cluster = Cluster::new(3, &[1, 2, 3]);
        cluster.pong(2).risks = Some(risks);
        cluster
    };
    let left = |certificate, ca| {
        let certificate_seconds_left = Some(certificate);
        let ca_seconds_left = Some(ca);
        with(Risks { certificate_seconds_left, ca_seconds_left, ..Risks::default() })
    };
    assert_eq!(warnings_of(&left(14 * DAY, 30 * DAY)), [""; 0]);
    assert_one(&left(14 * DAY - 1, i64::MAX), &["127.0.0.1:2 has a certificate", "in 13 days"]);
    assert_one(&left(1, i64::MAX), &["within 1 h"]);
    assert_one(&left(i64::MIN, i64::MAX), &["has expired"]);
    assert_one(&left(i64::MAX, 29 * DAY), &["trusts a CA", "in 29 days"]);
    assert_one(&with(Risks { tls_rejected: true, ..Risks::default() }), &["rejected TLS files"]);
    assert_one(&with(Risks { quota_refused: true, ..Risks::default() }), &["distkv top"]);
    assert_one(&with(Risks { metadata_corrupt: true, ..Risks::default() }), &["--rebuild"]);
}

#[test]
fn machine_is_reported_if_its_loss_breaks_a_quorum_except_on_a_laptop() {
    let placed = |machines: [u64; 3], address: &str| {
        let mut cluster = Cluster::new(3, &[1, 2, 3]);
        cluster.state.machines = (1..).map(NodeId).zip(machines).collect();
        cluster.state.members.values_mut().for_each(|member| member.address = address.into());
        cluster
    };
    assert_eq!(warnings_of(&placed([1, 2, 3], "10.0.0.1:1")), [""; 0]);
    assert_eq!(warnings_of(&placed([1, 1, 1], "127.0.0.1:1")), [""; 0]);
    assert_one(&placed([1, 1, 1], "10.0.0.1:1"), &["three machines"]);
    assert_one(&placed([1, 2, 1], "10.0.0.1:1"), &[&format!("{} and {},", NodeId(1), NodeId(3))]);
}
