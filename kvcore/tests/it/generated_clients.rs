//! Tests of the gRPC API with generated clients and their default limits.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures::TryStreamExt;
use futures::future::poll_fn;
use kvcore_rpc::message::cluster_client::ClusterClient;
use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::{GetStatusRequest, MemberState, PutRequest, ScanRequest};
use prost::Message;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::service::AxumBody;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::cluster::{Cluster, block_on, eventually, get, long_timeout};
use crate::grpc::channel;

#[test]
fn status_is_returned_as_typed_messages() {
    let mut cluster = Cluster::start(3, 4, false);
    let stopped = cluster.node(2).id().0;
    cluster.stop(2);
    eventually("the stopped node is reported as down", || {
        let status = block_on(async {
            let mut client = ClusterClient::new(channel(&cluster, 0).await);
            client.get_status(GetStatusRequest {}).await.unwrap().into_inner()
        });
        let node = status.node.unwrap();
        assert_eq!((node.id, node.partitions, node.replicas), (cluster.node(0).id().0, 4, 4));
        assert_eq!((node.address, node.cluster.len()), (cluster.node(0).address(), 16));
        let expected = |id| if id == stopped { MemberState::Down } else { MemberState::Up };
        status.members.len() == 3
            && status.members.iter().all(|member| member.state() == expected(member.id))
    });
    cluster.close();
}

#[test]
fn a_scan_page_exceeds_the_default_limit_only_if_a_value_does() {
    let cluster = Cluster::start(1, 1, false);
    let mut sizes = vec![100_000; 9];
    sizes.extend([(4 << 20) - 100, 1 << 20, 1]);
    for (number, size) in sizes.iter().enumerate() {
        let key = format!("{number:02}").into();
        cluster.client(0).put(key, vec![7; *size].into(), long_timeout()).wait().unwrap();
    }
    let pages: Vec<_> = block_on(async {
        let pages = KvClient::new(channel(&cluster, 0).await).scan(ScanRequest::default()).await;
        pages.unwrap().into_inner().try_collect().await.unwrap()
    });
    let scanned = pages.iter().flat_map(|page| &page.pairs).map(|pair| pair.value.len());
    assert_eq!(scanned.collect::<Vec<_>>(), sizes);
    cluster.close();
}

/// Sends one compressed message, and returns the status if the call is refused.
async fn send(mut channel: Channel, path: &str, encoding: &str, message: &[u8]) -> Option<Code> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message).unwrap();
    let payload = encoder.finish().unwrap();
    let body = [&[1], &(payload.len() as u32).to_be_bytes()[..], &payload].concat();
    let request = http::Request::post(path)
        .header("content-type", "application/grpc")
        .header("grpc-encoding", encoding)
        .body(Body::new(AxumBody::from(body)));
    poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    let response = channel.call(request.unwrap()).await.unwrap();
    if encoding != "gzip" {
        assert_eq!(response.headers()["grpc-accept-encoding"], "gzip,identity");
    }
    Status::from_header_map(response.headers()).map(|status| status.code())
}

#[test]
fn gzip_requests_are_accepted_within_the_size_limit() {
    let cluster = Cluster::start(1, 1, false);
    let put = |size| {
        let value = vec![b'x'; size].into();
        PutRequest { key: "key".into(), value, ..PutRequest::default() }.encode_to_vec()
    };
    block_on(async {
        let channel = channel(&cluster, 0).await;
        for (path, encoding, message, refusal) in [
            ("/distkv.v1.Kv/Put", "gzip", put(100_000), None),
            ("/distkv.v1.Kv/Put", "gzip", put(21 << 20), Some(Code::OutOfRange)),
            ("/distkv.v1.Kv/Put", "zstd", put(1), Some(Code::Unimplemented)),
            ("/grpc.health.v1.Health/Check", "gzip", Vec::new(), None),
        ] {
            assert_eq!(send(channel.clone(), path, encoding, &message).await, refusal, "{path}");
        }
    });
    assert_eq!(get(&cluster.client(0), "key").unwrap(), Some("x".repeat(100_000)));
    cluster.close();
}
