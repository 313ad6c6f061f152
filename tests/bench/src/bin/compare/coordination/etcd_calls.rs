//! Calls etcd's Watch, Lease and Lock services.

use bytes::Bytes;
use futures::{StreamExt, stream};
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use crate::etcd::{Etcd, Pair};
use crate::grpc::unary;

/// Longer than any run, so that the lease needs no renewal.
const LEASE_SECONDS: i64 = 3600;

/// Watchers that share one stream, as in etcd's own client.
pub struct Watchers {
    responses: Streaming<WatchResponse>,
    pub count: usize,
}

impl Watchers {
    /// Creates watchers of a prefix, and waits until all are active. Nothing may write to the prefix meanwhile.
    pub async fn open(etcd: &Etcd, prefix: &str, count: usize) -> Watchers {
        let mut end = prefix.as_bytes().to_vec();
        *end.last_mut().expect("the prefix is not empty") += 1;
        let create = Some(Create { key: prefix.to_owned().into(), range_end: end.into() });
        let requests = stream::iter(vec![WatchRequest { create }; count]).chain(stream::pending());
        let mut grpc = Grpc::new(etcd.0.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await.expect("etcd accepts a connection");
        let method = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let responses = grpc.streaming(Request::new(requests), method, ProstCodec::new()).await;
        let mut watchers =
            Watchers { responses: responses.expect("etcd opens a watch").into_inner(), count };
        for id in 0..count {
            let response = watchers.response().await.expect("etcd creates a watcher");
            assert!(response.created && response.watch_id == id as i64, "unexpected: {response:?}");
        }
        watchers
    }

    /// Waits for a response, and passes on the watcher's number, the key and the value of each of its events.
    pub async fn receive(
        &mut self,
        mut event: impl FnMut(usize, &[u8], &[u8]),
    ) -> Result<(), String> {
        let response = self.response().await?;
        for pair in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            event(response.watch_id as usize, &pair.key, &pair.value);
        }
        Ok(())
    }

    async fn response(&mut self) -> Result<WatchResponse, String> {
        match self.responses.message().await.map_err(|status| status.to_string())? {
            Some(response) if !response.canceled => Ok(response),
            _ => Err("etcd ended the watch".into()),
        }
    }
}

/// Grants a lease and returns its id.
pub async fn grant(etcd: &Etcd) -> i64 {
    let lease = unary::<_, Granted>(
        &etcd.0,
        "/etcdserverpb.Lease/LeaseGrant",
        Grant { ttl: LEASE_SECONDS },
    )
    .await;
    lease.expect("etcd grants a lease").id
}

/// Waits for a lock, and returns the key that releases it.
pub async fn lock(etcd: &Etcd, name: Bytes, lease: i64) -> Bytes {
    let locked = unary::<_, Locked>(&etcd.0, "/v3lockpb.Lock/Lock", Lock { name, lease }).await;
    locked.expect("etcd grants the lock").key
}

pub async fn unlock(etcd: &Etcd, key: Bytes) {
    unary::<_, ()>(&etcd.0, "/v3lockpb.Lock/Unlock", Unlock { key })
        .await
        .expect("etcd releases the lock");
}

// The required subset of etcd's `rpc.proto`, `kv.proto` and `v3lock.proto`.

#[derive(Clone, PartialEq, Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<Create>,
}

#[derive(Clone, PartialEq, Message)]
struct Create {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct WatchResponse {
    #[prost(int64, tag = "2")]
    watch_id: i64,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    kv: Option<Pair>,
}

#[derive(Clone, PartialEq, Message)]
struct Grant {
    #[prost(int64, tag = "1")]
    ttl: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Granted {
    #[prost(int64, tag = "2")]
    id: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Lock {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(int64, tag = "2")]
    lease: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Locked {
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Unlock {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}
