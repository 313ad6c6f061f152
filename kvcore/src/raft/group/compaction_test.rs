//! Tests log compaction, including replicas that still need the entries.

use super::catch_up::away;
use super::*;

#[tokio::test]
async fn a_log_keeps_what_it_is_told_to_and_what_a_snapshot_under_way_needs() {
    let mut sites = three().await;
    let follower = (leader(&sites).unwrap() + 1) % 3;
    *sites[follower].desk.stuck.lock() = Some(1);
    let large = "x".repeat(400_000);
    let meanwhile = (0..12).map(|number| format!("{number} {large}"));
    assert_eq!(away(&mut sites, true, meanwhile).await, follower);
    tokio::time::timeout(PATIENCE, sites[follower].desk.reached.notified()).await.unwrap();
    // A snapshot is under way to the follower: what comes now must stay.
    let leading = leader(&sites).unwrap();
    let before = sites[leading].log.state().last.unwrap();
    for number in 0..20 {
        propose(&sites, &format!("more {number}")).await;
    }
    for _ in 0..20 {
        sites[leading].group().trim(0).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let purged = sites[leading].log.state().purged.unwrap();
    assert!(purged <= before, "{purged:?} {before:?}");
    sites[follower].relink().await;
    introduce(&sites);
    all_equal(&sites).await;
    // Now it may go, but for what is to be kept.
    let weight = || sites[leading].log.weight();
    let full = weight();
    let deadline = Instant::now() + PATIENCE;
    while weight().entries == full.entries {
        assert!(Instant::now() < deadline, "nothing is forgotten");
        sites[leading].group().trim(full.bytes / 2).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(weight().bytes >= full.bytes / 2, "{:?} of {full:?}", weight());
    close(sites).await;
}

/// Has all that run forget what all replicas have, time and again.
async fn trim_common(sites: &[Site]) {
    for site in sites {
        if let Some(group) = site.running() {
            group.look_for_common();
            group.trim_common(0).await.unwrap();
        }
    }
    tokio::time::sleep(Duration::from_millis(5)).await;
}

#[tokio::test]
async fn what_all_replicas_have_is_forgotten_and_what_one_lacks_is_kept() {
    let mut sites = three().await;
    for number in 0..50 {
        propose(&sites, &number.to_string()).await;
    }
    let deadline = Instant::now() + PATIENCE;
    while sites.iter().any(|site| site.log.weight().entries > 3) {
        assert!(Instant::now() < deadline, "a follower keeps what all have");
        trim_common(&sites).await;
    }
    let follower = (leader(&sites).unwrap() + 1) % 3;
    sites[follower].stop().await;
    for number in 0..50 {
        propose(&sites, &format!("more {number}")).await;
        trim_common(&sites).await;
    }
    sites[follower].relink().await;
    introduce(&sites);
    sites[follower].start().await;
    all_equal(&sites).await;
    assert_eq!(sites[follower].desk.chunks.load(Ordering::SeqCst), 0, "it needed a snapshot");
    close(sites).await;
}

/// Three replicas, one of which takes what is replicated one message at a time, whenever there is a turn. Where the leader
/// is, and where that one is.
async fn with_a_slow_one(turns: &Arc<Semaphore>) -> (Vec<Site>, usize, usize) {
    let sites = three().await;
    propose(&sites, "first").await;
    all_equal(&sites).await;
    let leading = leader(&sites).unwrap();
    let follower = (leading + 1) % 3;
    let (later, mut messages) = mpsc::unbounded_channel::<Late>();
    let (turns, group) = (turns.clone(), sites[follower].group());
    tokio::spawn(async move {
        while let Some((request, answer)) = messages.recv().await {
            turns.acquire().await.unwrap().forget();
            // Whoever asked may have gone.
            drop(answer.send(group.take(request)));
        }
    });
    *sites[follower].desk.slow.lock() = Some(later);
    (sites, leading, follower)
}

#[tokio::test]
async fn a_log_forgets_what_a_slow_replica_has_while_it_lacks_the_rest() {
    let turns = Arc::new(Semaphore::new(0));
    let (sites, leading, _) = with_a_slow_one(&turns).await;
    let purged = || sites[leading].log.state().purged.map_or(0, |at| at.index);
    let (begun, deadline) = (purged(), Instant::now() + PATIENCE);
    while purged() < begun + 20 {
        assert!(Instant::now() < deadline, "nothing is forgotten behind {}", purged());
        for number in 0..10 {
            propose(&sites, &number.to_string()).await;
        }
        sites[leading].group().trim(0).await.unwrap();
        turns.add_permits(1);
    }
    turns.add_permits(Semaphore::MAX_PERMITS / 2);
    all_equal(&sites).await;
    close(sites).await;
}

#[tokio::test]
async fn a_replica_that_is_outrun_gets_a_snapshot() {
    let turns = Arc::new(Semaphore::new(0));
    let (sites, _, follower) = with_a_slow_one(&turns).await;
    for number in 0..100 {
        propose(&sites, &number.to_string()).await;
    }
    // Only who has answered just now follows slowly; who has not is taken for dead.
    let outrun = || leader(&sites).is_some_and(|leading| sites[leading].group().outrun(0));
    eventually("it is outrun", outrun).await;
    turns.add_permits(Semaphore::MAX_PERMITS / 2);
    let deadline = Instant::now() + PATIENCE;
    while sites[follower].desk.chunks.load(Ordering::SeqCst) == 0 {
        assert!(Instant::now() < deadline, "no snapshot comes");
        if let Some(leading) = leader(&sites) {
            // However much there is room for: it would get neither an entry nor a snapshot.
            sites[leading].group().trim(u64::MAX).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    all_equal(&sites).await;
    close(sites).await;
}
