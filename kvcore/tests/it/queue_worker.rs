//! Tests of the queue worker. The tests act as its job handlers.

use std::time::Duration;

use kvcore::api::JobOutcome::{Done, Failed};
use kvcore::api::{
    Bytes, ClaimOptions, Client, Job, Kind, Op, Permission, Worker, WorkerOptions, limits,
};

use crate::cluster::{
    Cluster, HOUR, TIMEOUT, assert_fails, block_on, eventually, long_timeout, thin_client,
};
use crate::queues::{MAIL, NOW, claim, counts, enqueue};
use crate::tls_cluster::TlsCluster;

fn start(client: &Client, queues: &[Bytes], change: fn(&mut WorkerOptions)) -> Worker {
    let mut options = WorkerOptions::default();
    options.ttl = HOUR;
    options.stop_timeout = HOUR;
    change(&mut options);
    client.worker(queues, options).unwrap()
}

fn wait<T: Send + 'static>(op: &Op<T>) -> T {
    op.wait_for(TIMEOUT).unwrap().unwrap()
}

fn next(worker: &Worker) -> Job {
    wait(&worker.next()).unwrap()
}

fn fill(client: &Client, queue: Bytes, jobs: usize) -> Vec<String> {
    wait(&client.enqueue_many(queue, vec!["v".into(); jobs], NOW, long_timeout()))
}

#[test]
fn a_worker_claims_only_for_free_slots_and_stopping_uses_no_attempt() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let ids = fill(&client, MAIL, 6);
    let worker = start(&client, &[MAIL], |options| {
        options.concurrency = 5;
        options.max_attempts = 1;
    });
    let jobs = [(); 4].map(|()| next(&worker));
    assert_eq!(jobs.each_ref().map(Job::id), ids[..4]);
    assert_eq!(counts(&client), [1, 0, 5, 0]);
    worker.stop();
    assert!(wait(&worker.next()).is_none());

    // A lost claim does not keep the rest of a batch from being acknowledged.
    assert!(wait(&client.delete_job(MAIL, jobs[0].id(), long_timeout())));
    jobs[..3].iter().for_each(|job| worker.finish(job, Done));
    eventually("only the running job is claimed", || counts(&client) == [2, 0, 1, 0]);
    worker.stop_now();
    wait(&worker.stopped());
    assert_eq!(jobs.map(|job| wait(&worker.interrupted(&job))), [false, false, false, true]);
    assert_eq!([(); 3].map(|()| claim(&client, NOW).unwrap().attempts()), [1; 3]);
    cluster.close();
}

#[test]
fn a_handler_that_exceeds_its_time_limit_fails_and_keeps_its_slot() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    fill(&client, MAIL, 2);
    let worker = start(&client, &[MAIL], |options| {
        options.time_limit = Duration::from_millis(200);
        options.max_attempts = 1;
    });
    let job = next(&worker);
    assert!(wait(&worker.interrupted(&job)) && job.is_lost());
    eventually("it is dead", || counts(&client) == [1, 0, 0, 1]);
    worker.finish(&job, Done);
    assert_ne!(next(&worker).id(), job.id());
    assert!(wait(&client.dead_jobs(MAIL, 1, long_timeout()))[0].error.contains("time limit"));
    cluster.close();
}

#[test]
fn a_hung_job_is_retried_once_and_done_when_its_handler_returns() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    fill(&client, MAIL, 1);
    let worker = start(&client, &[MAIL], |options| {
        options.time_limit = Duration::from_millis(100);
        options.backoff = NOW;
        options.concurrency = 4;
    });
    let [first, second] = [(); 2].map(|()| next(&worker));
    assert_eq!((second.id(), second.attempts()), (first.id(), 2));
    let healthy = worker.next();
    assert!(healthy.wait_for(Duration::from_secs(1)).is_none(), "it was started a third time");
    assert_eq!(counts(&client), [0, 0, 1, 0]);
    worker.finish(&second, Done);
    eventually("it is acknowledged", || counts(&client) == [0; 4]);
    cluster.close();
}

#[test]
fn a_hung_job_does_not_take_the_last_slot() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    fill(&client, MAIL, 1);
    let worker = start(&client, &[MAIL], |options| {
        options.time_limit = Duration::from_millis(100);
        options.backoff = NOW;
        options.concurrency = 2;
        options.max_attempts = 3;
    });
    let _hung = next(&worker);
    eventually("it is dead", || counts(&client) == [0, 0, 0, 1]);
    assert!(wait(&client.dead_jobs(MAIL, 1, long_timeout()))[0].error.contains("earlier attempt"));
    assert_eq!(enqueue(&client, NOW), next(&worker).id());
    cluster.close();
}

#[test]
fn a_late_handler_that_has_seen_its_job_lost_has_failed() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let worker = start(&client, &[MAIL], |options| {
        options.time_limit = Duration::from_millis(200);
        options.max_attempts = 1;
    });
    let notices: [fn(&Job); 2] =
        [|job| wait(&job.lost()), |job| eventually("it is lost", || job.is_lost())];
    for (dead, notice) in (1..).zip(notices) {
        fill(&client, MAIL, 1);
        let job = next(&worker);
        notice(&job);
        worker.finish(&job, Done);
        eventually("it is dead", || counts(&client) == [0, 0, 0, dead]);
    }
    cluster.close();
}

#[test]
fn expired_claims_get_the_backoff_without_using_an_attempt() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let crashing = thin_client(&cluster);
    fill(&client, MAIL, 3);
    let mut options = ClaimOptions::default();
    options.ttl = Duration::from_secs(1);
    options.manual_renewal = true;
    let _held = [(); 3].map(|()| wait(&crashing.claim(MAIL, options)).unwrap());
    eventually("they have expired", || counts(&client) == [3, 0, 0, 0]);
    let _worker = start(&client, &[MAIL], |options| {
        options.backoff = HOUR;
        options.max_attempts = 2;
    });
    eventually("they wait", || counts(&client) == [0, 3, 0, 0]);
    cluster.close();
}

#[test]
fn busy_queues_take_turns_and_an_idle_one_holds_no_slot() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let queues = [MAIL, "sms".into(), "idle".into()];
    queues[..2].iter().for_each(|queue| drop(fill(&client, queue.clone(), 5)));
    let worker = start(&client, &queues, |_| {});
    let run = || {
        let job = next(&worker);
        worker.finish(&job, Done);
        job.queue().to_vec()
    };
    let served = [(); 10].map(|()| run());
    assert!(served[..4].iter().any(|queue| *queue != served[0]), "{served:?}");
    fill(&client, "idle".into(), 1);
    assert_eq!(run(), b"idle");
    cluster.close();
}

#[test]
fn outcomes_are_stored_after_an_outage() {
    let mut cluster = Cluster::start(1, 1, true);
    let client = thin_client(&cluster);
    fill(&client, MAIL, 3);
    let with_default_timeout = wait(&Client::connect(&cluster.endpoints(), Default::default()));
    let worker = start(&with_default_timeout, &[MAIL], |options| {
        options.concurrency = 3;
        options.backoff = HOUR;
    });
    let [done, failed, retried] = [(); 3].map(|()| next(&worker));
    let short = start(&client, &["short".into()], |options| options.ttl = Duration::from_secs(3));
    fill(&client, "short".into(), 1);
    let lost = next(&short);
    cluster.stop(0);
    worker.finish(&done, Done);
    worker.finish(&failed, Failed("refused".into()));
    // These two handlers return without having done their jobs.
    assert!(retried.retry(HOUR).wait().is_err());
    worker.finish(&retried, Done);
    assert!(wait(&short.interrupted(&lost)));
    short.finish(&lost, Done);
    cluster.restart(0);
    eventually("all are stored", || counts(&client) == [0, 2, 0, 0]);
    let again = next(&short);
    assert_eq!((again.id(), again.attempts()), (lost.id(), 2));
    assert_eq!(enqueue(&client, NOW), next(&worker).id());
    cluster.close();
}

#[test]
fn a_batch_of_values_may_exceed_a_message() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let values = [1, 2, 3].map(|byte| Bytes::from(vec![byte; limits::VALUE_BYTES]));
    values
        .iter()
        .for_each(|value| drop(wait(&client.enqueue(MAIL, value.clone(), NOW, long_timeout()))));
    let worker = start(&client, &[MAIL], |options| options.concurrency = 3);
    assert!([(); 3].map(|()| next(&worker)).iter().map(Job::value).eq(&values));
    cluster.close();
}

#[test]
fn more_than_a_page_of_dead_jobs_is_requeued() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    fill(&client, MAIL, 1100);
    let worker = start(&client, &[MAIL], |options| {
        options.concurrency = 300;
        options.max_attempts = 1;
    });
    (0..1100).for_each(|_| worker.finish(&next(&worker), Failed("refused".into())));
    worker.stop();
    wait(&worker.stopped());
    assert_eq!(wait(&client.requeue_dead_jobs(MAIL, long_timeout())), 1100);
    assert_eq!(
        (counts(&client), wait(&client.count("".into(), long_timeout()))),
        ([1100, 0, 0, 0], 2200)
    );
    cluster.close();
}

#[test]
fn a_missing_permission_stops_the_worker() {
    let secure = TlsCluster::start(1);
    let client = block_on(async {
        secure.user("worker", Permission::ReadWrite, "_queues/mail/").await;
        secure.client(&secure.nodes[0].address(), "worker").await.unwrap()
    });
    let worker = start(&client, &[MAIL, "other".into()], |_| {});
    assert!(wait(&worker.next()).is_none());
    assert_fails(worker.stopped().wait(), Kind::PermissionDenied);
}

#[test]
fn closing_its_client_stores_outcomes_and_releases_the_rest() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let other = thin_client(&cluster);
    fill(&client, MAIL, 2);
    let worker = start(&client, &[MAIL], |options| {
        options.concurrency = 2;
        options.max_attempts = 1;
    });
    let [done, _running] = [(); 2].map(|()| next(&worker));
    worker.stop();
    worker.finish(&done, Done);
    client.close();
    eventually("one job is ready", || counts(&other) == [1, 0, 0, 0]);
    cluster.close();
}
