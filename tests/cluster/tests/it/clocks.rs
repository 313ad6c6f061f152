//! Wall clock skew or jumps of years never lock a client out permanently or apply a write twice.
//!
//! Only wall clocks are changed; timeouts use monotonic clocks.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{
    Calendar, Cluster, Direct, End, Load, Plan, Proxy, Seat, Stage, binary,
    client_with_wrong_clock, connect, eventually, patient,
};
use kvcore::api::{BackupOptions, Bytes, CallOptions, Client, PartitionId, Revision};
use kvcore::types::Token;
use tokio::runtime::Builder;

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

fn runtime() -> tokio::runtime::Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Changes a key in a slow transaction, again and again, until both clients have committed a few.
async fn take_turns(client: &kvcore::client::Client, own: &AtomicU64, other: &AtomicU64) {
    let (key, begun) = (Bytes::from("busy"), Instant::now());
    while own.load(Ordering::Relaxed).min(other.load(Ordering::Relaxed)) < 3 {
        assert!(begun.elapsed() < PATIENCE, "{own:?} commits, and {other:?} of the other client");
        let mut attempt = Some(client.begin_transaction(PATIENCE));
        while let Some(transaction) = attempt {
            transaction.get_many(std::slice::from_ref(&key)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
            transaction.write(key.clone(), Some("0".into())).unwrap();
            attempt = transaction.finish(true).await.unwrap();
        }
        own.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn transactions_on_a_busy_key_take_turns_whatever_their_clients_clocks_say() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=1"]);
    let endpoints = cluster.endpoints();
    let (plain, over) = (patient(&endpoints), AtomicBool::new(false));
    thread::scope(|scope| {
        let _end = End(&over);
        scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                plain.increment("busy".into(), 1, CallOptions::default()).wait().unwrap();
                thread::sleep(Duration::from_millis(5));
            }
        });
        runtime().block_on(async {
            let fast = client_with_wrong_clock(&endpoints, 3600).await;
            let slow = client_with_wrong_clock(&endpoints, -3600).await;
            let (first, second) = (AtomicU64::new(0), AtomicU64::new(0));
            tokio::join!(take_turns(&fast, &first, &second), take_turns(&slow, &second, &first));
            // Without turns, the slow clock would commit throughout the other's wait.
            let counts = [first.into_inner(), second.into_inner()];
            assert!(counts.iter().all(|count| *count < 30), "{counts:?}");
        });
    });
}

#[test]
fn first_writes_get_through_a_failover_after_a_jump_and_with_wrong_clocks() {
    let stage = Stage::new();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).with_calendar());
    let mut cluster = Cluster::found(seats.collect(), &["--partitions=1"]);
    let (endpoints, key, runtime) = (cluster.endpoints(), Bytes::from("n"), runtime());
    let writer = patient(&endpoints);
    cluster.seats.iter().for_each(|seat| seat.calendar().set(3 * 3600));
    writer.increment(key.clone(), 1, CallOptions::default()).wait().unwrap();
    cluster.seats.iter().for_each(|seat| seat.calendar().set(0));
    eventually(PATIENCE, "every node to report the log time", || {
        cluster.seats.iter().try_for_each(|seat| {
            let routes = Direct::to(&seat.address).routes().map_err(|error| error.to_string())?;
            let ahead = routes.log_times.iter().any(|it| it.time_ms > routes.time_ms + 3_600_000);
            ahead.then_some(()).ok_or(format!("{routes:?}"))
        })
    });
    let clients = [0, YEAR, -YEAR].map(|seconds| {
        let client = runtime.block_on(client_with_wrong_clock(&endpoints, seconds));
        // This opens the link to the leader, and tells nothing of its log time.
        let read = async { client.begin_transaction(PATIENCE).get_many(&["n".into()]).await };
        runtime.block_on(read).unwrap();
        client
    });
    let leader = eventually(PATIENCE, "a leader", || {
        let leads = |seat: &Seat| seat.led().is_ok_and(|led| !led.is_empty());
        cluster.seats.iter().position(leads).ok_or("there is none".to_owned())
    });
    cluster.seats[leader].pause();
    let writes = clients.map(|client| {
        let key = key.clone();
        runtime.spawn(
            async move { client.increment(None, key, 1, Default::default(), PATIENCE).await },
        )
    });
    let mut sums = writes.map(|write| runtime.block_on(write).unwrap().unwrap().0);
    cluster.seats[leader].wake();
    sums.sort_unstable();
    assert_eq!(sums, [2, 3, 4]);
}

#[test]
fn the_ages_of_jobs_and_backups_grow_after_a_jump_and_do_not_include_it() {
    let stage = Stage::new();
    let mut seat = stage.seat("node").with_calendar().with(&["--partitions=1"]);
    seat.start();
    let (client, options, begun) = (patient(&seat.address), CallOptions::default, Instant::now());
    let enqueue = |queue: &'static str| {
        client.enqueue(queue.into(), "job".into(), Duration::ZERO, options()).wait().unwrap();
    };
    enqueue("before");
    seat.calendar().set(3600);
    enqueue("during");
    let backup_ms = || client.health_report(options()).wait().unwrap().backup_age_ms.unwrap();
    // Routes make the node read its clock.
    Direct::to(&seat.address).routes().unwrap();
    client.backup(stage.path().join("backup"), BackupOptions::default()).wait().unwrap();
    seat.calendar().set(0);
    enqueue("after");
    eventually(PATIENCE, "every age to reach a second", || {
        let jobs = ["before", "during", "after"]
            .map(|queue| client.queue_stats(queue.into(), options()).wait().unwrap().oldest_age);
        let ages = [&jobs[..], &[Duration::from_millis(backup_ms())]].concat();
        assert!(ages.iter().all(|age| *age < begun.elapsed() + PATIENCE), "{ages:?}");
        ages.iter().all(|age| age.as_secs() >= 1).then_some(()).ok_or(format!("{ages:?}"))
    });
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
