//! The public `Coordination` service, through a generated gRPC client.

use kvcore_rpc::message::coordination_client::CoordinationClient;
use kvcore_rpc::message::key_expiry::Expiry;
use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::watch_request::Target;
use kvcore_rpc::message::{
    ExpiringChange, GetTtlRequest, GrantLeaseRequest, IncrementKeepingTtlRequest, IncrementRequest,
    KeyCheck, KeyExpiry, LeaseRequest, LockRequest, SetTtlRequest, WatchEvent, WatchRequest,
    WatchResponse, WriteRequest,
};
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::cluster::{Cluster, block_on, put};
use crate::grpc::{assert_code, channel};

const HOUR_MS: u64 = 3_600_000;

async fn connect(cluster: &Cluster, node: usize) -> CoordinationClient<Channel> {
    CoordinationClient::new(channel(cluster, node).await)
}

fn write(key: &'static str, expiry: Option<Expiry>) -> WriteRequest {
    let change = ExpiringChange {
        key: key.into(),
        value: Some("v".into()),
        expiry: Some(KeyExpiry { expiry }),
    };
    WriteRequest { writes: vec![change], ..WriteRequest::default() }
}

fn watch(cursor: &str) -> WatchRequest {
    WatchRequest { target: Some(Target::Prefix("k".into())), initial: true, cursor: cursor.into() }
}

/// The next response with events.
async fn events(stream: &mut Streaming<WatchResponse>) -> (Vec<WatchEvent>, String) {
    loop {
        let response = stream.message().await.unwrap().unwrap();
        if !response.events.is_empty() {
            return (response.events, response.cursor);
        }
    }
}

#[test]
fn a_watch_lists_then_streams_and_resumes_on_another_node() {
    let mut cluster = Cluster::start(3, 4, false);
    put(&cluster.client(0), "k1", "old").unwrap();
    block_on(async {
        let mut client = connect(&cluster, 0).await;
        let mut stream = client.watch(watch("")).await.unwrap().into_inner();
        assert_eq!(stream.message().await.unwrap().unwrap().events, []);
        let (listed, cursor) = events(&mut stream).await;
        assert_eq!((listed.len(), listed[0].value.clone()), (1, Some("old".into())));
        client.write(write("k2", Some(Expiry::TtlMs(1)))).await.unwrap();
        std::thread::scope(|scope| scope.spawn(|| cluster.stop(0)).join().unwrap());
        let end = loop {
            match stream.message().await {
                Ok(response) => assert!(response.is_some(), "a watch never ends without an error"),
                Err(status) => break status,
            }
        };
        assert_ne!(end.code(), Code::NotFound);
        let mut client = connect(&cluster, 1).await;
        let mut stream = client.watch(watch(&cursor)).await.unwrap().into_inner();
        let mut all = Vec::new();
        while all.len() < 2 {
            all.extend(
                events(&mut stream).await.0.into_iter().map(|event| (event.key, event.value)),
            );
        }
        assert_eq!(all, [("k2".into(), Some("v".into())), ("k2".into(), None)]);
        for bad in [watch("nonsense"), WatchRequest::default()] {
            assert_code(client.watch(bad).await, Code::InvalidArgument);
        }
    });
    cluster.close();
}

#[test]
fn a_lease_is_granted_renewed_and_revoked() {
    let cluster = Cluster::start(1, 4, false);
    block_on(async {
        let mut client = connect(&cluster, 0).await;
        let lease = client
            .grant_lease(GrantLeaseRequest { ttl_ms: HOUR_MS })
            .await
            .unwrap()
            .into_inner()
            .lease;
        client.write(write("k", Some(Expiry::Lease(lease)))).await.unwrap();
        let ttl = client.get_ttl(GetTtlRequest { key: "k".into() }).await.unwrap().into_inner();
        assert!(ttl.leased && ttl.remaining_ms > Some(HOUR_MS / 2), "{ttl:?}");
        assert_eq!(
            client.renew_lease(LeaseRequest { lease }).await.unwrap().into_inner().ttl_ms,
            HOUR_MS
        );
        client.revoke_lease(LeaseRequest { lease }).await.unwrap();
        assert_eq!(
            client.get_ttl(GetTtlRequest { key: "k".into() }).await.unwrap().into_inner().revision,
            0
        );
        assert_code(client.renew_lease(LeaseRequest { lease }).await, Code::NotFound);
        assert_code(client.write(write("k", Some(Expiry::Lease(lease)))).await, Code::NotFound);
        for ttl_ms in [0, u64::MAX] {
            assert_code(
                client.grant_lease(GrantLeaseRequest { ttl_ms }).await,
                Code::InvalidArgument,
            );
            assert_code(
                client.write(write("k", Some(Expiry::TtlMs(ttl_ms)))).await,
                Code::InvalidArgument,
            );
        }
    });
    cluster.close();
}

#[test]
fn a_lock_fences_writes_until_it_expires() {
    let cluster = Cluster::start(1, 4, false);
    block_on(async {
        let mut client = connect(&cluster, 0).await;
        let request =
            LockRequest { name: "name".into(), ttl_ms: HOUR_MS, ..LockRequest::default() };
        let lock = client.lock(request.clone()).await.unwrap().into_inner();
        assert!(lock.key == "_locks/name" && lock.remaining_ms > HOUR_MS / 2, "{lock:?}");
        assert_code(client.lock(request.clone()).await, Code::Aborted);
        let fence = Some(KeyCheck { key: lock.key.clone(), revision: lock.token });
        let fenced = WriteRequest { fence, ..write("k", None) };
        client.write(fenced.clone()).await.unwrap();
        let shorten =
            SetTtlRequest { key: lock.key, ttl_ms: Some(1), if_revision: Some(lock.token) };
        assert!(client.set_ttl(shorten.clone()).await.unwrap().into_inner().found);
        let next =
            client.lock(LockRequest { wait_ms: 60_000, ..request }).await.unwrap().into_inner();
        assert!(next.token > lock.token);
        assert_code(client.write(fenced).await, Code::Aborted);
        assert_code(client.set_ttl(shorten).await, Code::Aborted);
    });
    cluster.close();
}

#[test]
fn increments_and_writes_keep_a_ttl() {
    let cluster = Cluster::start(1, 4, false);
    block_on(async {
        let mut client = connect(&cluster, 0).await;
        for (sum, ttl_ms) in (1..).zip([Some(HOUR_MS), Some(2 * HOUR_MS), None]) {
            let request =
                IncrementKeepingTtlRequest { key: "k".into(), ttl_ms, ..Default::default() };
            assert_eq!(
                client.increment_keeping_ttl(request).await.unwrap().into_inner().value,
                sum
            );
        }
        client.write_keeping_ttl(write("k", None)).await.unwrap();
        let ttl = client.get_ttl(GetTtlRequest { key: "k".into() }).await.unwrap().into_inner();
        assert!((HOUR_MS / 2..=HOUR_MS + 1).contains(&ttl.remaining_ms.unwrap()), "{ttl:?}");

        let mut kv = KvClient::new(channel(&cluster, 0).await);
        let counter = IncrementKeepingTtlRequest {
            key: "n".into(),
            ttl_ms: Some(HOUR_MS),
            ..Default::default()
        };
        client.increment_keeping_ttl(counter).await.unwrap();
        for (keep_ttl, expires) in [(None, true), (Some(false), false)] {
            let request = IncrementRequest { key: "n".into(), keep_ttl, ..Default::default() };
            kv.increment(request).await.unwrap();
            let ttl = client.get_ttl(GetTtlRequest { key: "n".into() }).await.unwrap().into_inner();
            assert_eq!(ttl.remaining_ms.is_some(), expires);
        }
    });
    cluster.close();
}
