//! The table of named settings. A new row is available in every language, and a node's row also in `distkv serve`.

use kvcore_types::config::Secrets;

use super::settings::{Apply, Setting, SettingScope};

impl Setting {
    /// The settings that apply to `scope`; [`SettingScope::Both`] lists all of them.
    pub fn all(scope: SettingScope) -> impl Iterator<Item = &'static Setting> {
        let both = SettingScope::Both;
        TABLE.iter().filter(move |row| scope == both || row.scope == both || row.scope == scope)
    }
}

static TABLE: &[Setting] = &[
    Setting {
        name: "listen",
        value_name: "IP:PORT",
        help: "Address to listen on; the host is an IP address or localhost, and port 0 picks a \
               free port. Beyond loopback it needs a secret, TLS or allow_plaintext",
        default: "127.0.0.1:0",
        scope: SettingScope::Node,
        apply: Apply::Text(|s, v| {
            s.node.listen = v;
            s.node.listen_chosen = true;
            s.access_is_explicit = true;
        }),
    },
    Setting {
        name: "advertise",
        value_name: "HOST:PORT",
        help: "Address that other nodes and clients connect to",
        default: "the listen address",
        scope: SettingScope::Node,
        apply: Apply::Text(|s, v| s.node.advertise = Some(v)),
    },
    Setting {
        name: "data_dir",
        value_name: "DIR",
        help: "Directory for the node's identity, log and state",
        default: "none; a cluster member then needs in_memory",
        scope: SettingScope::Node,
        apply: Apply::Path(|s, v| s.node.data_dir = Some(v)),
    },
    Setting {
        name: "in_memory",
        value_name: "BOOL",
        help: "Keep all data in memory, in place of a data directory; it is lost when the node stops",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.node.in_memory = v),
    },
    Setting {
        name: "join",
        value_name: "HOST:PORT,..",
        help: "Addresses of members of the cluster to join; any one is enough, and a name stands \
               for all its addresses",
        default: "none; a node without data bootstraps a new cluster",
        scope: SettingScope::Node,
        apply: Apply::Addresses(|s, v| s.node.join = v),
    },
    Setting {
        name: "peers",
        value_name: "HOST:PORT,..",
        help: "A name or list for all instances of a service, in place of join; implies listen \
               and http_listen on this machine's address, bootstrap_expect, ephemeral and \
               local_reads. It needs a secret or TLS, and an archive unless ephemeral is given",
        default: "none",
        scope: SettingScope::Node,
        apply: Apply::Addresses(|s, v| {
            s.peers = Some(v);
            s.access_is_explicit = true;
        }),
    },
    Setting {
        name: "cluster_name",
        value_name: "NAME",
        help: "Name of the cluster, such as shop-staging; nodes and clients that give different \
               names refuse each other",
        default: "none",
        scope: SettingScope::Both,
        apply: Apply::Text(|s, v| s.client.cluster_name = Some(v)),
    },
    Setting {
        name: "bootstrap",
        value_name: "BOOL",
        help: "Bootstrap a new cluster if none of the join addresses belongs to one",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.node.bootstrap = v),
    },
    Setting {
        name: "bootstrap_expect",
        value_name: "N",
        help: "Bootstrap a cluster once this many nodes are up, every join address answers and \
               none belongs to a cluster; give all nodes the same value and addresses, and leave \
               them in place. Overrides bootstrap",
        default: "none",
        scope: SettingScope::Node,
        apply: Apply::Integer(|s, v| v.try_into().map(|v| s.node.bootstrap_expect = Some(v))),
    },
    Setting {
        name: "partitions",
        value_name: "PARTITIONS",
        help: "Partitions of a new cluster: auto starts with one and splits it when that helps; with \
               a number, a power of two, they do not split by themselves",
        default: "auto, or that of the existing cluster",
        scope: SettingScope::Node,
        apply: Apply::CountOrAuto(|s, v| s.node.founding.partitions = v),
    },
    Setting {
        name: "replication_factor",
        value_name: "REPLICATION_FACTOR",
        help: "Replicas per partition at bootstrap; `tune` changes it later",
        default: "3, or that of the existing cluster",
        scope: SettingScope::Node,
        apply: Apply::Integer(|s, v| {
            v.try_into().map(|v| s.node.founding.replication_factor = Some(v))
        }),
    },
    Setting {
        name: "vnodes",
        value_name: "VNODES",
        help: "Virtual nodes for a node of weight 1; fixed at bootstrap",
        default: "64, or that of the existing cluster",
        scope: SettingScope::Node,
        apply: Apply::Integer(|s, v| v.try_into().map(|v| s.node.founding.vnodes = Some(v))),
    },
    Setting {
        name: "feature_level",
        value_name: "LEVEL",
        help: "Feature level of a new cluster; the previous release's level lets that release join",
        default: "the highest supported",
        scope: SettingScope::Node,
        apply: Apply::Integer(|s, v| v.try_into().map(|v| s.node.feature_level = Some(v))),
    },
    Setting {
        name: "zone",
        value_name: "ZONE",
        help: "Failure zone (rack, data centre) of this node",
        default: "none",
        scope: SettingScope::Node,
        apply: Apply::Text(|s, v| s.node.zone = Some(v)),
    },
    Setting {
        name: "leader_zone",
        value_name: "ZONE",
        help: "Zone whose replicas lead whenever they can; give all nodes the same value",
        default: "none; the replicas near a quorum lead",
        scope: SettingScope::Node,
        apply: Apply::Text(|s, v| s.node.leader_zone = Some(v)),
    },
    Setting {
        name: "local_reads",
        value_name: "BOOL",
        help: "Answer lease reads from this node's replicas, also as a follower; writes then wait \
               for this node",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.local_reads = Some(v)),
    },
    Setting {
        name: "weight",
        value_name: "WEIGHT",
        help: "This node's relative share of the data, 0.01 to 100",
        default: "1",
        scope: SettingScope::Node,
        apply: Apply::Float(|s, v| s.node.weight = v),
    },
    Setting {
        name: "start_timeout",
        value_name: "DURATION",
        help: "Seconds to wait for the node to become ready",
        default: "60, or no limit with peers",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.start_timeout = Some(v)),
    },
    Setting {
        name: "heartbeat_interval",
        value_name: "DURATION",
        help: "Seconds between Raft heartbeats, 0.01 to a third of the election timeout; keep it \
               above the round trip between nodes",
        default: "a quarter of the election timeout",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.heartbeat_interval = Some(v)),
    },
    Setting {
        name: "election_timeout",
        value_name: "DURATION",
        help: "Seconds that followers wait for a silent leader before they may start an election, \
               0.1 to 10",
        default: "1",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.election_timeout = Some(v)),
    },
    Setting {
        name: "memory_limit",
        value_name: "BYTES",
        help: "Bytes of memory for caches and memtables, or for all data if there is no data \
               directory",
        default: "512MiB, at most a quarter of the cgroup's limit",
        scope: SettingScope::Node,
        apply: Apply::Bytes(|s, v| s.node.storage.memory_limit = v),
    },
    Setting {
        name: "log_budget",
        value_name: "BYTES",
        help: "Bytes that the Raft logs of all replicas on this node may use",
        default: "1GiB",
        scope: SettingScope::Node,
        apply: Apply::Bytes(|s, v| s.node.storage.log_budget = v),
    },
    Setting {
        name: "disk_reserve",
        value_name: "BYTES",
        help: "Limit of the space reserved for recovery from a full disk, which grows with the \
               data up to a sixteenth of the file system; 0 for none",
        default: "256MiB",
        scope: SettingScope::Node,
        apply: Apply::Bytes(|s, v| s.node.storage.disk_reserve = v),
    },
    Setting {
        name: "snapshot_rate",
        value_name: "BYTES",
        help: "Rate limit for sending snapshots, in bytes per second",
        default: "16MiB",
        scope: SettingScope::Node,
        apply: Apply::Bytes(|s, v| s.node.storage.snapshot_rate = v),
    },
    Setting {
        name: "compaction_rate",
        value_name: "BYTES",
        help: "Rate limit for background disk writes, in bytes per second",
        default: "256MiB",
        scope: SettingScope::Node,
        apply: Apply::Bytes(|s, v| s.node.storage.compaction_rate = v),
    },
    Setting {
        name: "scrub_rate",
        value_name: "BYTES",
        help: "Rate limit for the background check of stored data, in bytes per second; 0 disables it",
        default: "4MiB",
        scope: SettingScope::Node,
        apply: Apply::Bytes(|s, v| s.node.scrub.rate = v),
    },
    Setting {
        name: "scrub_interval",
        value_name: "DURATION",
        help: "Seconds between two background checks of stored data",
        default: "86400",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.node.scrub.interval = v),
    },
    Setting {
        name: "rebuild",
        value_name: "BOOL",
        help: "If the data directory is corrupt, set its files aside and rejoin under a new id; \
               needs addresses to join",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.node.rebuild = v),
    },
    Setting {
        name: "ephemeral",
        value_name: "BOOL",
        help: "The disk ends with this instance: closing moves its replicas to other members, \
               and instances beyond those needed hold no data",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.ephemeral = Some(v)),
    },
    Setting {
        name: "drain_timeout",
        value_name: "DURATION",
        help: "Seconds that closing an ephemeral node may take to move its replicas",
        default: "25",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.node.drain_timeout = Some(v)),
    },
    Setting {
        name: "backup_dir",
        value_name: "DIR",
        help: "Directory for scheduled backups; one of the members that have it takes each",
        default: "none",
        scope: SettingScope::Node,
        apply: Apply::Path(|s, v| s.node.backup.dir = Some(v)),
    },
    Setting {
        name: "backup_interval",
        value_name: "DURATION",
        help: "Seconds between two scheduled backups",
        default: "3600",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.node.backup.interval = v),
    },
    Setting {
        name: "backup_keep",
        value_name: "N",
        help: "Number of this cluster's scheduled backups to keep in the directory",
        default: "24",
        scope: SettingScope::Node,
        apply: Apply::Integer(|s, v| v.try_into().map(|v| s.node.backup.keep = v)),
    },
    Setting {
        name: "archive",
        value_name: "URL",
        help: "Bucket (s3://, gs:// or az://) or directory to which the data is copied, and from \
               which ephemeral nodes recover it; needs a cluster name",
        default: "none",
        scope: SettingScope::Node,
        apply: Apply::Path(|s, v| s.node.archive.location = Some(v)),
    },
    Setting {
        name: "archive_interval",
        value_name: "DURATION",
        help: "Seconds between two copies of the changed keys to the archive",
        default: "10",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.node.archive.interval = v),
    },
    Setting {
        name: "archive_retention",
        value_name: "DURATION",
        help: "Seconds for which the archive keeps earlier states",
        default: "86400",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.node.archive.retention = v),
    },
    Setting {
        name: "timeout",
        value_name: "DURATION",
        help: "Timeout in seconds for connecting, and the default timeout of each call",
        default: "5",
        scope: SettingScope::Client,
        apply: Apply::Seconds(|s, v| {
            s.client.timeout = v;
            s.client.connect_timeout = v;
        }),
    },
    Setting {
        name: "secret",
        value_name: "SECRET",
        help: "The cluster's secret, from `distkv secret new`; enables TLS and access control, \
               and gives full access. In a list, the first is used and all are accepted",
        default: "none; plaintext",
        scope: SettingScope::Both,
        apply: Apply::Text(|s, v| s.client.tls.secret = Some(Secrets(v))),
    },
    Setting {
        name: "secret_file",
        value_name: "FILE",
        help: "File with the secret, or with a list of them, one to a line",
        default: "none",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.secret_file = Some(v)),
    },
    Setting {
        name: "tls_dir",
        value_name: "DIR",
        help: "Directory with ca.crt, tls.crt and tls.key, as made by `distkv certs`; enables \
               TLS and access control",
        default: "none; plaintext",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.dir = Some(v)),
    },
    Setting {
        name: "tls_ca",
        value_name: "FILE",
        help: "PEM bundle of the trusted CA certificates",
        default: "ca.crt in the TLS directory",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.ca = Some(v)),
    },
    Setting {
        name: "tls_cert",
        value_name: "FILE",
        help: "PEM certificate, followed by any intermediates",
        default: "tls.crt in the TLS directory",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.cert = Some(v)),
    },
    Setting {
        name: "tls_key",
        value_name: "FILE",
        help: "Unencrypted PEM private key",
        default: "tls.key in the TLS directory",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.key = Some(v)),
    },
    Setting {
        name: "tls_crl",
        value_name: "FILE",
        help: "Certificate revocation lists, one per CA",
        default: "ca.crl in the TLS directory, if it exists",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.crl = Some(v)),
    },
    Setting {
        name: "tls_identities",
        value_name: "FILE",
        help: "JSON object that maps subject alternative names to users or to `node`",
        default: "identities.json in the TLS directory, if it exists",
        scope: SettingScope::Both,
        apply: Apply::Path(|s, v| s.client.tls.identities = Some(v)),
    },
    Setting {
        name: "tls_server_name",
        value_name: "NAME",
        help: "Name that the nodes' certificates must have, for tunnels, load balancers and \
               nodes that share a certificate",
        default: "the host that is connected to",
        scope: SettingScope::Both,
        apply: Apply::Text(|s, v| s.client.tls.server_name = Some(v)),
    },
    Setting {
        name: "token",
        value_name: "TOKEN",
        help: "A user's token, from `distkv token create`; needs TLS",
        default: "none; the certificate names the user",
        scope: SettingScope::Client,
        apply: Apply::Text(|s, v| s.client.token = Some(v)),
    },
    Setting {
        name: "allow_plaintext",
        value_name: "BOOL",
        help: "Allow plaintext connections, which have full access: beyond loopback, beside TLS \
               while a cluster moves to it, or with data that last ran with TLS",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.node.allow_plaintext = v),
    },
    Setting {
        name: "same_user_only",
        value_name: "BOOL",
        help: "Accept plaintext connections only from local processes of the same OS user and root",
        default: "true on loopback, otherwise false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| {
            s.node.same_user_only = v;
            s.node.all_local_users = !v;
            s.access_is_explicit = true;
        }),
    },
    Setting {
        name: "http_listen",
        value_name: "IP:PORT",
        help: "Address for the status page, /metrics, /livez, /readyz and /servez, over plain HTTP",
        default: "none",
        scope: SettingScope::Node,
        apply: Apply::Text(|s, v| s.node.http_listen = Some(v)),
    },
    Setting {
        name: "disable_request_metrics",
        value_name: "BOOL",
        help: "Do not count or time requests, nor log slow ones",
        default: "false",
        scope: SettingScope::Node,
        apply: Apply::Bool(|s, v| s.node.disable_request_metrics = v),
    },
];
