//! Tests which followers get entries immediately and which are deferred.

use super::*;

/// The leader, the follower that it asks first, and the spare one.
fn roles(sites: &[Site]) -> [&Site; 3] {
    let leader = leader(sites).unwrap();
    let heirs = sites[leader].group().heirs();
    let at = |heir: &ReplicaId| sites.iter().find(|site| site.replica == *heir).unwrap();
    [&sites[leader], at(&heirs[0]), at(&heirs[1])]
}

#[tokio::test]
async fn the_spare_follower_gets_many_entries_at_a_time() {
    let sites = three().await;
    let [leader, first, spare] = roles(&sites);
    propose(&sites, "the first").await;
    all_equal(&sites).await;
    let appends = || [first, spare].map(|site| site.desk.appends.load(Ordering::SeqCst));
    let before = appends();
    for number in 0..300 {
        propose(&sites, &format!("payload {number}")).await;
    }
    let after = appends();
    let [first, spared] = [after[0] - before[0], after[1] - before[1]];
    assert!(first >= 300, "{first}: each write waits for this one");
    assert!(spared <= first / 3, "{spared} and {first}");
    all_equal(&sites).await;
    assert!(leader.group().leads());
    close(sites).await;
}

#[tokio::test]
async fn no_follower_is_spare_while_the_first_one_lacks_anything() {
    let mut sites = three().await;
    propose(&sites, "before").await;
    all_equal(&sites).await;
    let [leader, first, spare] = roles(&sites).map(|site| site.replica);
    let group = sites.iter().find(|site| site.replica == leader).unwrap().group();
    let spared = |replica: ReplicaId| group.progress.is_spare(replica.0);
    group.progress.note_latency(first.0, Duration::ZERO);
    eventually("the first has all", || spared(spare)).await;
    assert!(!spared(first));
    let gone = sites.iter().position(|site| site.replica == first).unwrap();
    sites[gone].stop().await;
    for number in 0..5 {
        propose(&sites, &format!("without {number}")).await;
        eventually("the other one is asked at once", || !spared(spare)).await;
    }
    sites[gone].relink().await;
    introduce(&sites);
    sites[gone].start().await;
    // Whatever the restart has cost, the first one is not slower.
    (0..8).for_each(|_| group.progress.note_latency(spare.0, Duration::from_secs(30)));
    eventually("it has all again", || spared(spare)).await;
    all_equal(&sites).await;
    close(sites).await;
}

#[tokio::test]
async fn nothing_is_deferred_to_a_follower_that_is_faster_than_the_preferred_one() {
    let sites = three().await;
    propose(&sites, "before").await;
    all_equal(&sites).await;
    let [leader, first, spare] = roles(&sites);
    let progress = leader.group().progress.clone();
    (0..8).for_each(|_| progress.note_latency(spare.replica.0, Duration::from_secs(30)));
    eventually("the first has all", || progress.is_spare(spare.replica.0)).await;
    (0..8).for_each(|_| progress.note_latency(first.replica.0, Duration::from_secs(60)));
    assert!(!progress.is_spare(spare.replica.0));
    propose(&sites, "after").await;
    eventually("a fast append ends that", || progress.is_spare(spare.replica.0)).await;
    close(sites).await;
}
