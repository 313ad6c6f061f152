//! Graceful shutdown.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use cluster::{Cluster, Load, Plan, Stage, connect, eventually, unused_address};
use kvcore::api::{Client, ClientOptions};

/// How long a node with little to put on disk may take to end, whoever talks to it.
const PROMPT: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_node_ends_when_asked_and_has_everything_when_it_is_back() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 1, &["--partitions=16"]);
    let client = Client::connect(&cluster.endpoints(), ClientOptions::default()).wait().unwrap();
    let load = Load::start(client, Plan::endless("shutdown"));
    for signal in ["TERM", "INT"] {
        load.wait_for_more(200, TIMEOUT);
        let before = cluster.seats[0].ready().clone();
        let exit = cluster.seats[0].ask_to_end(signal);
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        assert!(exit.stdout.is_empty(), "stdout has the ready line and no more: {exit:?}");
        assert!(TcpListener::bind(&before.listen).is_ok(), "the port is free");
        assert_eq!(cluster.seats[0].start(), before);
    }
    let ledger = load.stop();
    ledger.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn nodes_restarted_one_after_the_other_lose_nothing() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=16"]);
    let client = Client::connect(&cluster.endpoints(), ClientOptions::default()).wait().unwrap();
    let load = Load::start(client, Plan::endless("rolling"));
    for nth in 0..3 {
        load.wait_for_more(100, TIMEOUT);
        let exit = cluster.seats[nth].ask_to_end("TERM");
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        cluster.seats[nth].start();
        cluster.wait_settled();
    }
    let ledger = load.stop();
    ledger.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn no_call_fails_when_the_nodes_are_asked_to_end_one_after_the_other() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &[]);
    // Less than it takes to find out that a leader is gone, and to elect another one.
    let timeout = Duration::from_millis(1000);
    let options = ClientOptions { timeout, ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    let load = Load::start(client, Plan { writers: 16, ..Plan::endless("unnoticed") });
    for nth in 0..3 {
        load.wait_for_more(200, TIMEOUT);
        eventually(TIMEOUT, "it to lead", || match cluster.seats[nth].status()?.leaders {
            0 => Err("it does not".to_owned()),
            _ => Ok(()),
        });
        let exit = cluster.seats[nth].ask_to_end("TERM");
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        load.wait_for_more(200, TIMEOUT);
        cluster.seats[nth].start();
        cluster.wait_settled();
    }
    let ledger = load.stop();
    assert!(ledger.failed.is_empty(), "{:?}", ledger.failed);
    ledger.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn whoever_leads_the_map_hands_it_over_before_the_end() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=4"]);
    for _ in 0..3 {
        let led = eventually(TIMEOUT, "all to know who leads the map", || {
            let told: Result<Vec<_>, String> =
                cluster.live().map(|seat| Ok(seat.status()?.metadata_leader)).collect();
            match told?.as_slice() {
                [Some(one), others @ ..]
                    if others.iter().all(|other| other.as_ref() == Some(one)) =>
                {
                    Ok(one.clone())
                }
                told => Err(format!("{told:?}")),
            }
        });
        let seats = &mut cluster.seats;
        let leader = seats.iter().position(|seat| seat.ready().node == led).unwrap();
        let exit = seats[leader].ask_to_end("TERM");
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        // Not only when its lease is over, and somebody has been elected.
        let leads = |seat: &cluster::Seat| {
            seat.status().unwrap().metadata_leader == Some(seat.ready().node.clone())
        };
        assert!(cluster.live().any(leads), "nobody leads it");
        cluster.seats[leader].start();
        cluster.wait_settled();
    }
}

#[test]
fn a_node_ends_when_asked_although_clients_and_strangers_hold_connections() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 1, &["--partitions=4"]);
    let address = cluster.seats[0].address.clone();
    let client = connect(&address).unwrap();
    let idle: Vec<_> = (0..20).map(|_| TcpStream::connect(&address).unwrap()).collect();
    assert_eq!(cluster.seats[0].ask_to_end_within("TERM", PROMPT).status.code(), Some(0));
    drop((client, idle));
}

#[test]
fn a_node_that_still_looks_for_members_ends_when_asked() {
    let stage = Stage::new();
    let mut seat = stage.seat("seeker").with(&["--join", &unused_address()]);
    seat.begin();
    // It has begun when it has made its directory; before that, a signal may find no handler yet.
    eventually(TIMEOUT, "the node to look for members", || {
        if seat.data_dir.exists() { Ok(()) } else { Err("no directory yet") }
    });
    let exit = seat.ask_to_end_within("TERM", PROMPT);
    assert_eq!(exit.status.code(), Some(0), "{exit:?}");
    assert!(exit.stdout.is_empty(), "it never was ready: {exit:?}");
    assert!(TcpListener::bind(&seat.address).is_ok(), "the port is free");
}

#[test]
fn a_node_serves_on_after_sighup() {
    let stage = Stage::new();
    let mut node = stage.seat("node").with(&["--in-memory"]);
    node.start();
    let hangup =
        std::process::Command::new("kill").args(["-HUP", &node.pid().to_string()]).status();
    assert!(hangup.unwrap().success());
    eventually(TIMEOUT, "the signal to be logged", || {
        node.stderr().find("SIGHUP").ok_or("not logged")
    });
    node.status().unwrap();
    assert_eq!(node.ask_to_end("TERM").status.code(), Some(0));
}
