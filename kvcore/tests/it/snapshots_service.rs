//! Snapshots and adds through a generated gRPC client.

use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::{
    Addition, BatchChange, CommitRequest, CountRequest, GetRequest, ReleaseSnapshotRequest,
    TakeSnapshotRequest,
};
use tonic::Code;

use crate::cluster::{Cluster, block_on};
use crate::grpc::{assert_code, channel};

/// Puts a row, and counts it.
fn append(row: &'static str) -> CommitRequest {
    let put = BatchChange { key: row.into(), value: Some("v".into()), add: None };
    let add = Some(Addition { key: "rows".into(), by: 1 });
    let writes = vec![put, BatchChange { add, ..BatchChange::default() }];
    CommitRequest { writes, ..CommitRequest::default() }
}

#[test]
fn another_node_reads_a_snapshot_until_it_is_released() {
    let cluster = Cluster::start(2, 4, false);
    block_on(async {
        let mut first = KvClient::new(channel(&cluster, 0).await);
        let mut second = KvClient::new(channel(&cluster, 1).await);
        first.commit(append("row/1")).await.unwrap();
        let snapshot =
            first.take_snapshot(TakeSnapshotRequest {}).await.unwrap().into_inner().snapshot;
        first.commit(append("row/2")).await.unwrap();

        let present = GetRequest { key: "rows".into(), ..GetRequest::default() };
        let earlier = GetRequest { snapshot: snapshot.clone(), ..present.clone() };
        for (request, rows) in [(present, "2"), (earlier.clone(), "1")] {
            assert_eq!(second.get(request).await.unwrap().into_inner().entry.unwrap().value, rows);
        }
        let count = CountRequest {
            prefix: "row/".into(),
            snapshot: snapshot.clone(),
            ..CountRequest::default()
        };
        assert_eq!(second.count(count).await.unwrap().into_inner().count, 1);

        for _ in 0..2 {
            second
                .release_snapshot(ReleaseSnapshotRequest { snapshot: snapshot.clone() })
                .await
                .unwrap();
        }
        assert_code(first.get(earlier).await, Code::Unavailable);
    });
}
