//! Makes each supervised task panic.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use kvcore_client::{AsyncClient, RoutingMode};
use kvcore_types::config::TlsConfig;
use kvcore_types::{Freshness, Limits};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::*;
use crate::admin::checks::check;
use crate::context::Core;
use crate::service::dispatch::tests::{start_node, test_env};

const TIMEOUT: Duration = Duration::from_secs(30);

const TASKS: &str = "access backups catch_up certificates check_quorum clocks compaction credentials discovery disk_monitor disk_stall \
    drain drain_requests executor failover http incarnation key_groups listener liveness log_compaction quiescence readiness \
    reclaim reconciler rejoin removal report resolver scheduler scrub settings splitter sweeper usage";

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "the condition did not come true");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn write_certificates(dir: &Path) {
    let params = |name: &str| {
        let mut params = CertificateParams::new(["127.0.0.1".into()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let mut ca = params("ca");
    let mut node = params("node");
    let key = KeyPair::generate().unwrap();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    node.distinguished_name.push(DnType::OrganizationalUnitName, "distkv-node");
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
    fs::write(dir.join("ca.crt"), ca.pem()).unwrap();
    fs::write(dir.join("tls.crt"), node.signed_by(&key, &ca).unwrap().pem()).unwrap();
    fs::write(dir.join("tls.key"), key.serialize_pem()).unwrap();
}

async fn assert_serves(peer: Peer) {
    let client = AsyncClient::new(RoutingMode::Here(peer), Limits::default(), test_env());
    let key = Bytes::from("key");
    let value = Bytes::from("value");
    client.put(key.clone(), value.clone(), None, TIMEOUT).await.unwrap();
    let found = client.get(key, Freshness::default(), TIMEOUT).await.unwrap();
    assert_eq!(found.value.map(|stored| stored.0), Some(value));
}

async fn warnings(core: &Core) -> String {
    check(core, None, TIMEOUT).await.unwrap().warnings.join("\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_task_is_restarted_after_a_panic() {
    let dir = tempfile::tempdir().unwrap();
    write_certificates(dir.path());
    let mut options =
        NodeConfig { data_dir: Some(dir.path().join("data")), ..NodeConfig::default() };
    options.founding.partitions = Some(1);
    options.backup.dir = Some(dir.path().join("backups"));
    options.tls = TlsConfig::in_dir(dir.path());
    options.ephemeral = true;
    options.http_listen = Some("127.0.0.1:0".into());
    let mut supervisor = Supervisor::default();
    supervisor.start(options, test_env(), false).await.unwrap();
    let watching = supervisor.watch(|node, _, peer, _| (node.core.clone(), node.http, peer));
    let (core, http, peer) = watching.await.unwrap();

    let restarts = supervisor.restarts.clone();
    let tasks = Vec::from_iter(TASKS.split_whitespace());
    until(async || restarts.running().contains(&"rejoin")).await;
    assert_eq!(restarts.running(), tasks);
    tasks.iter().for_each(|task| restarts.inject_panic(task));
    until(async || restarts.total() == tasks.len() as u64 && restarts.running() == tasks).await;

    assert_serves(peer).await;
    assert!(warnings(&core).await.contains(&format!("({})", tasks.join(", "))));
    let mut stream = TcpStream::connect(http.unwrap()).await.unwrap();
    let mut metrics = String::new();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    stream.read_to_string(&mut metrics).await.unwrap();
    assert!(
        metrics.contains(&format!("distkv_task_restarts_total {}\n", tasks.len())),
        "{metrics}"
    );
    let own = core.cluster.pool.address_peer(&core.cluster.address);
    own.call(kvcore_rpc::message::Route {}.into(), TIMEOUT).await.unwrap();
    fs::write(dir.path().join("tls.crt"), "no certificate").unwrap();
    until(async || warnings(&core).await.contains("rejected TLS files")).await;
    drop((core, own));
    supervisor.close(None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_keeps_panicking_fails_the_health_check() {
    let node = start_node(1, &[]).await;
    let restarts = node.core.cluster.pool.restarts().clone();
    let problems = async || check(&node.core, None, TIMEOUT).await.unwrap().problems;
    until(async || problems().await.is_empty()).await;
    for total in 1..=3 {
        restarts.inject_panic("sweeper");
        until(async || restarts.total() == total).await;
    }
    assert!(problems().await.concat().contains("keep panicking (sweeper)"));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_restarted_after_a_panic_in_one_of_its_tasks() {
    let node = start_node(1, &[]).await;
    let partition = node.core.host.replicas()[0].group().clone();
    for group in [partition, node.core.cluster.metadata.group()] {
        let task = tokio::spawn(async move {
            let _panic = group.panic_guard();
            panic!("on purpose");
        });
        task.await.unwrap_err();
    }
    until(async || node.core.cluster.pool.restarts().recent() == ["metadata", "replica"]).await;
    assert_serves(node.peer()).await;
    until(async || check(&node.core, None, TIMEOUT).await.unwrap().problems.is_empty()).await;
    node.stop().await.unwrap();
}
