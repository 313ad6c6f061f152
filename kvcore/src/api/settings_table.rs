//! The table of named settings. A new row is available in every language, and a node's row also in `distkv serve`.

use super::settings::{Apply, Setting, SettingScope};

pub(super) static TABLE: &[Setting] = &[
    Setting {
        name: "listen",
        value_name: "IP:PORT",
        help: "Address to listen on; the host is an IP address or localhost, and port 0 picks a \
               free port",
        default: "127.0.0.1:0",
        scope: SettingScope::Node,
        apply: Apply::Text(|s, v| s.node.listen = v),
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
        default: "none; data is kept in memory and lost when the node stops",
        scope: SettingScope::Node,
        apply: Apply::Path(|s, v| s.node.data_dir = Some(v)),
    },
    Setting {
        name: "join",
        value_name: "HOST:PORT,..",
        help: "Addresses of members of the cluster to join; any one is enough",
        default: "none; a node without data bootstraps a new cluster",
        scope: SettingScope::Node,
        apply: Apply::Addresses(|s, v| s.node.join = v),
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
        help: "Number of partitions, a power of two; fixed at bootstrap",
        default: "8, or that of the existing cluster",
        scope: SettingScope::Node,
        apply: Apply::Integer(|s, v| v.try_into().map(|v| s.node.founding.partitions = Some(v))),
    },
    Setting {
        name: "replication_factor",
        value_name: "REPLICATION_FACTOR",
        help: "Replicas per partition; fixed at bootstrap",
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
        help: "Feature level of a new cluster; a lower one lets older versions join",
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
        name: "weight",
        value_name: "WEIGHT",
        help: "This node's relative share of the data, 0.01 to 100",
        default: "1",
        scope: SettingScope::Node,
        apply: Apply::Float(|s, v| s.node.weight = v),
    },
    Setting {
        name: "start_timeout",
        value_name: "SECONDS",
        help: "Seconds to wait for the node to become ready",
        default: "60",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.node.start_timeout = v),
    },
    Setting {
        name: "heartbeat_interval",
        value_name: "SECONDS",
        help: "Seconds between Raft heartbeats, 0.01 to a third of the election timeout; keep it \
               above the round trip between nodes",
        default: "a quarter of the election timeout",
        scope: SettingScope::Node,
        apply: Apply::Seconds(|s, v| s.heartbeat_interval = Some(v)),
    },
    Setting {
        name: "election_timeout",
        value_name: "SECONDS",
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
        help: "Bytes reserved for recovery from a full disk, at most a sixteenth of the file \
               system; 0 for none",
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
        name: "timeout",
        value_name: "SECONDS",
        help: "Timeout in seconds for connecting, and the default timeout of each call",
        default: "5",
        scope: SettingScope::Client,
        apply: Apply::Seconds(|s, v| (s.client.timeout, s.client.connect_timeout) = (v, v)),
    },
];
