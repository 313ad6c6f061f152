use clap::{CommandFactory, Parser};
use kvcore::api::Founding;

use super::*;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    settings: Settings,
}

fn flags(line: &[&str]) -> Settings {
    Flags::try_parse_from([&["serve"], line].concat()).unwrap().settings
}

fn file(text: &str) -> Result<Settings> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Settings::read(&path)
}

const EVERYTHING: &str = r#"
    listen = "127.0.0.1:1"
    advertise = "here:2"
    data_dir = "/data"
    in_memory = false
    join = ["a:1", "b:2"]
    cluster_name = "shop"
    bootstrap = true
    bootstrap_expect = 2
    feature_level = 18
    partitions = 128
    replication_factor = 5
    vnodes = 32
    zone = "z"
    leader_zone = "z"
    local_reads = true
    weight = 2
    start_timeout = 1.5
    heartbeat_interval = 0.5
    election_timeout = 4
    memory_limit = "64MiB"
    log_budget = "2GiB"
    disk_reserve = 0
    snapshot_rate = 1048576
    compaction_rate = "10MB"
    scrub_rate = "1MiB"
    scrub_interval = 60
    rebuild = true
    ephemeral = true
    drain_timeout = 50
    backup_dir = "/backups"
    backup_interval = 600
    backup_keep = 3
    archive = "s3://bucket/shop"
    archive_interval = 5
    archive_retention = 3600
    tls_server_name = "app.example"
    secret = ["old", "new"]
    secret_file = "/secret"
    tls_dir = "/tls"
    tls_ca = "/ca.pem"
    tls_cert = "/cert.pem"
    tls_key = "/key.pem"
    tls_crl = "/ca.crl"
    tls_identities = "/identities.json"
    allow_plaintext = true
    same_user_only = true
    http_listen = "127.0.0.1:3"
    disable_request_metrics = true
    log_format = "json"
"#;

/// It cannot be combined with `join`.
const PEERS: &str = "peers = ['shop:7400']\nsecret_file = '/secret'\narchive = '/archive'";

#[test]
fn peers_replace_the_default_listen_address() {
    let given = flags(&["--peers=shop:7400", "--secret-file=/secret", "--archive=/archive"]);
    assert_eq!(file(PEERS).unwrap(), given);
    let options = file(PEERS).unwrap().node_config().unwrap();
    assert_eq!(options.listen, NodeConfig::default().listen);
    assert!(options.ephemeral && options.join == ["shop:7400"]);
}

#[test]
fn a_secret_overrides_both_keys_of_a_lower_source() {
    let options = flags(&["--secret", "-text"]).over(file(PEERS).unwrap()).node_config().unwrap();
    assert!(options.tls.is_enabled() && options.tls.secret_file.is_none());
    assert!(!format!("{options:?}").contains("-text"));
}

#[test]
fn the_file_and_flags_are_equivalent() {
    let from_flags = flags(&[
        "--listen=127.0.0.1:1",
        "--advertise=here:2",
        "--data-dir=/data",
        "--in-memory=false",
        "--join=a:1,b:2",
        "--cluster-name=shop",
        "--bootstrap",
        "--bootstrap-expect=2",
        "--feature-level=18",
        "--partitions=128",
        "--replication-factor=5",
        "--vnodes=32",
        "--zone=z",
        "--leader-zone=z",
        "--local-reads",
        "--weight=2",
        "--start-timeout=1.5",
        "--heartbeat-interval=0.5",
        "--election-timeout=4",
        "--memory-limit=64MiB",
        "--log-budget=2GiB",
        "--disk-reserve=0",
        "--snapshot-rate=1MiB",
        "--compaction-rate=10000000",
        "--scrub-rate=1048576",
        "--scrub-interval=60",
        "--rebuild",
        "--ephemeral",
        "--drain-timeout=50",
        "--backup-dir=/backups",
        "--backup-interval=600",
        "--backup-keep=3",
        "--archive=s3://bucket/shop",
        "--archive-interval=5",
        "--archive-retention=3600",
        "--tls-server-name=app.example",
        "--secret=old,new",
        "--secret-file=/secret",
        "--tls-dir=/tls",
        "--tls-ca=/ca.pem",
        "--tls-cert=/cert.pem",
        "--tls-key=/key.pem",
        "--tls-crl=/ca.crl",
        "--tls-identities=/identities.json",
        "--allow-plaintext=true",
        "--same-user-only=true",
        "--http-listen=127.0.0.1:3",
        "--disable-request-metrics=true",
        "--log-format=json",
    ]);
    assert_eq!(file(EVERYTHING).unwrap(), from_flags);
}

#[test]
fn every_key_can_come_from_the_environment() {
    let environment = Settings::from_environment(|name| {
        let start = format!("{name} = ");
        let value = EVERYTHING.lines().find_map(|line| line.trim().strip_prefix(start.as_str()))?;
        Some(value.replace(['"', '[', ']', ' '], "").into())
    });
    assert_eq!(environment.unwrap(), file(EVERYTHING).unwrap());
}

#[test]
fn partitions_can_be_auto() {
    let settings = file("partitions = 'auto'").unwrap();
    assert_eq!(settings, flags(&["--partitions=auto"]));
    let options = settings.over(flags(&["--partitions=4"])).node_config().unwrap();
    assert!(options.founding.partitions.is_none());
    assert!(file("partitions = 'many'").unwrap_err().to_string().contains("an integer or auto"));
}

#[test]
fn a_bad_variable_is_named() {
    for bad in ["partitions", "bootstrap", "start_timeout", IN_MEMORY, LOG_FORMAT] {
        let error =
            Settings::from_environment(|name| (name == bad).then(|| "x".into())).unwrap_err();
        assert!(error.message().contains(&variable(bad)), "{error}");
    }
}

#[test]
fn flags_and_file_keys_match() {
    let error = file("no_such_key = 1").unwrap_err().to_string();
    for flag in Flags::command().get_arguments().filter_map(|flag| flag.get_long()) {
        let key = flag.replace('-', "_");
        assert!(error.contains(&format!("`{key}`")), "{key} is missing in: {error}");
        let tested = [EVERYTHING, PEERS].iter().any(|file| file.contains(&format!("{key} = ")));
        assert!(tested, "{key} is not tested");
    }
}

#[test]
fn an_unknown_key_is_named_with_its_file_and_line() {
    let error = file("listen = \"127.0.0.1:1\"\npartition = 64\n").unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    let message = error.to_string();
    assert!(message.contains("unknown field `partition`"), "{message}");
    assert!(message.contains("`replication_factor`"), "{message}");
    assert!(message.contains("node.toml` line=`2`"), "{message}");
}

#[test]
fn flags_win_over_the_file() {
    let line =
        ["--listen=127.0.0.1:9", "--join=c:3", "--bootstrap=false", "--weight=3", "--data-dir=/x"];
    let config = flags(&line).over(file(EVERYTHING).unwrap()).node_config().unwrap();
    assert_eq!(config.listen, "127.0.0.1:9");
    assert_eq!(config.join, ["c:3"]);
    assert!(!config.bootstrap);
    assert_eq!(config.weight.to_string(), "3");
    assert_eq!(config.data_dir, Some("/x".into()));
    assert_eq!(config.advertise.as_deref(), Some("here:2"));
    assert_eq!(config.founding.partitions, Some(128));
    assert_eq!(config.start_timeout, Duration::from_millis(1500));
    assert_eq!(config.timers.heartbeat, Duration::from_millis(500));
    assert_eq!(config.timers.election_max, Duration::from_secs(4));
    assert_eq!(config.storage.memory_limit, 64 << 20);
    assert_eq!(config.storage.compaction_rate, 10_000_000);
}

#[test]
fn unset_settings_have_defaults() {
    let config = flags(&[]).over(file("").unwrap()).node_config().unwrap();
    assert_eq!(config.listen, "127.0.0.1:7400");
    assert_eq!(config.data_dir, Some("./distkv-data".into()));
    assert_eq!(config.founding, Founding::default());
    assert_eq!(config.start_timeout, NodeConfig::default().start_timeout);
    config.validate().unwrap();
}

#[test]
fn data_dir_and_in_memory_are_overridden_together() {
    let data_dir = |line: &[&str], text: &str| {
        let options = flags(line).over(file(text).unwrap()).node_config().unwrap();
        options.validate().map(|()| options.data_dir)
    };
    assert_eq!(data_dir(&["--in-memory"], "").unwrap(), None);
    assert_eq!(data_dir(&["--in-memory"], "data_dir = \"/d\"").unwrap(), None);
    assert_eq!(data_dir(&["--data-dir=/d"], "in_memory = true").unwrap(), Some("/d".into()));
    assert_eq!(data_dir(&["--in-memory=false"], "data_dir = \"/d\"").unwrap(), Some("/d".into()));
    assert_eq!(data_dir(&[], "in_memory = true").unwrap(), None);
    for error in [
        data_dir(&["--in-memory", "--data-dir=/d"], "").unwrap_err(),
        data_dir(&[], "in_memory = true\ndata_dir = \"/d\"").unwrap_err(),
    ] {
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains("data_dir=`/d`"), "{error}");
    }
}

#[test]
fn join_is_repeated_or_separated_by_commas() {
    let config = flags(&["--join=a:1,b:2", "--join", "c:3, d:4"]).node_config().unwrap();
    assert_eq!(config.join, ["a:1", "b:2", "c:3", "d:4"]);
}

#[test]
fn a_value_of_the_wrong_type_or_size_is_refused_with_its_line() {
    for bad in [
        "partitions = \"many\"",
        "partitions = 100000",
        "join = 1",
        "start_timeout = \"soon\"",
        "start_timeout = \"2days\"",
        "start_timeout = 0",
        "start_timeout = 1e300",
        "memory_limit = \"much\"",
        "log_budget = -1",
        "listen 1",
    ] {
        let error = file(bad).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument, "{bad}");
        assert!(error.message().contains("line=`1`"), "{error}");
    }
}

#[test]
fn an_unreadable_file_is_named() {
    let dir = tempfile::tempdir().unwrap();
    for path in [dir.path().to_owned(), dir.path().join("missing.toml")] {
        let error = Settings::read(&path).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains(&format!("file=`{}`", path.display())), "{error}");
    }
}

#[test]
fn seconds_are_positive_and_bounded() {
    assert_eq!(Duration::from("0.25".parse::<Seconds>().unwrap()), Duration::from_millis(250));
    for bad in ["0", "-1", "nan", "inf", "1e9", "soon", "", "0s", "999us", "25h", "-5s"] {
        assert!(bad.parse::<Seconds>().is_err(), "{bad}");
    }
}

#[test]
fn durations_may_have_units_in_every_source() {
    let expected = file("heartbeat_interval = 0.25").unwrap();
    assert_eq!(file("heartbeat_interval = \"250ms\"").unwrap(), expected);
    assert_eq!(flags(&["--heartbeat-interval=250ms"]), expected);
    let variable = |name: &str| (name == "heartbeat_interval").then(|| "250ms".into());
    assert_eq!(Settings::from_environment(variable).unwrap(), expected);
    for (text, millis) in [("1ms", 1), ("1m30s", 90_000), ("24h", 86_400_000)] {
        assert_eq!(Duration::from(text.parse::<Seconds>().unwrap()).as_millis(), millis);
    }
}

#[test]
fn join_may_be_one_string() {
    let list = file("join = [\"a:1\", \"b:2\"]").unwrap();
    assert_eq!(file("join = \"a:1, b:2\"").unwrap(), list);
}
