use std::path::Path;
use std::ptr;

use super::*;
use crate::bootstrap_options::*;
use crate::error::{DISTKV_INVALID_ARGUMENT, DISTKV_OK};
use crate::outcome::{code, ok};

#[test]
fn every_setter_takes_effect() {
    let options = distkv_options_new();
    for error in [
        distkv_options_set_listen(options, c"127.0.0.1:7400".as_ptr()),
        distkv_options_set_advertise(options, c"node-1:7400".as_ptr()),
        distkv_options_set_data_dir(options, c"/var/lib/distkv".as_ptr()),
        distkv_options_add_join(options, c"node-2:7400".as_ptr()),
        distkv_options_add_join(options, c"node-3:7400".as_ptr()),
        distkv_options_set_bootstrap(options, true),
        distkv_options_set_partitions(options, 128),
        distkv_options_set_replication_factor(options, 5),
        distkv_options_set_vnodes(options, 32),
        distkv_options_set_zone(options, c"cellar".as_ptr()),
        distkv_options_set_weight(options, 2.5),
        distkv_options_set_memory_limit(options, 1 << 30),
        distkv_options_set_log_budget(options, 2 << 30),
        distkv_options_set_disk_reserve(options, 1 << 20),
        distkv_options_set_snapshot_rate(options, 2 << 20),
        distkv_options_set_heartbeat_interval_ms(options, 500),
        distkv_options_set_election_timeout_ms(options, 4000),
        distkv_options_set_compaction_rate(options, 3 << 20),
        distkv_options_set_moves_per_node(options, 8),
        distkv_options_set_move_rate(options, 4 << 20),
        distkv_options_set_paused(options, true),
        distkv_options_set_dead_node_timeout_ms(options, 60_000),
        distkv_options_set_max_dead_fraction(options, 1.001),
        distkv_options_set_timeout_ms(options, 1500),
    ] {
        ok(error);
    }

    assert_eq!(distkv_options::for_scan(options).timeout, Some(Duration::from_millis(1500)));
    let tuning = distkv_options::for_tuning(options);
    let wanted = Retune {
        moves_per_node: Some(8),
        move_rate: Some(4 << 20),
        paused: Some(true),
        dead_node_timeout_ms: Some(60_000),
        max_dead_milli: Some(1001),
    };
    assert_eq!(tuning, wanted);

    let config = distkv_options::for_node(options).unwrap();
    assert_eq!(config.listen, "127.0.0.1:7400");
    assert_eq!(config.advertise.as_deref(), Some("node-1:7400"));
    assert_eq!(config.data_dir.as_deref(), Some(Path::new("/var/lib/distkv")));
    assert_eq!(config.join, ["node-2:7400", "node-3:7400"]);
    assert!(config.bootstrap);
    assert_eq!(config.founding.partitions, Some(128));
    assert_eq!(config.founding.replication_factor, Some(5));
    assert_eq!(config.founding.vnodes, Some(32));
    assert_eq!(config.zone.as_deref(), Some("cellar"));
    assert_eq!(config.weight, 2.5);
    assert_eq!(config.storage.memory_limit, 1 << 30);
    assert_eq!(config.storage.log_budget, 2 << 30);
    assert_eq!(config.storage.disk_reserve, 1 << 20);
    assert_eq!(config.storage.snapshot_rate, 2 << 20);
    assert_eq!(config.timers.heartbeat, Duration::from_millis(500));
    assert_eq!(config.timers.election_max, Duration::from_secs(4));
    assert_eq!(config.storage.compaction_rate, 3 << 20);
    assert_eq!(config.start_timeout, Duration::from_millis(1500));
    config.validate().unwrap();

    let client = distkv_options::for_client(options).client_options();
    assert_eq!(client.timeout, Duration::from_millis(1500));
    assert_eq!(client.connect_timeout, Duration::from_millis(1500));
    assert_eq!(distkv_options::for_call(options).timeout, Some(Duration::from_millis(1500)));
    distkv_options_free(options);
}

#[test]
fn null_options_give_the_defaults() {
    let config = distkv_options::for_node(ptr::null()).unwrap();
    assert_eq!(config.listen, NodeConfig::default().listen);
    assert_eq!(config.start_timeout, NodeConfig::default().start_timeout);
    assert_eq!(
        distkv_options::for_client(ptr::null()).client_options().timeout,
        kvcore::api::ClientOptions::default().timeout
    );
    assert_eq!(distkv_options::for_call(ptr::null()).timeout, None);
    assert_eq!(distkv_options::for_scan(ptr::null()).timeout, None);
    assert_eq!(distkv_options::for_tuning(ptr::null()), Retune::default());
    let untouched = distkv_options_new();
    assert_eq!(distkv_options::for_tuning(untouched), Retune::default());
    distkv_options_free(untouched);
}

#[test]
fn invalid_values_are_rejected_and_change_nothing() {
    let options = distkv_options_new();
    for error in [
        distkv_options_set_partitions(options, 65_536 + 64),
        distkv_options_set_replication_factor(options, 256 + 3),
        distkv_options_set_timeout_ms(options, 0),
        distkv_options_set_max_dead_fraction(options, -0.1),
        distkv_options_set_max_dead_fraction(options, f64::NAN),
        distkv_options_set_zone(options, c"\xff".as_ptr()),
        distkv_options_set_listen(options, ptr::null()),
        distkv_options_set_advertise(options, ptr::null()),
        distkv_options_set_data_dir(options, ptr::null()),
        distkv_options_add_join(options, ptr::null()),
        distkv_options_set_zone(options, ptr::null()),
    ] {
        assert_eq!(code(error), DISTKV_INVALID_ARGUMENT);
    }
    let config = distkv_options::for_node(options).unwrap();
    assert_eq!(format!("{config:?}"), format!("{:?}", NodeConfig::default()));
    assert_eq!(distkv_options::for_tuning(options), Retune::default());
    distkv_options_free(options);
    distkv_options_free(ptr::null_mut());
}

#[test]
fn setters_reject_null_options() {
    for error in [
        distkv_options_set_listen(ptr::null_mut(), c"".as_ptr()),
        distkv_options_set_bootstrap(ptr::null_mut(), true),
        distkv_options_set_vnodes(ptr::null_mut(), 1),
        distkv_options_set_weight(ptr::null_mut(), 1.0),
        distkv_options_set_paused(ptr::null_mut(), true),
    ] {
        assert_eq!(code(error), DISTKV_INVALID_ARGUMENT);
    }
}

#[test]
fn options_are_set_by_name() {
    let options = distkv_options_new();
    for (name, value, expected) in [
        (c"memory_limit", c"64MiB", DISTKV_OK),
        (c"data_dir", c"/\xff", DISTKV_OK),
        (c"join", c"a:1,b:2", DISTKV_OK),
        (c"timeout", c"1.5", DISTKV_OK),
        (c"memory_limit", c"much", DISTKV_INVALID_ARGUMENT),
        (c"zone", c"\xff", DISTKV_INVALID_ARGUMENT),
        (c"lisen", c"", DISTKV_INVALID_ARGUMENT),
    ] {
        assert_eq!(code(distkv_options_set(options, name.as_ptr(), value.as_ptr())), expected);
    }
    for (name, value) in [(ptr::null(), c"z".as_ptr()), (c"zone".as_ptr(), ptr::null())] {
        assert_eq!(code(distkv_options_set(options, name, value)), DISTKV_INVALID_ARGUMENT);
    }
    ok(distkv_options_add_join(options, c"c:3".as_ptr()));
    let config = distkv_options::for_node(options).unwrap();
    assert_eq!(config.storage.memory_limit, 64 << 20);
    assert_eq!(config.data_dir.as_ref().unwrap().as_os_str().as_encoded_bytes(), b"/\xff");
    assert_eq!(config.join, ["a:1", "b:2", "c:3"]);
    assert_eq!(
        distkv_options::for_client(options).client_options().timeout,
        Duration::from_millis(1500)
    );
    distkv_options_free(options);
}
