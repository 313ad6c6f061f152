//! Drives distkv through its public gRPC API, as a language without a binding would.

use bytes::Bytes;
use kvcore::api::Consistency;
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::load::Driver;
use crate::operation::Operation;

/// Connections to distkv's nodes.
pub struct GrpcDriver(pub Vec<Channel>);

/// A lazily connected channel.
pub fn channel(address: &str) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid address");
    endpoint.tcp_nodelay(true).connect_lazy()
}

/// Makes a unary call.
pub async fn unary<Q, A>(channel: &Channel, method: &'static str, request: Q) -> Result<A, Status>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let mut grpc = ready(channel).await?;
    let method = PathAndQuery::from_static(method);
    let response = grpc.unary(Request::new(request), method, ProstCodec::new()).await?;
    Ok(response.into_inner())
}

async fn ready(channel: &Channel) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(grpc)
}

/// Counts the pairs of a scan. The node merges the pages of all partitions.
async fn scan(channel: &Channel, scan: Scan) -> Result<u64, Status> {
    let mut grpc = ready(channel).await?;
    let method = PathAndQuery::from_static("/distkv.v1.Kv/Scan");
    let response = grpc.server_streaming(Request::new(scan), method, ProstCodec::new()).await?;
    let mut pages = response.into_inner();
    let mut found = 0;
    while let Some(ScanResponse { pairs }) = pages.message().await? {
        found += pairs.len() as u64;
    }
    Ok(found)
}

impl Driver for GrpcDriver {
    async fn call(&self, caller: usize, operation: Operation) -> Result<u64, String> {
        let channel = &self.0[caller % self.0.len()];
        let revision = match operation {
            Operation::Put(key, value) => {
                let put = Put { key, value };
                unary::<_, PutResponse>(channel, "/distkv.v1.Kv/Put", put)
                    .await
                    .map(|put| put.revision)
            }
            Operation::Get(key, Consistency::Linearizable) => {
                let found =
                    unary::<_, GetResponse>(channel, "/distkv.v1.Kv/Get", Get { key }).await;
                found.map(|found| found.entry.map_or(0, |entry| entry.revision))
            }
            Operation::Scan(start, end) => scan(channel, Scan { start, end }).await,
            other => return Err(format!("unsupported by the gRPC driver: {other:?}")),
        };
        revision.map_err(|status| status.to_string())
    }
}

// The required subset of `kv.proto`.

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {
    #[prost(uint64, tag = "1")]
    revision: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Get {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct GetResponse {
    #[prost(message, optional, tag = "1")]
    entry: Option<Entry>,
}

#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    value: Bytes,
    #[prost(uint64, tag = "2")]
    revision: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Scan {
    #[prost(bytes = "bytes", tag = "2")]
    start: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    end: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct ScanResponse {
    /// A pair has the same key and value fields as a put.
    #[prost(message, repeated, tag = "1")]
    pairs: Vec<Put>,
}
