//! Wall clock skew or jumps of years never lock a client out permanently or apply a write twice.
//!
//! Only wall clocks are changed; timeouts use monotonic clocks.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use cluster::{
    Calendar, Cluster, End, Load, Plan, Proxy, Seat, Stage, binary, connect, eventually, patient,
};
use kvcore::api::{Bytes, CallOptions, Client, PartitionId, Revision};
use kvcore::types::Token;

const PATIENCE: Duration = Duration::from_secs(60);
const YEAR: i64 = 365 * 24 * 3600;

/// Everybody leads something, so that each calendar gets into the log of a partition.
fn wait_all_lead(cluster: &Cluster) {
    eventually(PATIENCE, "every node to lead something", || {
        cluster.seats.iter().try_for_each(|seat| match seat.led()?.len() {
            0 => Err(format!("{} leads nothing", seat.label)),
            _ => Ok(()),
        })
    });
}

#[test]
#[ignore = "long: make test-full"]
fn a_leader_whose_calendar_was_years_ahead_refuses_nobody() {
    let stage = Stage::new();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).with_calendar());
    let mut cluster = Cluster::found(seats.collect(), &["--partitions=16"]);
    wait_all_lead(&cluster);
    let load = Load::start(patient(&cluster.endpoints()), Plan::endless("calendars"));
    load.wait_for_more(100, PATIENCE);
    for years in [10, -10, 0] {
        cluster.seats[0].calendar().set(years * YEAR);
        load.wait_for_more(100, PATIENCE);
    }
    // Others lead what it led, whose calendars were right all the time.
    assert_eq!(cluster.seats[0].ask_to_end("TERM").status.code(), Some(0));
    load.wait_for_more(100, PATIENCE);
    cluster.seats[0].start();
    cluster.wait_settled();
    // What time it is survives everybody.
    cluster.kill_all();
    cluster.start_all();
    load.wait_for_more(100, PATIENCE);
    let ledger = load.stop();
    assert!(ledger.failed.is_empty(), "{:?}", ledger.failed);
    ledger.check(&patient(&cluster.endpoints())).unwrap();
}

#[test]
fn a_node_or_a_client_that_starts_with_a_wrong_calendar_is_served() {
    let stage = Stage::new();
    let mut seat = stage.seat("node").with_calendar().with(&["--partitions=1"]);
    let theirs = Calendar::new(&stage.path().join("client.time"));
    let mut written = 0;
    for years in [20, 0, -20] {
        seat.calendar().set(years * YEAR);
        seat.start();
        for years in [0, 5, -5] {
            theirs.set(years * YEAR);
            let ran = Command::new(binary())
                .args(["put", "--endpoints", &seat.address, "key", &written.to_string()])
                .envs(theirs.environment())
                .output()
                .unwrap();
            written += 1;
            let told = (String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
            assert_eq!(told.0.trim(), written.to_string(), "its revision; {told:?}");
        }
        assert_eq!(seat.ask_to_end("TERM").status.code(), Some(0));
    }
}

const PARTITIONS: u16 = 8;
const CLIENTS: usize = 8;
/// Puts between two jumps.
const BETWEEN: u64 = 80;

/// A node whose proxy is all that others are told of it.
fn seat(stage: &Stage, number: usize) -> (Seat, Proxy) {
    let seat = stage.seat(&format!("node-{number}")).with_calendar();
    let proxy = Proxy::before(&seat.address);
    (seat, proxy)
}

/// What became of the puts to one partition.
#[derive(Clone, Default)]
struct Puts {
    acknowledged: Vec<Revision>,
    unknown: usize,
}

/// Puts again and again until it is over.
fn write(client: &Client, number: usize, over: &AtomicBool, done: &AtomicU64) -> Vec<Puts> {
    let mut puts = vec![Puts::default(); usize::from(PARTITIONS)];
    for count in 0_u64.. {
        if over.load(Ordering::Relaxed) {
            break;
        }
        let key = Bytes::from(format!("client {number} key {}", count % 16));
        let partition = Token::of(&key).partition(PARTITIONS);
        let puts = &mut puts[usize::from(partition.0)];
        let options = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
        match client.put(key, Bytes::from(count.to_string()), options).wait() {
            Ok(revision) => puts.acknowledged.push(revision),
            Err(error) if error.kind().maybe_applied() => puts.unknown += 1,
            Err(error) => panic!("{error:?}"),
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
    puts
}

#[test]
#[ignore = "long: make test-full"]
fn calendars_that_jump_while_answers_are_lost_have_nothing_applied_twice() {
    let stage = Stage::new();
    let (mut seats, mut proxies) = (Vec::<Seat>::new(), Vec::new());
    for number in 0..3 {
        let (mut seat, proxy) = seat(&stage, number);
        let mut flags = vec![format!("--advertise={}", proxy.address()), "--partitions=8".into()];
        flags.extend(seats.first().map(|founder| format!("--join={}", founder.address)));
        seat.set(&flags.iter().map(String::as_str).collect::<Vec<_>>());
        seat.start();
        seats.push(seat);
        proxies.push(proxy);
    }
    let cluster = Cluster { seats };
    cluster.wait_settled();
    wait_all_lead(&cluster);
    let endpoints: Vec<_> = proxies.iter().map(Proxy::address).collect();
    let clients: Vec<_> = (0..CLIENTS).map(|_| patient(&endpoints.join(","))).collect();
    let (done, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let written: Vec<Vec<Puts>> = thread::scope(|scope| {
        let writing: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| {
                let (over, done) = (&over, &done);
                scope.spawn(move || write(client, number, over, done))
            })
            .collect();
        let end = End(&over);
        // Ahead and right again, by more than a partition remembers answers for, and by less.
        for seconds in [YEAR, 0, 200, -200, 0, 3600, 0, 2 * YEAR, -YEAR, 0] {
            for seat in &cluster.seats {
                seat.calendar().set(seconds);
                let enough = done.load(Ordering::Relaxed) + BETWEEN / 3;
                eventually(PATIENCE, "puts to go on", || match done.load(Ordering::Relaxed) {
                    done if done >= enough => Ok(()),
                    done => Err(format!("{done} of {enough}")),
                });
            }
        }
        drop(end);
        writing.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let dropped: usize = proxies.iter().map(Proxy::dropped).sum();
    assert!(dropped > 100, "only {dropped} answers were lost");

    // Each change of a partition has its next revision, so one that was made twice is one too many.
    let direct = connect(&cluster.endpoints()).unwrap();
    let mut all = Puts::default();
    for partition in 0..PARTITIONS {
        let mut puts = Puts::default();
        for some in written.iter().map(|puts| &puts[usize::from(partition)]) {
            puts.acknowledged.extend(&some.acknowledged);
            puts.unknown += some.unknown;
        }
        puts.acknowledged.sort_unstable();
        let distinct = puts.acknowledged.windows(2).all(|two| two[0] < two[1]);
        assert!(distinct, "two puts to partition {partition} were given one revision");
        let before = puts.unknown;
        let in_it = |key: &Bytes| Token::of(key).partition(PARTITIONS) == PartitionId(partition);
        let key = (0..).map(|n| Bytes::from(format!("last {n}"))).find(in_it).unwrap();
        let last = loop {
            match direct.put(key.clone(), Bytes::new(), CallOptions::default()).wait() {
                Ok(last) => break last,
                // Its partition lives in the future, where a second attempt cannot be told from a new call.
                Err(error) if error.kind().maybe_applied() => puts.unknown += 1,
                Err(error) => panic!("{error:?}"),
            }
            assert!(puts.unknown < before + 10, "nothing can be put any more");
        };
        let (made, known) = (last as usize - 1, puts.acknowledged.len());
        let right = (known..=known + puts.unknown).contains(&made);
        assert!(
            right,
            "{made} changes of partition {partition}: {known}, {} unknown",
            puts.unknown
        );
        all.acknowledged.extend(puts.acknowledged);
        all.unknown += puts.unknown;
    }
    let (acknowledged, unknown) = (all.acknowledged.len(), all.unknown);
    println!("{acknowledged} puts acknowledged, {unknown} unknown, {dropped} answers lost");
}
