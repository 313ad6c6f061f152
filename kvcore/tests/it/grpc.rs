//! Tests of the public gRPC services, with a client that builds its messages from server
//! reflection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use futures::{Stream, StreamExt, stream};
use kvcore::api::{CallOptions, Client};
use kvcore_types::{Kind, PartitionId, Token};
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::{Value, json};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_types::StatusExt;

use crate::cluster::{Cluster, eventually, start_with_quota};

/// A pass-through codec for sending arbitrary bytes.
#[derive(Clone, Copy, Default)]
pub struct RawCodec;

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = RawCodec;
    type Decoder = RawCodec;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> RawCodec {
        RawCodec
    }
}

/// A dynamic client that gets the schema from server reflection.
struct ReflectionClient {
    channel: Channel,
    pool: DescriptorPool,
    services: Vec<String>,
}

impl ReflectionClient {
    async fn connect(address: &str) -> ReflectionClient {
        let channel = Channel::from_shared(format!("http://{address}")).unwrap();
        // Small windows make an unread stream stall quickly.
        let channel = channel.initial_stream_window_size(64 * 1024);
        let channel = channel.initial_connection_window_size(64 * 1024);
        let channel = channel.connect().await.unwrap();
        let mut pool = DescriptorPool::new();
        let MessageResponse::ListServicesResponse(list) =
            reflect(&channel, MessageRequest::ListServices(String::new())).await
        else {
            panic!("no list of services");
        };
        let services = list.service.into_iter().map(|service| service.name).collect();
        for service in ["distkv.v1.Kv", "distkv.v1.Cluster"] {
            let query = MessageRequest::FileContainingSymbol(service.to_owned());
            let MessageResponse::FileDescriptorResponse(files) = reflect(&channel, query).await
            else {
                panic!("{service} is not described");
            };
            for file in files.file_descriptor_proto {
                let file = FileDescriptorProto::decode(file.as_slice()).unwrap();
                pool.add_file_descriptor_proto(file).unwrap();
            }
        }
        ReflectionClient { channel, pool, services }
    }

    fn method(&self, name: &str) -> MethodDescriptor {
        let mut services = self.pool.services();
        services.find_map(|s| s.methods().find(|method| method.name() == name)).unwrap()
    }

    /// Starts a call with a streaming request body.
    async fn open(
        &self,
        method: &MethodDescriptor,
        body: impl Stream<Item = Bytes> + Send + 'static,
        timeout: Option<Duration>,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut grpc = tonic::client::Grpc::new(self.channel.clone())
            .max_decoding_message_size(64 << 20)
            .max_encoding_message_size(64 << 20);
        grpc.ready().await.unwrap();
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let mut request = Request::new(body);
        timeout.into_iter().for_each(|timeout| request.set_timeout(timeout));
        Ok(grpc.streaming(request, path.parse().unwrap(), RawCodec).await?.into_inner())
    }

    /// Calls a method with raw bytes and collects the response messages.
    async fn call_raw(&self, method: &MethodDescriptor, body: Bytes) -> Result<Vec<Bytes>, Status> {
        let body = stream::iter([body]);
        let responses = self.open(method, body, Some(Duration::from_secs(10))).await?;
        let responses: Vec<_> = responses.collect().await;
        responses.into_iter().collect()
    }

    /// Starts a full scan without reading from it.
    async fn scan(&self, timeout: Option<Duration>) -> Result<Streaming<Bytes>, Status> {
        self.open(&self.method("Scan"), stream::iter([Bytes::new()]), timeout).await
    }

    /// Calls a method with a JSON request and returns JSON responses.
    async fn call(&self, name: &str, request: Value) -> Result<Vec<Value>, Status> {
        let method = self.method(name);
        let request = DynamicMessage::deserialize(method.input(), request).unwrap();
        let responses = self.call_raw(&method, request.encode_to_vec().into()).await?;
        Ok(responses.into_iter().map(|response| to_json(method.output(), response)).collect())
    }

    async fn unary(&self, name: &str, request: Value) -> Result<Value, Status> {
        let mut responses = self.call(name, request).await?;
        assert_eq!(responses.len(), 1);
        Ok(responses.remove(0))
    }
}

async fn reflect(channel: &Channel, query: MessageRequest) -> MessageResponse {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(query) };
    let mut client = ServerReflectionClient::new(channel.clone());
    let requests = futures::stream::iter([request]);
    let mut responses = client.server_reflection_info(requests).await.unwrap().into_inner();
    responses.message().await.unwrap().unwrap().message_response.unwrap()
}

fn to_json(kind: MessageDescriptor, bytes: Bytes) -> Value {
    serde_json::to_value(DynamicMessage::decode(kind, bytes).unwrap()).unwrap()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// The reason and metadata of a status's `ErrorInfo`.
fn error_info(status: &Status) -> (String, BTreeMap<String, String>) {
    let details = status.get_error_details();
    let info = details.error_info().unwrap_or_else(|| panic!("no details: {status:?}"));
    assert_eq!(info.domain, "distkv");
    (info.reason.clone(), info.metadata.clone().into_iter().collect())
}

#[track_caller]
fn assert_status(status: &Status, code: Code, reason: &str) {
    assert_eq!((status.code(), error_info(status).0.as_str()), (code, reason));
}

#[track_caller]
pub fn assert_code<T>(result: Result<T, Status>, code: Code) {
    assert_eq!(result.err().map(|status| status.code()), Some(code));
}

pub async fn channel(cluster: &Cluster, node: usize) -> Channel {
    let address = format!("http://{}", cluster.node(node).address());
    Channel::from_shared(address).unwrap().connect().await.unwrap()
}

/// `key` in base64, the JSON encoding of bytes.
const KEY: &str = "a2V5";

#[test]
fn a_reflection_client_can_use_the_api() {
    let cluster = Cluster::start(3, 8, false);
    runtime().block_on(async {
        let addresses: Vec<String> = cluster.endpoints().split(',').map(str::to_owned).collect();
        let client = ReflectionClient::connect(&addresses[0]).await;
        let other = ReflectionClient::connect(&addresses[2]).await;
        for service in ["distkv.v1.Kv", "distkv.v1.Cluster", "grpc.health.v1.Health"] {
            assert!(client.services.iter().any(|name| name == service), "{:?}", client.services);
        }
        let mut health = HealthClient::new(client.channel.clone());
        let query = HealthCheckRequest { service: "distkv.v1.Kv".to_owned() };
        assert_eq!(health.check(query).await.unwrap().into_inner().status, 1, "serving");

        assert_eq!(client.unary("Get", json!({"key": KEY})).await.unwrap(), json!({}));
        let put = client.unary("Put", json!({"key": KEY, "value": "dmFsdWU="})).await.unwrap();
        let entry = json!({"entry": {"value": "dmFsdWU=", "revision": put["revision"]}});
        for nearest in [false, true] {
            let get = json!({"key": KEY, "nearest": nearest});
            assert_eq!(other.unary("Get", get).await.unwrap(), entry);
        }
        let absent = json!({"key": KEY, "value": "", "ifRevision": "0"});
        let conflict = other.unary("Put", absent).await.unwrap_err();
        assert_eq!(conflict.code(), Code::Aborted);
        let (reason, metadata) = error_info(&conflict);
        assert_eq!((reason.as_str(), metadata["maybe_applied"].as_str()), ("CONFLICT", "false"));
        assert_eq!(json!(metadata["revision"]), put["revision"]);

        let batch = json!({"changes": [
            {"key": "YQ==", "value": "MQ=="}, {"key": "Yg==", "value": ""}, {"key": KEY},
        ]});
        let results = client.unary("Batch", batch).await.unwrap();
        assert_eq!(results["results"][2], json!({"delete": {"existed": true}}));
        assert!(results["results"][0]["put"]["revision"].is_string());
        let many = other.unary("GetMany", json!({"keys": ["Yg==", KEY, "YQ=="]})).await.unwrap();
        assert_eq!(many["results"][1], json!({}));
        assert_eq!(many["results"][2]["entry"]["value"], "MQ==");
        let scanned = other.call("Scan", json!({"reverse": true})).await.unwrap();
        let keys: Vec<&Value> = scanned
            .iter()
            .flat_map(|page| page["pairs"].as_array().unwrap().iter().map(|pair| &pair["key"]))
            .collect();
        assert_eq!(keys, ["Yg==", "YQ=="]);
        let narrowed = json!({"prefix": "Yg==", "start": "YQ==", "keysOnly": true});
        assert_eq!(client.unary("Scan", narrowed).await.unwrap()["pairs"][0]["key"], "Yg==");
        assert!(client.unary("Describe", json!({})).await.unwrap()["json"].is_string());
        assert_eq!(client.unary("Routes", json!({})).await.unwrap()["partitions"], 8);
    });
    cluster.close();
}

#[test]
fn a_retry_at_another_node_applies_once() {
    let cluster = Cluster::start(3, 8, false);
    runtime().block_on(async {
        let mut responses = Vec::new();
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        let not_after = (now.as_millis() as u64 + 60_000).to_string();
        for address in cluster.endpoints().split(',') {
            let client = ReflectionClient::connect(address).await;
            let attempt = json!({
                "session": "77", "sequence": "1", "lowestUnanswered": "1", "notAfterMs": not_after,
            });
            let put = json!({"key": KEY, "value": "", "attempt": attempt});
            responses.push(client.unary("Put", put).await.unwrap()["revision"].clone());
            let late = json!({
                "session": "77", "sequence": "2", "lowestUnanswered": "1", "notAfterMs": "1",
            });
            let late = json!({"key": KEY, "value": "", "attempt": late});
            let expired = client.unary("Put", late).await.unwrap_err();
            assert_eq!(expired.code(), Code::FailedPrecondition);
            assert_eq!(error_info(&expired).0, "SESSION_EXPIRED");
            let no_session = json!({"key": KEY, "value": "", "attempt": {"session": "0"}});
            let refused = client.unary("Put", no_session).await.unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument);
        }
        assert_eq!(responses, ["1", "1", "1"], "retries return the first response");

        let mut responses = Vec::new();
        for address in cluster.endpoints().split(',') {
            let client = ReflectionClient::connect(address).await;
            let attempt = json!({
                "session": "78", "sequence": "1", "lowestUnanswered": "1", "notAfterMs": not_after,
            });
            // Keys of several partitions.
            let changes = json!([
                {"key": KEY}, {"key": "YQ==", "value": "MQ=="}, {"key": "Yg==", "value": ""},
                {"key": "Yw==", "value": ""}, {"key": "ZA==", "value": ""},
            ]);
            let batch = json!({"changes": changes, "attempt": attempt});
            responses.push(client.unary("Batch", batch).await.unwrap());
            let no_session = json!({"changes": changes, "attempt": {"session": "0"}});
            let refused = client.unary("Batch", no_session).await.unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument);
            let late = json!({
                "session": "78", "sequence": "2", "lowestUnanswered": "1", "notAfterMs": "1",
            });
            let whole = json!({"changes": changes, "attempt": late});
            let expired = client.unary("Batch", whole).await.unwrap_err();
            assert_status(&expired, Code::FailedPrecondition, "SESSION_EXPIRED");
            assert_eq!(error_info(&expired).1["maybe_applied"], "true");
            let parts = json!({"changes": changes, "attempt": late, "byPartition": true});
            let expired = client.unary("Batch", parts).await.unwrap();
            let problem = &expired["results"][0]["problem"];
            assert_eq!((&problem["code"], &problem["maybeApplied"]), (&json!(19), &json!(true)));
            assert_eq!(problem["retryable"], Value::Null, "JSON omits false");
        }
        assert_eq!(responses[0]["results"][0], json!({"delete": {"existed": true}}));
        assert!(responses.iter().all(|response| *response == responses[0]), "{responses:?}");
    });
    cluster.close();
}

#[test]
fn reads_report_their_consistency_even_for_missing_keys() {
    let cluster = Cluster::start(1, 4, false);
    runtime().block_on(async {
        let client = ReflectionClient::connect(&cluster.endpoints()).await;
        let stale = json!("CONSISTENCY_STALE");
        let get = client.unary("Get", json!({"key": KEY, "consistency": stale})).await.unwrap();
        assert_eq!(get, json!({"consistency": stale}));
        let many = json!({"keys": [KEY], "consistency": stale});
        let many = client.unary("GetMany", many).await.unwrap();
        assert_eq!(many["results"], json!([{"consistency": stale}]));
        client.unary("Put", json!({"key": KEY, "value": ""})).await.unwrap();
        let pages = client.call("Scan", json!({"consistency": stale})).await.unwrap();
        assert!(!pages.is_empty() && pages.iter().all(|page| page["consistency"] == stale));
        let pages = client.call("Scan", json!({})).await.unwrap();
        assert!(pages.iter().all(|page| page["consistency"] == Value::Null), "linearizable");
    });
    cluster.close();
}

#[test]
fn a_timeout_reports_deadline_exceeded_and_maybe_applied() {
    let cluster = Cluster::start(1, 4, false);
    runtime().block_on(async {
        let client = ReflectionClient::connect(&cluster.endpoints()).await;
        let put = client.method("Put");
        // On a busy machine, the client's own timer may fire first, without the server's error details.
        let mut statuses = Vec::new();
        while !statuses.iter().any(|status: &Status| status.code() == Code::DeadlineExceeded) {
            let deadline = Some(Duration::from_secs(1));
            statuses.push(client.open(&put, stream::pending(), deadline).await.unwrap_err());
            assert!(statuses.len() < 20, "{statuses:?}");
        }
        let (reason, metadata) = error_info(statuses.last().unwrap());
        assert_eq!((reason.as_str(), metadata["maybe_applied"].as_str()), ("TIMEOUT", "true"));
        let default_timeout = client.open(&put, stream::pending(), None).await.unwrap_err();
        assert_status(&default_timeout, Code::DeadlineExceeded, "TIMEOUT");
    });
    cluster.close();
}

/// Puts 40,000 small keys: more pages than can be buffered for a stalled reader.
fn fill(client: &Client) {
    for part in 0..4 {
        let pair = |number| (Bytes::from(format!("{part}-{number:04}")), Bytes::from_static(b"v"));
        let puts = client.put_many((0..10_000).map(pair).collect(), CallOptions::default());
        assert!(puts.wait().unwrap().iter().all(Result::is_ok));
    }
}

#[test]
fn a_deadline_covers_the_whole_scan() {
    let cluster = Cluster::start(1, 1, false);
    fill(&cluster.client(0));
    runtime().block_on(async {
        let client = ReflectionClient::connect(&cluster.endpoints()).await;
        let deadline = Duration::from_secs(2);
        let mut slow = client.scan(Some(deadline)).await.unwrap();
        slow.next().await.unwrap().unwrap();
        tokio::time::sleep(deadline).await;
        let rest: Vec<_> = slow.collect().await;
        let status = rest.last().unwrap().as_ref().unwrap_err();
        assert_status(status, Code::DeadlineExceeded, "TIMEOUT");
        let whole: Vec<_> = client.scan(None).await.unwrap().collect().await;
        assert!(whole.iter().all(Result::is_ok), "a scan without a deadline completes");
    });
    cluster.close();
}

#[test]
fn a_scan_larger_than_the_memory_quota_completes() {
    let node = start_with_quota(2 * 1024 * 1024, Some(1));
    fill(&node.client().unwrap());
    runtime().block_on(async {
        let client = ReflectionClient::connect(&node.address()).await;
        let pages = client.call("Scan", json!({})).await.unwrap();
        let pairs = pages.iter().map(|page| page["pairs"].as_array().unwrap().len());
        assert_eq!(pairs.sum::<usize>(), 40_000);
    });
    node.close().unwrap();
}

#[test]
fn a_scan_buffers_one_large_value_at_a_time() {
    const PARTITIONS: u16 = 64;
    let node = start_with_quota(16 * 1024 * 1024, Some(PARTITIONS));
    // One value per partition, in total twice the memory quota.
    let value = Bytes::from(vec![7; 512 * 1024]);
    let mut empty_partitions: BTreeSet<_> = (0..PARTITIONS).map(PartitionId).collect();
    let keys = (0..).map(|number: u64| Bytes::from(number.to_string()));
    for key in
        keys.filter(|key| empty_partitions.remove(&Token::of(key).partition(PARTITIONS))).take(64)
    {
        let put = node.client().unwrap().put(key, value.clone(), CallOptions::default());
        put.wait().unwrap();
    }
    runtime().block_on(async {
        let client = ReflectionClient::connect(&node.address()).await;
        let first = client.call("Scan", json!({"limit": "1"})).await.unwrap();
        assert_eq!(first.len(), 1);
        let pages: Vec<_> = client.scan(None).await.unwrap().collect().await;
        let bytes = pages.into_iter().map(|page| page.unwrap().len());
        assert!(bytes.sum::<usize>() > usize::from(PARTITIONS) * value.len());
    });
    node.close().unwrap();
}

#[test]
fn open_scans_are_limited_per_connection() {
    let cluster = Cluster::start(1, 1, false);
    fill(&cluster.client(0));
    runtime().block_on(async {
        let reader = ReflectionClient::connect(&cluster.endpoints()).await;
        let other = ReflectionClient::connect(&cluster.endpoints()).await;
        let mut open = Vec::new();
        for _ in 0..56 {
            open.push(reader.scan(None).await.unwrap());
        }
        let few = json!({"limit": 3});
        let refused = reader.call("Scan", few.clone()).await.unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted);
        let (reason, metadata) = error_info(&refused);
        assert_eq!((reason.as_str(), metadata["retryable"].as_str()), ("OVERLOADED", "true"));
        let metrics = cluster.node(0).metrics().await.unwrap();
        assert!(metrics.contains("\ndistkv_requests_rejected_total 1\n"), "{metrics}");
        other.unary("Get", json!({"key": KEY})).await.unwrap();
        other.call("Scan", few.clone()).await.unwrap();
        drop(open);
        let deadline = tokio::time::Instant::now() + crate::cluster::TIMEOUT;
        while let Err(status) = reader.call("Scan", few.clone()).await {
            assert_eq!(status.code(), Code::ResourceExhausted, "{status:?}");
            assert!(tokio::time::Instant::now() < deadline, "scan slots were not released");
        }
    });
    cluster.close();
}

#[test]
fn responses_count_against_the_memory_quota() {
    let node = start_with_quota(1024 * 1024, None);
    runtime().block_on(async {
        let client = ReflectionClient::connect(&node.address()).await;
        let value = "AAAA".repeat(200 * 1024);
        client.unary("Put", json!({"key": KEY, "value": value})).await.unwrap();
        let get = client.unary("Get", json!({"key": KEY})).await.unwrap();
        assert_eq!(get["entry"]["value"], value);
        let get_many = client.method("GetMany");
        let get_both = |by_partition: bool| {
            let both = json!({"keys": [KEY, KEY], "byPartition": by_partition});
            let both = DynamicMessage::deserialize(get_many.input(), both).unwrap().encode_to_vec();
            stream::iter([Bytes::from(both)])
        };
        let timeout = Some(Duration::from_secs(2));
        let mut both = client.open(&get_many, get_both(true), timeout).await.unwrap();
        let many = to_json(get_many.output(), both.next().await.unwrap().unwrap());
        for result in many["results"].as_array().unwrap() {
            assert_eq!(result["problem"]["code"], Kind::Overloaded.code());
            assert_eq!(result["problem"]["retryable"], true);
        }
        client.unary("GetMany", json!({"keys": [KEY]})).await.unwrap();
        let large = json!({"key": KEY, "value": "AAAA".repeat(400 * 1024)});
        let refused = client.unary("Put", large).await.unwrap_err();
        assert_status(&refused, Code::ResourceExhausted, "OVERLOADED");
        let metrics = node.metrics().await.unwrap();
        assert!(metrics.contains("\ndistkv_requests_rejected_total 1\n"), "{metrics}");
        let refused = client.open(&get_many, get_both(false), timeout).await.unwrap_err();
        assert_status(&refused, Code::ResourceExhausted, "OVERLOADED");
        client.call("Scan", json!({})).await.unwrap();
    });
    node.close().unwrap();
}

#[test]
fn unread_responses_hold_their_memory_quota() {
    let node = start_with_quota(4 * 1024 * 1024, None);
    runtime().block_on(async {
        let reader = ReflectionClient::connect(&node.address()).await;
        let other = ReflectionClient::connect(&node.address()).await;
        // 1.5 MiB.
        let value = "AAAA".repeat(512 * 1024);
        other.unary("Put", json!({"key": KEY, "value": value})).await.unwrap();
        let method = other.method("Get");
        let get = json!({"key": KEY});
        let get = DynamicMessage::deserialize(method.input(), get).unwrap().encode_to_vec();
        let get = || stream::iter([Bytes::from(get.clone())]);
        let mut unread = Vec::new();
        for _ in 0..2 {
            unread.push(reader.open(&method, get(), None).await.unwrap());
        }
        let short_timeout = Some(Duration::from_secs(1));
        let refused = other.open(&method, get(), short_timeout).await.unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
        other.unary("Put", json!({"key": "YQ==", "value": ""})).await.unwrap();
        // Read concurrently: an unread stream may occupy the whole connection window.
        let read = unread.into_iter().map(StreamExt::collect::<Vec<_>>);
        for response in futures::future::join_all(read).await {
            assert!(response.iter().all(Result::is_ok));
        }
        other.unary("Get", json!({"key": KEY})).await.unwrap();
        // Disconnecting without reading also releases the quota.
        let first = reader.open(&method, get(), None).await.unwrap();
        let second = reader.open(&method, get(), None).await.unwrap();
        drop((first, second, reader));
        other.unary("Get", json!({"key": KEY})).await.unwrap();
    });
    node.close().unwrap();
}

#[test]
fn get_many_limits_the_response_size_and_reports_omitted_values() {
    let cluster = Cluster::start(1, 1, false);
    runtime().block_on(async {
        let client = ReflectionClient::connect(&cluster.endpoints()).await;
        // 3 MiB each.
        let value = "AAAA".repeat(1024 * 1024);
        let keys: Vec<String> = (0..8).map(|number| format!("a2V{number}")).collect();
        for key in &keys {
            client.unary("Put", json!({"key": key, "value": value})).await.unwrap();
        }
        let many = client.unary("GetMany", json!({"keys": keys})).await.unwrap();
        let results = many["results"].as_array().unwrap();
        let returned = results.iter().filter(|result| result["entry"]["value"] == value).count();
        assert!((3..=5).contains(&returned), "{returned} of 3 MiB each");
        let missing = results.iter().filter(|r| r["problem"]["code"] == Kind::TooLarge.code());
        assert_eq!(missing.count(), keys.len() - returned);
    });
    cluster.close();
}

#[test]
fn malformed_requests_get_a_status_and_the_node_keeps_serving() {
    let cluster = Cluster::start(1, 4, false);
    runtime().block_on(async {
        let client = ReflectionClient::connect(&cluster.endpoints()).await;
        let code = async |name: &str, request: Value| {
            let status = client.call(name, request).await.unwrap_err();
            (status.code(), error_info(&status).0)
        };
        let invalid = || (Code::InvalidArgument, "INVALID_ARGUMENT".to_owned());
        assert_eq!(code("Get", json!({"key": ""})).await, invalid());
        let unknown = code("Get", json!({"key": KEY, "consistency": 9})).await;
        assert_eq!(unknown, (Code::Unimplemented, "UNSUPPORTED".to_owned()));
        let too_large = || (Code::OutOfRange, "TOO_LARGE".to_owned());
        let long = "AAAA".repeat(16 * 1024);
        assert_eq!(code("Get", json!({"key": long})).await, too_large());
        let large = "AAAA".repeat(3 * 1024 * 1024);
        assert_eq!(code("Put", json!({"key": KEY, "value": large})).await, too_large());

        let get = client.method("Get");
        let unknown_field = [b"\x0a\x03key".as_slice(), b"\xfa\x3f\x02hi"].concat();
        assert_eq!(client.call_raw(&get, unknown_field.into()).await.unwrap(), [Bytes::new()]);
        let giant = client.call_raw(&get, Bytes::from(vec![0; 21 << 20])).await.unwrap_err();
        assert_eq!((giant.code(), error_info(&giant).0), too_large());
        let broken = client.call_raw(&get, b"\x0a\x7fshort".as_slice().into()).await.unwrap_err();
        assert_eq!((broken.code(), error_info(&broken).0), invalid());
        let mut state = 1_u64;
        for length in 1..200 {
            let noise = (0..length).map(|_| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                state.to_be_bytes()[0]
            });
            let noise: Vec<u8> = noise.collect();
            for name in ["Get", "Put", "Batch", "Scan", "Manage"] {
                // Random bytes may decode to a message with a condition, an expired session or an unknown member.
                if let Err(status) =
                    client.call_raw(&client.method(name), noise.clone().into()).await
                {
                    let expected = match error_info(&status).0.as_str() {
                        "INVALID_ARGUMENT" => Code::InvalidArgument,
                        "UNSUPPORTED" => Code::Unimplemented,
                        "NOT_FOUND" => Code::NotFound,
                        "CONFLICT" => Code::Aborted,
                        "SESSION_EXPIRED" => Code::FailedPrecondition,
                        other => panic!("{other} for {name} of {noise:?}: {status:?}"),
                    };
                    assert_eq!(status.code(), expected, "{status:?}");
                }
            }
        }
        client.unary("Put", json!({"key": KEY, "value": ""})).await.unwrap();
        drop(client);
    });
    cluster.close();
}

#[test]
fn a_node_without_a_quorum_is_alive_but_not_serving() {
    let mut cluster = Cluster::start(2, 1, true);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let endpoint = Channel::from_shared(format!("http://{}", cluster.node(0).address())).unwrap();
    let mut health = HealthClient::new(runtime.block_on(endpoint.connect()).unwrap());
    let mut serves = |service: &str| {
        let response =
            runtime.block_on(health.check(HealthCheckRequest { service: service.into() }));
        response.unwrap().into_inner().status() == ServingStatus::Serving
    };
    eventually("it serves", || serves(""));
    cluster.stop(1);
    eventually("it does not serve", || !serves(""));
    assert!(serves("liveness"));
    cluster.restart(1);
    eventually("it serves again", || serves(""));
    cluster.close();
}

#[test]
fn commits_and_increments_apply_once_at_any_node() {
    let cluster = Cluster::start(3, 8, false);
    runtime().block_on(async {
        let client = ReflectionClient::connect(&cluster.node(0).address()).await;
        let other = ReflectionClient::connect(&cluster.node(2).address()).await;
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        let not_after = (now.as_millis() + 600_000).to_string();
        let attempt =
            |sequence| json!({"session": "7", "sequence": sequence, "notAfterMs": not_after});
        // "a" to "e".
        let keys = ["YQ==", "Yg==", "Yw==", "ZA==", "ZQ=="];
        let checks = keys.map(|key| json!({"key": {"key": key}}));
        let writes = keys.map(|key| json!({"key": key, "value": "NDE="}));
        let commit =
            |sequence| json!({"checks": checks, "writes": writes, "attempt": attempt(sequence)});
        let first = client.unary("Commit", commit(1)).await.unwrap();
        assert!(first["results"][4]["put"]["revision"].is_string(), "{first}");
        assert_eq!(other.unary("Commit", commit(1)).await.unwrap(), first);
        let conflict = other.unary("Commit", commit(2)).await.unwrap_err();
        let (reason, metadata) = error_info(&conflict);
        assert_eq!((conflict.code(), reason.as_str()), (Code::Aborted, "CONFLICT"));
        let failed: usize = metadata["check"].parse().unwrap();
        assert_eq!(json!(metadata["revision"]), first["results"][failed]["put"]["revision"]);
        let empty_check = json!({"checks": [{}], "writes": [{"key": "YQ=="}]});
        assert_eq!(
            client.unary("Commit", empty_check).await.unwrap_err().code(),
            Code::InvalidArgument
        );

        for node in [&client, &other] {
            let increment = json!({"key": "YQ==", "attempt": attempt(3)});
            assert_eq!(node.unary("Increment", increment).await.unwrap()["value"], "42");
        }
        assert_eq!(client.unary("Count", json!({})).await.unwrap()["count"], "5");
        let refused = client.unary("DeletePrefix", json!({})).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert_eq!(
            client.unary("DeletePrefix", json!({"allowAll": true})).await.unwrap()["deleted"],
            "5"
        );
    });
    cluster.close();
}
