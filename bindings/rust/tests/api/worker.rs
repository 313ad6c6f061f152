//! The worker's handlers as futures: errors, panics and drops.

use std::future::pending;
use std::time::Duration;

use distkv::{Job, Kind, Result};
use tokio::sync::{Barrier, Notify};
use tokio::time::timeout;

use crate::{TIMEOUT, eventually, in_memory};

#[tokio::test]
async fn errors_panics_and_the_time_limit_fail_only_their_jobs() -> Result<()> {
    let queue = in_memory().await.queue("mail");
    queue.put_many(["error", "early", "late", "hang", "fine"]).await?;
    let stop = &Notify::new();
    let handler = |job: Job| {
        // `panic!` would print a backtrace, which can take longer than the time limit.
        if job.value() == "early" {
            std::panic::resume_unwind(Box::new("before the future"));
        }
        async move {
            match &job.value()[..] {
                b"error" => return Err("refused"),
                b"late" => {
                    std::panic::resume_unwind(Box::new(format!("in attempt {}", job.attempts())))
                }
                b"hang" => pending().await,
                _ => stop.notify_one(),
            }
            Ok(())
        }
    };
    let work = queue.work(handler).max_attempts(1).time_limit(Duration::from_secs(2));
    timeout(TIMEOUT, work.stop_on(stop.notified())).await.unwrap()?;
    let mut errors = Vec::from_iter(queue.dead(10).await?.into_iter().map(|job| job.error));
    errors.sort();
    let limit = "the handler exceeded its time limit of 2s";
    assert_eq!(errors, ["panic: before the future", "panic: in attempt 1", "refused", limit]);
    let stats = queue.stats().await?;
    assert_eq!((stats.ready, stats.claimed), (0, 0));
    Ok(())
}

#[tokio::test]
async fn dropping_a_worker_uses_no_attempts() -> Result<()> {
    let db = in_memory().await;
    let queue = db.queue("mail");
    queue.put_many(["a", "b", "c"]).await?;
    for round in 0..6 {
        let client = db.node().unwrap().client()?;
        let started = Barrier::new(4);
        let work = client.queue("mail").work(async |_| {
            started.wait().await;
            pending::<Result<()>>().await
        });
        // In odd rounds the worker has the last handle of its client.
        let _client = (round % 2 == 0).then_some(client);
        tokio::select! {
            result = work.concurrency(3).max_attempts(1).ttl(10 * TIMEOUT) => panic!("{result:?}"),
            all = timeout(TIMEOUT, started.wait()) => assert!(all.is_ok()),
        }
        eventually(async || queue.stats().await.unwrap().ready == 3).await;
    }
    assert_eq!(queue.claim().await?.attempts(), 1);
    Ok(())
}

#[tokio::test]
async fn a_handler_continues_after_a_stop_and_its_own_ack() -> Result<()> {
    let db = in_memory().await;
    let stop = Notify::new();
    db.queue("mail").put("a").await?;
    let work = db.work(["bills", "mail"], async |job| {
        stop.notify_one();
        db.transact(async |tx| tx.ack(&job).await).await?;
        job.lost().await?;
        db.put("after", job.queue()).await.map(drop)
    });
    timeout(TIMEOUT, work.stop_on(stop.notified()).stop_timeout(TIMEOUT)).await.unwrap()?;
    assert_eq!(db.get("after").await?.unwrap(), "mail");
    assert_eq!(db.queues().await?, []);
    Ok(())
}

#[tokio::test]
async fn closing_the_store_ends_a_spawned_worker() -> Result<()> {
    let db = in_memory().await;
    let queue = db.queue("mail");
    let client = db.node().unwrap().client()?;
    queue.put("a").await?;
    let handler_db = db.clone();
    let work = client.queue("mail").work(async move |job| {
        handler_db.put("started", job.value()).await?;
        pending::<Result<()>>().await
    });
    let task = tokio::spawn(work.max_attempts(1));
    eventually(async || db.get("started").await.unwrap().is_some()).await;
    client.close().await?;
    let error = timeout(TIMEOUT, task).await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.kind(), Kind::Closed);
    assert_eq!(queue.try_claim().timeout(TIMEOUT).await?.unwrap().attempts(), 1);
    Ok(())
}
