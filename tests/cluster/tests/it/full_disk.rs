//! A full disk fails only writes, with a clear error. They resume once space is freed.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use cluster::{Cluster, Ledger, Load, Plan, Seat, Stage, Volume, eventually, patient};
use kvcore::api::{Bytes, CallOptions, Client, ClientOptions, Kind, PartitionId, Retune};
use kvcore::types::Token;

const PATIENCE: Duration = Duration::from_secs(60);
/// How long writes may take to go on once there is space.
const HEALING: Duration = Duration::from_secs(10);
/// The small file system.
const MIB: u64 = 512;

/// What a node on a small file system should be told: its log and its tables in small pieces.
fn flags(partitions: &str) -> [&str; 3] {
    [partitions, "--log-budget=128MiB", "--memory-limit=128MiB"]
}

/// A small file system; `None` where the machine lets nobody mount one.
fn volume(stage: &Stage, name: &str) -> Option<Volume> {
    volume_of(stage, name, MIB)
}

/// As [`volume`], with so many MiB.
pub fn volume_of(stage: &Stage, name: &str, mib: u64) -> Option<Volume> {
    match Volume::mount(&stage.path().join(name), mib) {
        Ok(volume) => Some(volume),
        Err(reason) => {
            // Where it is seen although the test passes.
            let mut seen = std::io::stderr();
            writeln!(seen, "skipped: no file system can be mounted here: {reason}").unwrap();
            None
        }
    }
}

/// Values large enough to come to the end of what was allocated ahead.
fn heavy(cluster: &Cluster, prefix: &str) -> Load {
    let options = ClientOptions { timeout: Duration::from_secs(2), ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    Load::start(client, Plan { value_bytes: 16 * 1024, ..Plan::endless(prefix) })
}

/// The kinds of the errors that clients saw; none of them may say that something is broken.
#[track_caller]
fn assert_clear(ledger: &Ledger) {
    let mut kinds = BTreeMap::new();
    for failed in &ledger.failed {
        *kinds.entry(failed.kind.to_string()).or_insert(0) += 1;
    }
    println!("acknowledged {}, failed {kinds:?}", ledger.acknowledged.len());
    let unclear = ledger.failed.iter().find(|failed| {
        !matches!(
            failed.kind,
            Kind::StorageFull | Kind::Unavailable | Kind::Timeout | Kind::Overloaded
        )
    });
    assert!(unclear.is_none(), "an unclear error: {unclear:?}; all: {kinds:?}");
}

/// Fills the disk, and again what the node gives back, until it has given up.
#[track_caller]
fn fill_until<T>(seat: &Seat, what: &str, mut given_up: impl FnMut() -> Result<T, String>) -> T {
    eventually(PATIENCE, what, || {
        seat.volume().fill();
        given_up()
    })
}

#[test]
fn a_single_node_reads_on_when_its_disk_is_full_and_writes_when_there_is_space() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let mut cluster =
        Cluster::found(vec![stage.seat("full").on_volume(volume)], &flags("--partitions=4"));
    let load = heavy(&cluster, "brim");
    load.wait_for_more(200, PATIENCE);
    let client = patient(&cluster.endpoints());
    let put = || client.put("probe".into(), vec![1; 4096].into(), CallOptions::default()).wait();
    fill_until(&cluster.seats[0], "writes to be refused", || match put() {
        Err(error) if error.kind() == Kind::StorageFull => Ok(()),
        // What is under way when it happens has an unknown outcome.
        other => Err(format!("{other:?}")),
    });
    assert!(cluster.seats[0].is_running(), "the process lives on");
    let read = client.get("brim/00000000".into(), CallOptions::default()).wait();
    assert!(read.unwrap().is_some(), "reads go on");

    cluster.seats[0].volume().drain();
    let space = Instant::now();
    load.wait_for_more(1, HEALING);
    println!("writes go on {:.1?} after there is space", space.elapsed());
    load.wait_for_more(200, PATIENCE);
    let ledger = load.stop();
    ledger.check(&client).unwrap();
    assert_clear(&ledger);
    // And all of it is on the disk.
    cluster.kill_all();
    cluster.start_all();
    ledger.check(&patient(&cluster.endpoints())).unwrap();
    // A full disk does not keep it from ending.
    let again = heavy(&cluster, "again");
    fill_until(&cluster.seats[0], "writes to be refused", || match put() {
        Err(error) if error.kind() == Kind::StorageFull => Ok(()),
        other => Err(format!("{other:?}")),
    });
    cluster.seats[0].ask_to_end("TERM");
    assert_clear(&again.stop());
    // One that has filled up meanwhile does not keep it from starting: there is what was held back.
    cluster.seats[0].volume().drain();
    cluster.seats[0].start();
    ledger.check(&patient(&cluster.endpoints())).unwrap();
    cluster.seats[0].ask_to_end("TERM");
    cluster.seats[0].volume().fill();
    cluster.seats[0].start();
    ledger.check(&patient(&cluster.endpoints())).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn one_of_three_hands_over_when_its_disk_is_full_and_is_whole_when_there_is_space() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let small = stage.seat("full").on_volume(volume);
    let seats = vec![stage.seat("roomy-1"), small, stage.seat("roomy-2")];
    let mut cluster = Cluster::found(seats, &flags("--partitions=16"));
    let load = heavy(&cluster, "brim");
    load.wait_for_more(200, PATIENCE);
    fill_until(&cluster.seats[1], "it to lead nothing any more", || {
        let leads = cluster.seats[1].status()?.leaders;
        if leads == 0 { Ok(()) } else { Err(format!("it leads {leads}")) }
    });
    assert!(cluster.seats[1].is_running(), "the process lives on");
    load.wait_for_more(200, PATIENCE);
    // Asked directly it serves what it can, by passing it on.
    let client = patient(&cluster.seats[1].address);
    let read = client.get("brim/00000000".into(), CallOptions::default()).wait();
    assert!(read.unwrap().is_some(), "reads go on");

    cluster.seats[1].volume().drain();
    let space = Instant::now();
    eventually(PATIENCE, "its replicas to be whole again", || cluster.seats[1].whole());
    println!("it is whole {:.1?} after there is space", space.elapsed());
    // Now it is needed for a majority, and must have everything.
    cluster.seats[0].kill();
    load.wait_for_more(200, PATIENCE);
    let ledger = load.stop();
    ledger.check(&patient(&cluster.live_endpoints())).unwrap();
    assert_clear(&ledger);
}

#[test]
#[ignore = "long: make test-full"]
fn two_of_three_with_full_disks_follow_far_enough_for_reads() {
    let stage = Stage::new();
    let Some(first) = volume(&stage, "small-1") else { return };
    let Some(second) = volume(&stage, "small-2") else { return };
    let full = [stage.seat("full-1").on_volume(first), stage.seat("full-2").on_volume(second)];
    let mut seats = Vec::from(full);
    seats.push(stage.seat("roomy"));
    let cluster = Cluster::found(seats, &flags("--partitions=16"));
    let load = heavy(&cluster, "brim");
    load.wait_for_more(200, PATIENCE);
    // Nobody can write any more, as no majority can; the third leads everything, and was elected to it.
    eventually(PATIENCE, "them to lead nothing any more", || {
        cluster.seats[..2].iter().try_for_each(|seat| {
            seat.volume().fill();
            let leads = seat.status()?.leaders;
            if leads == 0 { Ok(()) } else { Err(format!("{} leads {leads}", seat.label)) }
        })
    });
    let client = patient(&cluster.seats[2].address);
    for key in 0..100 {
        let read = client.get(format!("brim/{key:08}").into(), CallOptions::default()).wait();
        assert!(read.unwrap().is_some(), "reads go on");
    }
    cluster.seats[..2].iter().for_each(|seat| seat.volume().drain());
    let space = Instant::now();
    load.wait_for_more(1, HEALING);
    println!("writes go on {:.1?} after there is space", space.elapsed());
    load.wait_for_more(200, PATIENCE);
    let ledger = load.stop();
    ledger.check(&patient(&cluster.endpoints())).unwrap();
    assert_clear(&ledger);
}

#[test]
#[ignore = "long: make test-full"]
fn what_a_dead_node_held_is_made_anew_although_the_next_in_line_is_full() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let mut seats: Vec<Seat> = (0..4).map(|nth| stage.seat(&format!("roomy-{nth}"))).collect();
    seats.push(stage.seat("full").on_volume(volume));
    let mut cluster = Cluster::found(seats, &flags("--partitions=32"));
    cluster.wait_even(PATIENCE);
    let held = write(&cluster, "held", 64);
    // Once: what it has held back is enough to follow, and so to make up a majority.
    cluster.seats[4].volume().fill();
    eventually(PATIENCE, "it to be full", || match cluster.seats[4].status()?.full {
        true => Ok(()),
        false => Err("it is not".to_owned()),
    });
    let tuning =
        Retune { dead_node_timeout_ms: Some(1000), moves_per_node: Some(8), ..Retune::default() };
    cluster.tune(tuning);
    cluster.seats[3].kill();
    eventually(PATIENCE, "every partition to have its three replicas", || {
        let dead = cluster.load_of(3)?.is_some_and(|node| node.state == "dead");
        match cluster.seats[0].status()?.under_replicated {
            0 if dead => Ok(()),
            lacking => Err(format!("{lacking} lack some; it counts as dead: {dead}")),
        }
    });
    held.check(&patient(&cluster.live_endpoints())).unwrap();
}

/// Small pieces, as a log can be given no less, and snapshots slow enough that a disk can fill up meanwhile.
const SLOW: [&str; 3] = ["--log-budget=64MiB", "--memory-limit=64MiB", "--snapshot-rate=16MiB"];

/// Writes so many values of 64 KiB.
#[track_caller]
fn write(cluster: &Cluster, prefix: &str, count: u64) -> Ledger {
    let plan = Plan { value_bytes: 64 << 10, count: Some(count), ..Plan::endless(prefix) };
    let ledger = Load::start(patient(&cluster.live_endpoints()), plan).join();
    assert_eq!(ledger.acknowledged.len() as u64, count, "{:?}", ledger.failed);
    ledger
}

/// Small values for as long as the story takes, by calls of 2 s.
fn light(cluster: &Cluster, prefix: &str) -> Load {
    let options = ClientOptions { timeout: Duration::from_secs(2), ..ClientOptions::default() };
    let client = Client::connect(&cluster.live_endpoints(), options).wait().unwrap();
    Load::start(client, Plan::endless(prefix))
}

/// Fills the disk, again and again, until for some time nothing has arrived of a snapshot.
#[track_caller]
fn fill_until_nothing_arrives(full: &Seat, taker: &Seat) {
    /// In which a chunk would come every 60 ms.
    const SILENCE: Duration = Duration::from_secs(2);
    let (mut last, mut since) = (0, Instant::now());
    fill_until(full, "no more to arrive", || {
        let received = taker.status()?.snapshot_bytes_received;
        if received != last {
            (last, since) = (received, Instant::now());
        }
        let silent = since.elapsed() > SILENCE;
        if silent { Ok(()) } else { Err(format!("{received} bytes have arrived")) }
    });
}

#[test]
#[ignore = "long: make test-full"]
fn a_snapshot_that_comes_to_a_full_disk_comes_again_when_there_is_space() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let small = stage.seat("full").on_volume(volume);
    let seats = vec![stage.seat("roomy-1"), small, stage.seat("roomy-2")];
    let mut cluster = Cluster::found(seats, &[&SLOW[..], &["--partitions=2"]].concat());
    cluster.seats[1].kill();
    // Twice what the others still have in their logs.
    let missed = write(&cluster, "missed", 2048);
    let load = light(&cluster, "brim");
    // What was held back is given back at the start: far less than what is to come.
    cluster.seats[1].volume().fill();
    cluster.seats[1].start();
    eventually(PATIENCE, "a snapshot to arrive", || {
        match cluster.seats[1].status()?.snapshot_bytes_received {
            0 => Err("none does".to_owned()),
            _ => Ok(()),
        }
    });
    for _ in 0..5 {
        cluster.seats[1].volume().fill();
        load.wait_for_more(100, PATIENCE);
        assert!(cluster.seats[1].whole().is_err(), "what it missed found room");
    }
    assert!(cluster.seats[1].is_running(), "the process lives on");
    // Asked directly it serves what it can, by passing it on.
    let read = patient(&cluster.seats[1].address)
        .get(missed.acknowledged[0].clone().into(), CallOptions::default())
        .wait();
    assert!(read.unwrap().is_some(), "reads go on");

    cluster.seats[1].volume().drain();
    let space = Instant::now();
    eventually(PATIENCE, "its replicas to be whole", || cluster.seats[1].whole());
    println!("it is whole {:.1?} after there is space", space.elapsed());
    // Now it is needed for a majority, and must have everything.
    cluster.seats[0].kill();
    load.wait_for_more(200, PATIENCE);
    let ledger = load.stop();
    let client = patient(&cluster.live_endpoints());
    missed.check(&client).unwrap();
    ledger.check(&client).unwrap();
    assert_clear(&ledger);
}

#[test]
#[ignore = "long: make test-full"]
fn a_snapshot_that_finds_no_space_where_it_is_made_is_made_when_there_is() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let flags = [&SLOW[..], &["--partitions=2"]].concat();
    let mut cluster = Cluster::found(vec![stage.seat("full").on_volume(volume)], &flags);
    // More than one file for each of the partitions.
    let before = write(&cluster, "before", 2560);
    let load = light(&cluster, "brim");
    let join = format!("--join={}", cluster.seats[0].address);
    cluster.seats.push(stage.seat("roomy").with(&[&flags[..], &[&join]].concat()));
    // Again and again: files that are merged meanwhile make room.
    fill_until(&cluster.seats[0], "it to say that it is full", || {
        if cluster.seats[0].status()?.full { Ok(()) } else { Err("it does not".to_owned()) }
    });
    // What the log holds ready is enough to let the other one in, though nothing can be sent to it.
    cluster.seats[0].volume().fill();
    cluster.seats[1].begin();
    fill_until(&cluster.seats[0], "the other one to start without its share", || {
        let logged = cluster.seats[1].stderr();
        logged.contains("is not ready").then_some(()).ok_or(logged)
    });
    cluster.seats[1].finish();
    fill_until_nothing_arrives(&cluster.seats[0], &cluster.seats[1]);
    let client = patient(&cluster.seats[0].address);
    let put = || client.put("probe".into(), vec![1; 4096].into(), CallOptions::default()).wait();
    fill_until(&cluster.seats[0], "writes to be refused", || match put() {
        Err(error) if error.kind() == Kind::StorageFull => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert!(cluster.seats[1].whole().is_err(), "it has not got everything");
    for key in &before.acknowledged[..100] {
        let read = client.get(key.clone().into(), CallOptions::default()).wait();
        assert!(read.unwrap().is_some(), "reads go on");
    }

    cluster.seats[0].volume().drain();
    let space = Instant::now();
    load.wait_for_more(1, HEALING);
    println!("writes go on {:.1?} after there is space", space.elapsed());
    eventually(PATIENCE, "the other one to have everything", || cluster.seats[1].whole());
    println!("the other one has everything {:.1?} after there is space", space.elapsed());
    load.wait_for_more(200, PATIENCE);
    let ledger = load.stop();
    let client = patient(&cluster.endpoints());
    before.check(&client).unwrap();
    ledger.check(&client).unwrap();
    assert_clear(&ledger);
    assert!(ledger.failed.iter().any(|failed| failed.kind == Kind::StorageFull), "{ledger:?}");
}

#[test]
fn a_split_waits_for_disk_space_and_says_so() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let cluster =
        Cluster::found(vec![stage.seat("full").on_volume(volume)], &flags("--partitions=1"));
    let client = patient(&cluster.endpoints());
    let plan = Plan { value_bytes: 16 * 1024, count: Some(200), ..Plan::endless("held") };
    let held = Load::start(patient(&cluster.endpoints()), plan).join();
    cluster.tune(Retune { paused: Some(true), ..Retune::default() });
    client.split(PartitionId(0), CallOptions::default()).wait().unwrap();
    let seat = &cluster.seats[0];
    fill_until(seat, "the disk to be full", || {
        if seat.status()?.full { Ok(()) } else { Err("it is not".into()) }
    });
    cluster.tune(Retune { paused: Some(false), ..Retune::default() });
    eventually(PATIENCE, "the reason", || {
        let reason = cluster.scaling().splits.remove(0).waiting_for.unwrap_or_default();
        if reason.contains("free disk space") { Ok(()) } else { Err(reason) }
    });
    seat.volume().drain();
    eventually(PATIENCE, "the split", || match cluster.scaling().partitions.len() {
        2 => Ok(()),
        count => Err(count),
    });
    held.check(&client).unwrap();
}

#[test]
fn deleting_keys_frees_their_space_on_a_full_disk() {
    let stage = Stage::new();
    let Some(volume) = volume(&stage, "small") else { return };
    let flags = ["--partitions=4", "--log-budget=64MiB", "--memory-limit=128MiB"];
    let mut cluster = Cluster::found(vec![stage.seat("full").on_volume(volume)], &flags);
    let client = patient(&cluster.endpoints());
    // 512 KiB that do not compress.
    let value = Bytes::from_iter(
        (0..1_u32 << 16).flat_map(|n| Token::of(&n.to_le_bytes()).0.to_le_bytes()),
    );
    let put =
        |n: u64| client.put(format!("t/{n}").into(), value.clone(), CallOptions::default()).wait();
    (0..300).for_each(|n| _ = put(n).unwrap());
    cluster.seats[0].ask_to_end("TERM");
    cluster.seats[0].volume().fill();
    cluster.seats[0].start();
    assert_eq!(
        client.delete_prefix("t/".into(), false, CallOptions::default()).wait().unwrap(),
        300
    );
    for n in 0..150 {
        eventually(6 * HEALING, "the space to be free", || put(n));
    }
}
