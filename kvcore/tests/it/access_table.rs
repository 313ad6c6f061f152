//! Every RPC and link message against every kind of credentials, at the leader and at a node that forwards.

use std::collections::BTreeSet;

use kvcore::api::{AccessChange, Bytes, Kind, Permission};
use kvcore_rpc::message::{self, DESCRIPTORS, Hello};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::{Value, json};
use tonic::{Code, Status};

use self::Privilege::{Admin, AnyWrite, Backup, Node, Nothing, Read, ReadWrite, User, Write};
use crate::cluster::{block_on, long_timeout};
use crate::grpc::RawCodec;
use crate::tls_cluster::{Connection, Link, Login, TestCa, TlsCluster};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Privilege {
    Nothing,
    User,
    Read,
    Write,
    ReadWrite,
    /// Write permission on any prefix.
    AnyWrite,
    Backup,
    Admin,
    Node,
}

const QUEUE: &str = r#"{"queue": "a2V5"}"#;
const JOB: &str = r#"{"queue": "a2V5", "id": "00000000000000000000000000000000"}"#;
const CLAIM: &str = r#"{"claim": {"queue": "a2V5", "id": "00000000000000000000000000000000", "token": 1, "attempts": 1}}"#;

/// `Peer.Link` is covered by `MESSAGES`. In base64, `a2V5` is "key" and `a2V6` is "kez".
const RPCS: &[(&str, &str, Privilege)] = &[
    ("distkv.v1.Kv.Get", r#"{"key": "a2V5"}"#, Read),
    ("distkv.v1.Kv.GetMany", r#"{"keys": ["a2V5"]}"#, Read),
    ("distkv.v1.Kv.Scan", r#"{"prefix": "a2V5"}"#, Read),
    ("distkv.v1.Kv.Scan", "{}", Admin),
    ("distkv.v1.Kv.Put", r#"{"key": "a2V5"}"#, Write),
    ("distkv.v1.Kv.Delete", r#"{"key": "a2V5"}"#, Write),
    ("distkv.v1.Kv.Batch", r#"{"changes": [{"key": "a2V5"}]}"#, Write),
    ("distkv.v1.Kv.Commit", r#"{"writes": [{"key": "a2V5"}]}"#, Write),
    (
        "distkv.v1.Kv.Commit",
        r#"{"checks": [{"range": {"start": "a2V5NA==", "end": "a2V6"}}]}"#,
        Read,
    ),
    ("distkv.v1.Kv.Increment", r#"{"key": "a2V5MQ=="}"#, ReadWrite),
    ("distkv.v1.Kv.Count", r#"{"prefix": "a2V5MQ=="}"#, Read),
    ("distkv.v1.Kv.Count", "{}", Admin),
    // No key has this prefix, so only the scan is made. The deletes are batches.
    ("distkv.v1.Kv.DeletePrefix", r#"{"prefix": "a2V5Mw=="}"#, Read),
    ("distkv.v1.Kv.Commit", r#"{"writes": [{"add": {"key": "a2V5MQ==", "by": 1}}]}"#, ReadWrite),
    ("distkv.v1.Kv.TakeSnapshot", "{}", User),
    ("distkv.v1.Kv.ReleaseSnapshot", r#"{"snapshot": "AAAAAAAAAAAAAAAAAAAAAA=="}"#, User),
    ("distkv.v1.Coordination.Watch", r#"{"key": "a2V5"}"#, Read),
    ("distkv.v1.Coordination.Watch", r#"{"prefix": ""}"#, Admin),
    (
        "distkv.v1.Coordination.Write",
        r#"{"writes": [{"key": "a2V5NQ==", "value": "", "expiry": {"ttl_ms": 9}}]}"#,
        Write,
    ),
    ("distkv.v1.Coordination.GetTtl", r#"{"key": "a2V5"}"#, Read),
    ("distkv.v1.Coordination.WriteKeepingTtl", r#"{"writes": [{"key": "a2V5"}]}"#, Write),
    ("distkv.v1.Coordination.IncrementKeepingTtl", r#"{"key": "a2V5MQ=="}"#, ReadWrite),
    ("distkv.v1.Coordination.SetTtl", r#"{"key": "a2V5"}"#, Write),
    ("distkv.v1.Coordination.GrantLease", r#"{"ttl_ms": 100}"#, AnyWrite),
    ("distkv.v1.Coordination.RenewLease", r#"{"lease": 1}"#, AnyWrite),
    ("distkv.v1.Coordination.RevokeLease", r#"{"lease": 1}"#, AnyWrite),
    // Its key begins with `_locks/`.
    ("distkv.v1.Coordination.Lock", r#"{"name": "a2V5", "ttl_ms": 100}"#, Admin),
    // Their keys begin with `_queues/`.
    ("distkv.v1.Queues.Enqueue", QUEUE, Admin),
    ("distkv.v1.Queues.EnqueueOnce", r#"{"job": {"queue": "a2V5"}, "key": "aw=="}"#, Admin),
    ("distkv.v1.Queues.ReleaseJob", CLAIM, Admin),
    ("distkv.v1.Queues.ListQueues", "{}", Admin),
    ("distkv.v1.Queues.RequeueDeadJobs", QUEUE, Admin),
    ("distkv.v1.Queues.Claim", QUEUE, Admin),
    ("distkv.v1.Queues.RenewClaim", CLAIM, Admin),
    ("distkv.v1.Queues.Ack", CLAIM, Admin),
    ("distkv.v1.Queues.Retry", CLAIM, Admin),
    ("distkv.v1.Queues.GetQueueStats", QUEUE, Admin),
    ("distkv.v1.Queues.ListDeadJobs", QUEUE, Admin),
    ("distkv.v1.Queues.RequeueJob", JOB, Admin),
    ("distkv.v1.Queues.DeleteJob", JOB, Admin),
    ("distkv.v1.Queues.CommitJobs", r#"{"jobs": [{"queue": "a2V5"}]}"#, Admin),
    ("distkv.v1.Queues.CommitJobs", r#"{"writes": [{"key": "a2V5"}]}"#, Write),
    ("distkv.v1.Queues.CommitJobs", "{}", User),
    ("distkv.v1.Cluster.Colocate", r#"{"prefix": "Zy8="}"#, Admin),
    ("distkv.v1.Cluster.ListColocations", "{}", User),
    ("distkv.v1.Cluster.GetStatus", "{}", User),
    ("distkv.v1.Cluster.Describe", "{}", User),
    ("distkv.v1.Cluster.Routes", "{}", User),
    ("distkv.v1.Cluster.Plan", "{}", Admin),
    ("distkv.v1.Cluster.Manage", r#"{"tune": {}}"#, Admin),
    ("grpc.health.v1.Health.Check", "{}", Nothing),
    ("grpc.health.v1.Health.Watch", "{}", Nothing),
    ("grpc.reflection.v1.ServerReflection.ServerReflectionInfo", r#"{"list_services": ""}"#, User),
    (
        "grpc.reflection.v1alpha.ServerReflection.ServerReflectionInfo",
        r#"{"list_services": ""}"#,
        User,
    ),
];

const MESSAGES: &[(&str, &str, Privilege)] = &[
    ("execute", r#"{"get": {"key": "a2V5"}}"#, Read),
    ("execute", r#"{"get_many": {"keys": ["a2V5"]}}"#, Read),
    ("execute", r#"{"get_many": {"keys": ["a2V5", "a2V6"]}}"#, Admin),
    ("execute", r#"{"scan": {"start": "a2V5", "end": "a2V6"}}"#, Read),
    ("execute", r#"{"scan": {"start": "a2V5"}}"#, Admin),
    ("execute", r#"{"read_batch": {"keys": ["a2V5"]}}"#, Read),
    ("execute", r#"{"read_batch": {"keys": ["a2V5", "a2V6"]}}"#, Admin),
    ("execute", r#"{"read_batch": {"scans": [{"start": "a2V5", "end": "a2V6"}]}}"#, Read),
    ("execute", r#"{"read_batch": {"keys": ["a2V5"], "scans": [{"start": "a2V5"}]}}"#, Admin),
    ("execute", r#"{"put": {"key": "a2V5"}}"#, Write),
    ("execute", r#"{"delete": {"key": "a2V5"}}"#, Write),
    ("execute", r#"{"batch": {"changes": [{"key": "a2V5"}]}}"#, Write),
    ("execute", r#"{"batch": {"changes": [{"key": "a2V5"}, {"key": "a2V6"}]}}"#, Admin),
    ("execute", r#"{"increment": {"key": "a2V5"}}"#, ReadWrite),
    ("execute", r#"{"commit": {"checks": [{"key": {"key": "a2V5"}}]}}"#, Read),
    ("execute", r#"{"commit": {"checks": [{"range": {"start": "a2V5"}}]}}"#, Admin),
    ("execute", r#"{"commit": {"writes": [{"key": "a2V5"}]}}"#, Write),
    ("execute", r#"{"commit": {"writes": [{"key": "a2V5"}, {"key": "a2V6"}]}}"#, Admin),
    (
        "execute",
        r#"{"commit": {"checks": [{"key": {"key": "a2V5"}}], "writes": [{"key": "a2V5"}]}}"#,
        ReadWrite,
    ),
    ("execute", r#"{"validate": {"commit": {"checks": [{"key": {"key": "a2V5"}}]}}}"#, Read),
    ("execute", r#"{"reserve": {"commit": {"checks": [{"key": {"key": "a2V5"}}]}}}"#, Read),
    ("execute", r#"{"reserve": {"commit": {"writes": [{"key": "a2V5"}]}}}"#, Write),
    ("execute", r#"{"participate": {}}"#, Node),
    ("execute", r#"{"commit_expiring": {"writes": [{"key": "a2V5"}]}}"#, Write),
    ("execute", r#"{"coordinate": {"acquire": {"key": "a2V5"}}}"#, ReadWrite),
    ("execute", r#"{"batch_expiring": {"writes": [{"key": "a2V5"}]}}"#, Write),
    ("execute", r#"{"commit_keeping": {"writes": [{"key": "a2V5"}]}}"#, Write),
    ("execute", r#"{"commit_adding": {"writes": [{"key": "a2V5", "add": 1}]}}"#, ReadWrite),
    ("execute", r#"{"coordinate": {"increment": {"key": "a2V5"}}}"#, ReadWrite),
    ("execute", r#"{"coordinate": {"increment_within": {"key": "a2V5"}}}"#, ReadWrite),
    ("execute", r#"{"coordinate": {"set_ttl": {"key": "a2V5"}}}"#, Write),
    ("execute", r#"{"coordinate": {"read_ttls": {"keys": ["a2V5"]}}}"#, Read),
    ("execute", r#"{"coordinate": {"read_ttls": {"keys": ["a2V5", "a2V6"]}}}"#, Admin),
    ("execute", r#"{"coordinate": {"lease": {"renew": true}}}"#, AnyWrite),
    ("execute", r#"{"coordinate": {"lease": {"attach": 0}}}"#, Node),
    ("execute", r#"{"coordinate": {"lease": {"release": 0}}}"#, Node),
    ("execute", r#"{"coordinate": {"lease": {"describe": true}}}"#, Node),
    ("execute", r#"{"coordinate": {"subscribe": {"filter": {"key": "a2V5"}}}}"#, Read),
    ("execute", r#"{"coordinate": {"subscribe": {"filter": {}}}}"#, Admin),
    ("execute", r#"{"coordinate": {"poll": {"filters": [{"key": "a2V5"}]}}}"#, Read),
    ("execute", r#"{"coordinate": {"poll": {"filters": [{"key": "a2V5"}, {}]}}}"#, Admin),
    ("execute", r#"{"restore": {"check": true}}"#, Admin),
    ("execute", r#"{"restore": {"begin": 1}}"#, Admin),
    ("execute", r#"{"restore": {"thaw": true}}"#, Admin),
    ("execute", r#"{"coordinate": {"declare": {}}}"#, Node),
    ("execute", r#"{"coordinate": {"recall": {}}}"#, Node),
    ("execute", r#"{"coordinate": {"claim": {"queue": "a2V5"}}}"#, ReadWrite),
    ("execute", r#"{"coordinate": {"inspect_queue": {"queue": "a2V5"}}}"#, Read),
    ("read_snapshot", r#"{"release": true}"#, User),
    ("read_snapshot", r#"{"release": true, "owner": 1}"#, Node),
    ("colocate", "{}", User),
    ("colocate", r#"{"rule": {}}"#, Admin),
    ("colocate", r#"{"queue": "a2V5"}"#, Write),
    ("backup", r#"{"begin": 0}"#, Backup),
    ("backup", r#"{"read": {}}"#, Backup),
    ("backup", r#"{"keep": false}"#, Backup),
    ("backup", r#"{"pin": {}}"#, Node),
    ("backup", r#"{"view": {}}"#, Node),
    ("backup", r#"{"expire": {}}"#, Node),
    ("backup", r#"{"confirm": true}"#, Node),
    ("backup", r#"{"resolve": ""}"#, Node),
    ("operate", r#"{"usage": {}}"#, Admin),
    ("operate", r#"{"sample": {}}"#, Admin),
    ("operate", r#"{"clients": {}}"#, Admin),
    ("operate", r#"{"leases": {}}"#, Admin),
    ("operate", r#"{"lease_keys": {}}"#, Node),
    ("operate", r#"{"locks": {}}"#, Admin),
    ("operate", r#"{"disconnect": "nobody"}"#, Admin),
    ("operate", r#"{"revoke_leases": {}}"#, Admin),
    ("operate", r#"{"break_lock": {}}"#, Admin),
    ("operate", r#"{"compact": "1"}"#, Admin),
    ("operate", r#"{"compaction": "1"}"#, Admin),
    ("operate", r#"{"list_quotas": true}"#, Admin),
    ("operate", r#"{"rate_quota": {}}"#, Admin),
    ("operate", r#"{"size_quota": {}}"#, Admin),
    ("operate", r#"{"evicting_quota": {"prefix": "a2V5Nw==", "bytes": "1000000"}}"#, Write),
    (
        "operate",
        r#"{"evicting_quota": {"prefix": "a2V5Nw==", "bytes": "1000000", "replace": true}}"#,
        Admin,
    ),
    ("operate", r#"{"backup_done": "1"}"#, Backup),
    ("operate", r#"{"restore_prefix": {}}"#, Admin),
    ("operate", r#"{"recover": true}"#, Admin),
    ("operate", r#"{"recover_step": ""}"#, Node),
    ("operate", r#"{"clients": {}, "local": true}"#, Node),
    ("operate", r#"{"disconnect": "nobody", "local": true}"#, Node),
    ("route", "{}", User),
    ("describe", "{}", User),
    ("check", "{}", User),
    ("plan", "{}", Admin),
    ("manage", r#"{"tune": {}}"#, Admin),
    ("upgrade", "{}", Admin),
    ("upgrade", r#"{"finalize": true}"#, Admin),
    ("change_access", "{}", Admin),
    ("list_access", "{}", Admin),
    ("append", "{}", Node),
    ("ask_vote", "{}", Node),
    ("hand_over", "{}", Node),
    ("read_index", "{}", Node),
    ("ask_read_lease", "{}", Node),
    ("revoke_read_lease", "{}", Node),
    ("confirm", "{}", Node),
    ("quiesce", "{}", Node),
    ("snapshot_chunk", "{}", Node),
    ("snapshot_install", "{}", Node),
    ("join", "{}", Node),
    ("propose", "{}", Node),
    ("ping", "{}", Node),
    ("prepare_level", "{}", Node),
    ("sync_access", "{}", Node),
];

fn descriptors() -> DescriptorPool {
    let sets = [
        DESCRIPTORS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    DescriptorPool::decode(sets.concat().as_slice()).unwrap()
}

fn methods(pool: &DescriptorPool) -> Vec<MethodDescriptor> {
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

#[test]
fn the_tables_list_every_rpc_and_message() {
    let pool = descriptors();
    let defined: BTreeSet<_> =
        methods(&pool).iter().map(|method| method.full_name().to_owned()).collect();
    assert_eq!(
        defined,
        RPCS.iter().map(|row| row.0).chain(["distkv.v1.Peer.Link"]).map(String::from).collect()
    );
    let variants = |name| -> BTreeSet<_> {
        let oneof = pool.get_message_by_name(name).unwrap().oneofs().next().unwrap();
        oneof.fields().map(|field| field.name().to_owned()).collect()
    };
    assert_eq!(
        variants("distkv.v1.Request"),
        MESSAGES.iter().map(|row| row.0.to_owned()).collect()
    );
    for (request, message) in [("execute", "distkv.v1.Execute"), ("operate", "distkv.v1.Operate")] {
        let rows = MESSAGES.iter().filter(|row| row.0 == request);
        assert_eq!(
            variants(message),
            rows.map(|row| row.1.split('"').nth(1).unwrap().to_owned()).collect()
        );
    }
}

fn encode(descriptor: MessageDescriptor, fields: Value) -> Bytes {
    DynamicMessage::deserialize(descriptor, fields).unwrap().encode_to_vec().into()
}

/// Returns the access denial in an RPC's status or first result. Panics on any other failure.
async fn rpc(connection: &Connection, method: &MethodDescriptor, fields: &str) -> Option<Kind> {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let request = connection.request(encode(method.input(), fields.parse().unwrap()));
    let first: Result<_, Status> = async {
        let mut client = tonic::client::Grpc::new(connection.channel.clone());
        client.ready().await.unwrap();
        client
            .server_streaming(request, path.parse().unwrap(), RawCodec)
            .await?
            .into_inner()
            .message()
            .await
    }
    .await;
    match first {
        Ok(bytes) => {
            let response = json!(DynamicMessage::decode(method.output(), bytes?).unwrap());
            Kind::from_code(response["results"][0]["problem"]["code"].as_u64()? as u32)
        }
        Err(status) if status.code() == Code::Unauthenticated => Some(Kind::Unauthenticated),
        Err(status) if status.code() == Code::PermissionDenied => Some(Kind::PermissionDenied),
        // The lease is unknown, the lock is held, or the claim has ended.
        Err(status)
            if matches!(status.code(), Code::NotFound | Code::Aborted)
                && (path.contains("Coordination") || path.contains("Queues")) =>
        {
            None
        }
        Err(status) => panic!("{path}: {status}"),
    }
}

/// A caller, its permissions, and the error expected for all other requests.
struct Caller {
    name: &'static str,
    login: Login,
    privileges: &'static [Privilege],
    refusal: Kind,
}

impl Caller {
    fn expected_denial(&self, needs: Privilege) -> Option<Kind> {
        match needs {
            Nothing => None,
            AnyWrite if self.privileges.contains(&Write) => None,
            Backup if self.privileges.contains(&Admin) => None,
            ReadWrite => self.expected_denial(Read).or(self.expected_denial(Write)),
            _ => (!self.privileges.contains(&needs)).then_some(self.refusal),
        }
    }

    async fn check_rpcs(&self, connection: &Connection) {
        let methods = methods(&descriptors());
        for (name, fields, needs) in RPCS {
            let method = methods.iter().find(|method| method.full_name() == *name).unwrap();
            assert_eq!(
                rpc(connection, method, fields).await,
                self.expected_denial(*needs),
                "{}: {name} {fields}",
                self.name
            );
        }
    }

    /// Sends each message directly, as a relay request, and marked as forwarded.
    async fn check_messages(&self, link: &mut Link, other: u64) {
        let descriptor = descriptors().get_message_by_name("distkv.v1.Request").unwrap();
        for (name, fields, needs) in MESSAGES {
            let fields: Value = fields.parse().unwrap();
            let relayed = self.expected_denial(Node).map(|_| Kind::PermissionDenied);
            let mut requests = vec![
                (json!({ *name: fields }), self.expected_denial(*needs)),
                (json!({ *name: fields, "relay_to": other.to_string() }), relayed),
            ];
            if *name == "execute" {
                let mut forwarded = json!({ *name: fields });
                forwarded[name]["hops"] = 1.into();
                requests.push((forwarded, self.expected_denial(Node)));
            }
            for (request, expected) in requests {
                let bytes = encode(descriptor.clone(), request.clone());
                let result = link.call(message::Request::decode(bytes).unwrap()).await;
                // An allowed request may still fail, since most of these are empty.
                let denial = result.err().filter(|kind| {
                    matches!(kind, Kind::Unauthenticated | Kind::PermissionDenied | Kind::Closed)
                });
                assert_eq!(denial, expected, "{}: {request}", self.name);
            }
        }
    }

    async fn check(&self, cluster: &TlsCluster) {
        for node in 0..2 {
            self.check_rpcs(&cluster.connect(node, &self.login)).await;
            let link = |hello| cluster.connect(node, &self.login).link(hello);
            let check = |link: &Result<Link, Kind>, needs| {
                let denial = link.as_ref().err().copied();
                assert_eq!(denial, self.expected_denial(needs), "{}", self.name);
            };
            check(&link(Hello { probe: true, ..Hello::default() }).await, Node);
            if self.expected_denial(Node).is_some() {
                check(&link(Hello { bulk: true, ..Hello::default() }).await, Node);
            }
            let as_node = link(Hello { node: 9, ..Hello::default() }).await;
            let as_client = link(Hello::default()).await;
            check(&as_node, Node);
            check(&as_client, User);
            // After a refused handshake the link is closed, so no message can be sent.
            if let Ok(mut link) = as_node.or(as_client) {
                self.check_messages(&mut link, cluster.nodes[1 - node].id().0).await;
            }
        }
    }
}

#[test]
fn bad_credentials_allow_nothing() {
    for cluster in TlsCluster::both(2) {
        let other = TestCa::new();
        let token = cluster.admin().create_token("root", long_timeout()).wait().unwrap();
        for (name, login) in [
            ("plaintext", Login::Plaintext(None)),
            ("a token over plaintext", Login::Plaintext(Some(token.clone()))),
            ("no certificate", Login::NoCertificate),
            ("a wrong token", Login::Token(token + "0")),
            ("root of another CA", other.login("root")),
            ("a node of another CA", other.login("node")),
            ("another secret", TestCa::of_secret().login("node")),
            ("an expired root", Login::Certificate(cluster.ca.issue("root", -60))),
            ("an expired node", Login::Certificate(cluster.ca.issue("node", -60))),
        ] {
            block_on(
                Caller { name, login, privileges: &[], refusal: Kind::Unauthenticated }
                    .check(&cluster),
            );
        }
    }
}

#[test]
fn a_retired_secret_allows_nothing() {
    let new = TestCa::of_secret();
    let old = TestCa::of_secret();
    let file = new.secret_file.clone().unwrap();
    let current = new.secret();
    std::fs::write(&file, format!("{current}\n{}\n", old.secret())).unwrap();
    let cluster = TlsCluster::start_with(new, 2);
    let login = old.login("node");
    block_on(async {
        let privileges = &[User, Read, Write, Admin, Node];
        let refusal = Kind::Unauthenticated;
        Caller { name: "still listed", login: login.clone(), privileges, refusal }
            .check(&cluster)
            .await;
        let link = async |node| cluster.connect(node, &login).link(Hello::default()).await.unwrap();
        let open = [link(0).await, link(1).await];
        std::fs::write(&file, current).unwrap();
        for mut link in open {
            while let Ok(Some(_)) = link.incoming.message().await {}
        }
        Caller { name: "retired", login, privileges: &[], refusal }.check(&cluster).await;
    });
}

#[test]
fn valid_credentials_allow_exactly_what_was_granted() {
    for cluster in TlsCluster::both(2) {
        block_on(async {
            let callers: [(_, _, &[Privilege]); _] = [
                ("an unknown user", cluster.ca.login("unknown"), &[]),
                (
                    "no permission",
                    cluster.user("other", Permission::ReadWrite, "key2").await,
                    &[User, AnyWrite],
                ),
                ("a reader", cluster.user("reader", Permission::Read, "key").await, &[User, Read]),
                (
                    "an editor",
                    cluster.user("editor", Permission::ReadWrite, "key").await,
                    &[User, Read, Write],
                ),
                (
                    "a writer",
                    cluster.user("writer", Permission::Write, "key").await,
                    &[User, Write],
                ),
                (
                    "a reader's token",
                    Login::Token(
                        cluster.admin().create_token("reader", long_timeout()).await.unwrap(),
                    ),
                    &[User, Read],
                ),
                (
                    "a backup job",
                    cluster.user(kvcore::api::BACKUP_ROLE, Permission::Read, "other").await,
                    &[User, Backup],
                ),
                ("root", cluster.ca.login("root"), &[User, Read, Write, Admin]),
                ("a node", cluster.ca.login("node"), &[User, Read, Write, Admin, Node]),
                (
                    "a node by its unit",
                    Login::Certificate(cluster.ca.issue_in_unit("distkv-node", "db-1", 3600)),
                    &[User, Read, Write, Admin, Node],
                ),
            ];
            for (name, login, privileges) in callers {
                Caller { name, login, privileges, refusal: Kind::PermissionDenied }
                    .check(&cluster)
                    .await;
            }
        });
    }
}

#[test]
fn a_reader_cannot_delete_a_prefix() {
    for cluster in TlsCluster::both(1) {
        cluster.admin().put("key".into(), "".into(), long_timeout()).wait().unwrap();
        block_on(async {
            let connection =
                cluster.connect(0, &cluster.user("reader", Permission::Read, "key").await);
            let method =
                methods(&descriptors()).into_iter().find(|method| method.name() == "DeletePrefix");
            let denial = rpc(&connection, &method.unwrap(), r#"{"prefix": "a2V5"}"#).await;
            assert_eq!(denial, Some(Kind::PermissionDenied));
        });
        assert!(cluster.admin().get("key".into(), long_timeout()).wait().unwrap().is_some());
    }
}

#[test]
fn a_grant_on_a_queue_allows_its_rpcs_and_no_other_queue() {
    for cluster in TlsCluster::both(1) {
        block_on(async {
            let connection = cluster
                .connect(0, &cluster.user("worker", Permission::ReadWrite, "_queues/key/").await);
            let methods = methods(&descriptors());
            for (name, fields, _) in RPCS.iter().filter(|row| row.1.contains("queue")) {
                let method = methods.iter().find(|method| method.full_name() == *name).unwrap();
                assert_eq!(rpc(&connection, method, fields).await, None, "{name}");
                let other = rpc(&connection, method, &fields.replace("a2V5", "a2V6")).await;
                assert_eq!(other, Some(Kind::PermissionDenied), "{name}");
            }
        });
    }
}

#[test]
fn revocations_reach_open_connections() {
    for cluster in TlsCluster::both(2) {
        block_on(async {
            let user = |name| cluster.user(name, Permission::ReadWrite, "key");
            let token = cluster.admin().create_token("root", long_timeout()).await.unwrap();
            let revocations: [(_, _, _, &[Privilege]); _] = [
                (
                    "token",
                    Login::Token(token.clone()),
                    AccessChange::RevokeToken { id: token },
                    &[],
                ),
                ("user", user("a").await, AccessChange::RemoveUser { user: "a".into() }, &[]),
                ("role", user("b").await, AccessChange::RemoveRole { role: "b".into() }, &[User]),
                (
                    "user's role",
                    user("c").await,
                    AccessChange::RevokeRole { user: "c".into(), role: "c".into() },
                    &[User],
                ),
                (
                    "prefix",
                    user("d").await,
                    AccessChange::RevokePrefix { role: "d".into(), prefix: "key".into() },
                    &[User],
                ),
            ];
            let get =
                methods(&descriptors()).into_iter().find(|method| method.name() == "Get").unwrap();
            for (name, login, revocation, privileges) in revocations {
                let mut open = Vec::new();
                for node in 0..2 {
                    let connection = cluster.connect(node, &login);
                    assert_eq!(rpc(&connection, &get, RPCS[0].1).await, None);
                    open.push((
                        connection,
                        cluster.connect(node, &login).link(Hello::default()).await.unwrap(),
                        1 - node,
                    ));
                }
                cluster.change(revocation).await;
                let refusal =
                    if name == "token" { Kind::Unauthenticated } else { Kind::PermissionDenied };
                let caller = Caller { name, login, privileges, refusal };
                for (connection, mut link, other) in open {
                    caller.check_rpcs(&connection).await;
                    caller.check_messages(&mut link, cluster.nodes[other].id().0).await;
                }
                caller.check(&cluster).await;
            }
        });
    }
}
