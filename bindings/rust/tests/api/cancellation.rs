//! Dropping a future.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use distkv::{Db, Kind, Result, Write};
use futures::FutureExt;
use tokio::time::timeout;

use crate::{TIMEOUT, eventually, in_memory};

#[tokio::test]
async fn a_call_that_is_never_polled_does_nothing() -> Result<()> {
    let db = in_memory().await;
    drop((db.put("key", "first"), db.close()));
    db.put("key", "second").if_absent().await?;
    assert_eq!(db.get("key").await?.unwrap(), "second");
    Ok(())
}

#[tokio::test]
#[deny(unfulfilled_lint_expectations)]
async fn the_compiler_warns_of_unused_calls_and_guards() -> Result<()> {
    let db = in_memory().await;
    #[expect(unused_must_use)]
    db.put("key", "value");
    #[expect(unused_must_use)]
    db.lock("name").await?;
    #[expect(unused_must_use)]
    db.raw().status();
    Ok(())
}

#[tokio::test]
async fn a_job_that_arrived_but_was_not_taken_keeps_its_attempts() -> Result<()> {
    let queue = in_memory().await.queue("mail");
    for _ in 0..5 {
        let mut claim = queue.claim().max_attempts(1);
        assert!((&mut claim).now_or_never().is_none());
        queue.put("job").await?;
        eventually(async || queue.stats().await.unwrap().claimed == 1).await;
        drop(claim);
        let job = queue.try_claim().timeout(TIMEOUT).await?.unwrap();
        assert_eq!(job.attempts(), 1);
        job.ack().await?;
    }
    Ok(())
}

#[tokio::test]
async fn closing_returns_a_job_that_was_not_taken() -> Result<()> {
    let db = in_memory().await;
    let queue = db.queue("mail");
    let worker = db.node().unwrap().client()?;
    let mut claim = worker.queue("mail").claim().max_attempts(1);
    assert!((&mut claim).now_or_never().is_none());
    queue.put("job").await?;
    eventually(async || queue.stats().await.unwrap().claimed == 1).await;
    worker.close().await?;
    assert_eq!(queue.try_claim().timeout(TIMEOUT).await?.unwrap().attempts(), 1);
    Ok(())
}

#[tokio::test]
async fn a_job_that_was_taken_and_dropped_uses_an_attempt() -> Result<()> {
    let queue = in_memory().await.queue("mail");
    queue.put("job").await?;
    drop(queue.claim().await?);
    assert_eq!(queue.claim().await?.attempts(), 2);
    Ok(())
}

#[tokio::test]
async fn a_worker_that_keeps_cancelling_gets_every_job() -> Result<()> {
    let db = in_memory().await;
    let queue = db.queue("mail");
    let claim = || timeout(Duration::from_millis(1), queue.claim().max_attempts(1));
    let revision = || db.put("_queues/mail/marker", "");
    assert!(queue.try_claim().await?.is_none());
    let before = revision().await?;
    for _ in 0..200 {
        assert!(claim().await.is_err());
    }
    queue.put("first").await?;
    queue.claim().max_attempts(1).await?.ack().await?;
    let writes = revision().await? - before;
    assert!(writes < 100, "cancelled claims took and returned the job in {writes} writes");

    for job in 0..20 {
        queue.put([job]).await?;
    }
    let mut done = Vec::new();
    let work = async {
        while done.len() < 20 {
            let Ok(job) = claim().await.map(Result::unwrap) else { continue };
            done.extend_from_slice(job.value());
            job.ack().await.unwrap();
        }
    };
    timeout(TIMEOUT, work).await.unwrap();
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter(0..20));
    Ok(())
}

#[tokio::test]
async fn a_dropped_wait_leaves_no_lock_held() -> Result<()> {
    let db = in_memory().await;
    let lock = || db.lock("name").ttl(10 * TIMEOUT).timeout(TIMEOUT);
    for granted in [false, true] {
        let held = lock().await?;
        let mut waiting = lock();
        assert!((&mut waiting).now_or_never().is_none());
        if granted {
            held.release().await?;
            eventually(async || db.get("_locks/name").await.unwrap().is_some()).await;
        }
        let lost = held.lost();
        drop((waiting, held));
        assert!(lock().await?.release().await?);
        lost.await?;
    }
    Ok(())
}

#[tokio::test]
async fn closing_releases_only_a_lock_that_was_not_taken() -> Result<()> {
    let db = in_memory().await;
    let other = db.node().unwrap().client()?;
    let [mut ignored, taken] = ["ignored", "taken"].map(|name| other.lock(name).ttl(10 * TIMEOUT));
    let blocker = db.lock("ignored").await?;
    assert!((&mut ignored).now_or_never().is_none());
    blocker.release().await?;
    let _taken = taken.await?;
    eventually(async || db.count("_locks/").await.unwrap() == 2).await;
    other.close().await?;
    assert!(db.lock("ignored").timeout(TIMEOUT).await?.release().await?);
    assert!(db.try_lock("taken").await?.is_none());
    Ok(())
}

/// Starts a transaction, and stops polling it once a conflict has made it reserve `key`.
async fn start_reserving_transaction(db: &Db) -> impl Sized {
    let attempts = Arc::new(AtomicU32::new(0));
    let seen = attempts.clone();
    let mut transaction = db.transact(async move |tx| {
        if attempts.fetch_add(1, Ordering::Relaxed) > 0 {
            return std::future::pending().await;
        }
        tx.increment("key", 1).await?;
        db.increment("key", 1).await
    });
    eventually(async || {
        assert!((&mut transaction).now_or_never().is_none());
        seen.load(Ordering::Relaxed) == 2
    })
    .await;
    transaction
}

#[tokio::test]
async fn a_dropped_transaction_releases_its_reservation() {
    let db = in_memory().await;
    let requests = async || {
        let metrics = db.node().unwrap().metrics().await.unwrap();
        metrics
            .lines()
            .find(|line| line.contains("requests_total{operation=\"reserve\""))
            .unwrap()
            .to_owned()
    };
    let transaction = start_reserving_transaction(&db).await;
    let before = requests().await;
    drop(transaction);
    eventually(async || requests().await != before).await;
}

#[tokio::test]
async fn cancelled_commits_do_not_block_each_other_forever() {
    let db = in_memory().await;
    let _first = start_reserving_transaction(&db).await;
    let commit = || timeout(Duration::from_millis(200), db.commit([Write::put("key", "0")]));
    eventually(async || matches!(commit().await, Ok(Ok(_)))).await;
}

#[tokio::test]
async fn streams_lose_nothing_and_end_after_an_error() -> Result<()> {
    let db = in_memory().await;
    let mut watch = db.watch_prefix("").await?;
    assert!(watch.next().now_or_never().is_none());
    db.put_many((0..2500_u16).map(|n| (n.to_be_bytes(), ""))).timeout(TIMEOUT).await?;

    let mut scan = db.scan("");
    let mut pairs = 0_u16;
    let mut events = 0;
    eventually(async || {
        while let Some(Some(pair)) = scan.next().now_or_never() {
            assert_eq!(*pair.unwrap().key, pairs.to_be_bytes());
            pairs += 1;
        }
        while let Some(event) = watch.next().now_or_never() {
            event.unwrap().unwrap();
            events += 1;
        }
        (pairs, events) == (2500, 2500)
    })
    .await;

    let (closed, event) = tokio::join!(db.close(), watch.next());
    assert_eq!(event.unwrap().unwrap_err().kind(), Kind::Closed);
    assert!(watch.next().await.is_none());
    let scanned =
        Vec::from_iter(db.scan("").into_iter().take(2).map(|result| result.unwrap_err().kind()));
    assert_eq!(scanned, [Kind::Closed]);
    closed
}

#[tokio::test]
async fn a_timeout_ends_a_loop_of_local_reads() -> Result<()> {
    let db = in_memory().await;
    db.put("key", "value").await?;
    let began = Instant::now();
    let reading = async {
        while began.elapsed() < TIMEOUT {
            drop(db.get("key").await);
        }
    };
    assert!(timeout(Duration::from_millis(20), reading).await.is_err());
    db.close().await?;
    let failing = async { while began.elapsed() < TIMEOUT && db.get("key").await.is_err() {} };
    assert!(timeout(Duration::from_millis(20), failing).await.is_err());
    Ok(())
}
