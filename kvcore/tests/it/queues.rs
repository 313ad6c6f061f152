//! Queues with in-process nodes.

use std::collections::VecDeque;
use std::time::Duration;

use kvcore::api::{
    self, Bytes, ClaimOptions, Client, Expiry, Job, Kind, Permission, RestoreOptions, Transaction,
};
use kvcore_types::Token;
use tempfile::tempdir;

use crate::backups::{backup_options, contents, restore_options, start};
use crate::cluster::{
    Cluster, HOUR, TIMEOUT, assert_fails, block_on, delete, eventually, get, long_timeout, metric,
    put, thin_client,
};
use crate::splits::split;
use crate::tls_cluster::TlsCluster;

pub const MAIL: Bytes = Bytes::from_static(b"mail");
pub const NOW: Duration = Duration::ZERO;

pub fn enqueue(client: &Client, delay: Duration) -> String {
    client.enqueue(MAIL, "v".into(), delay, long_timeout()).wait().unwrap()
}

fn options(wait: Duration) -> ClaimOptions {
    let mut options = ClaimOptions::default();
    options.wait = Some(wait);
    options.ttl = HOUR;
    options.max_attempts = 2;
    options.backoff = NOW;
    options
}

pub fn claim(client: &Client, wait: Duration) -> Option<Job> {
    client.claim(MAIL, options(wait)).wait().unwrap()
}

/// The ready, delayed, claimed and dead jobs.
pub fn counts(client: &Client) -> [u64; 4] {
    let stats = client.queue_stats(MAIL, long_timeout()).wait().unwrap();
    [stats.ready, stats.delayed, stats.claimed, stats.dead]
}

#[test]
fn a_queue_matches_a_model() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let mut ready = VecDeque::new();
    let mut dead = VecDeque::new();
    for step in 0..400u32 {
        let random = Token::of(&step.to_le_bytes()).0 as usize;
        match random % 10 {
            0..3 => ready.push_back((enqueue(&client, NOW), 1)),
            3 => {
                if let Some((id, _)) = ready.remove(random / 10 % 4) {
                    assert!(!client.requeue_job(MAIL, id.clone(), long_timeout()).wait().unwrap());
                    assert!(client.delete_job(MAIL, id, long_timeout()).wait().unwrap());
                }
            }
            4 => {
                if let Some(id) = dead.remove(random / 10 % 4) {
                    assert!(
                        client
                            .requeue_job(MAIL, String::clone(&id), long_timeout())
                            .wait()
                            .unwrap()
                    );
                    ready.push_back((id, 1));
                }
            }
            action => {
                let job = claim(&client, NOW);
                assert_eq!(job.as_ref().map(|job| (job.id(), job.attempts())), ready.pop_front());
                let Some(job) = job else { continue };
                if action == 5 { job.ack() } else { job.retry(NOW) }.wait().unwrap();
                match (action, job.attempts()) {
                    (5, _) => assert_fails(job.ack().wait(), Kind::Conflict),
                    (_, 1) => ready.push_back((job.id(), 2)),
                    _ => dead.push_back(job.id()),
                }
            }
        }
        assert_eq!(counts(&client), [ready.len() as u64, 0, 0, dead.len() as u64]);
    }
    let listed = client.dead_jobs(MAIL, 1000, long_timeout()).wait().unwrap();
    assert_eq!(VecDeque::from_iter(listed.into_iter().map(|job| job.id)), dead);
    assert_eq!(metric(cluster.node(0), "queue_jobs_dead"), dead.len() as u64);
    client.delete_prefix("_queues/mail/".into(), false, long_timeout()).wait().unwrap();
    assert_eq!(
        (counts(&client), client.dead_jobs(MAIL, 9, long_timeout()).wait().unwrap()),
        ([0; 4], vec![])
    );
    cluster.close();
}

#[test]
fn a_consumer_that_lost_its_claim_writes_nothing() {
    let cluster = Cluster::start(3, 4, false);
    let client = thin_client(&cluster);
    let id = enqueue(&client, Duration::from_millis(50));
    let mut unrenewed = options(TIMEOUT);
    unrenewed.ttl = Duration::from_secs(1);
    unrenewed.manual_renewal = true;
    unrenewed.max_attempts = 100;
    let first = client.claim(MAIL, unrenewed).wait().unwrap().unwrap();
    let second = claim(&client, TIMEOUT).unwrap();
    assert_eq!((second.id(), second.attempts(), first.is_lost()), (id, first.attempts() + 1, true));
    let finish = |job: &Job| {
        let work = |tx: &Transaction| {
            tx.increment("done".into(), 1, Default::default()).wait()?;
            tx.ack(job).and_then(|()| tx.enqueue("next".into(), "".into(), NOW))
        };
        client.transact(work, long_timeout())
    };
    assert!(finish(&first).unwrap_err().message().contains("no longer claimed"));
    let id = finish(&second).unwrap();
    assert_eq!(client.claim("next".into(), options(NOW)).wait().unwrap().unwrap().id(), id);
    assert_eq!(
        (get(&client, "done").unwrap(), counts(&client), second.has_ended()),
        (Some("1".into()), [0; 4], true)
    );
    cluster.close();
}

#[test]
fn a_dropped_job_is_retried_and_one_without_its_value_is_skipped() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let [broken, id] = [(); 2].map(|()| enqueue(&client, NOW));
    assert!(delete(&client, &format!("_queues/mail/job/{broken}")).unwrap());
    assert_eq!([NOW, TIMEOUT].map(|wait| claim(&client, wait).unwrap().id()), [id.clone(), id]);
    eventually("it is dead", || counts(&client) == [0, 0, 0, 1]);
    cluster.close();
}

#[test]
fn existing_keys_under_the_queue_prefix_are_not_jobs() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let key = format!("_queues/mail/state/{:032}", 1);
    put(&client, &key, "1").unwrap();
    let error = client.enqueue(MAIL, "v".into(), NOW, long_timeout()).wait().unwrap_err();
    assert!(error.message().contains("has keys already"), "{error}");
    assert_eq!((counts(&client), contents(&client).len()), ([0; 4], 1));
    delete(&client, &key).unwrap();
    enqueue(&client, NOW);
    assert_eq!(counts(&client), [1, 0, 0, 0]);
    cluster.close();
}

#[test]
fn a_grant_on_the_queue_is_enough() {
    let secure = TlsCluster::start(1);
    let client = block_on(async {
        secure.user("worker", Permission::ReadWrite, "_queues/mail/").await;
        secure.client(&secure.nodes[0].address(), "worker").await.unwrap()
    });
    for client in [&secure.admin(), &client] {
        client.colocate("user/".into(), 1, long_timeout()).wait().unwrap();
    }
    enqueue(&client, NOW);
    claim(&client, NOW).unwrap().ack().wait().unwrap();
    assert_eq!(counts(&client), [0; 4]);
    assert_fails(client.claim("mail2".into(), options(NOW)).wait(), Kind::PermissionDenied);
    assert_fails(client.colocate("a/".into(), 1, long_timeout()).wait(), Kind::PermissionDenied);
}

#[test]
fn jobs_survive_splits_a_restart_and_restores() {
    let dir = tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let node = start(Some(path("source")), Some(1)).unwrap();
    let client = node.client().unwrap();
    enqueue(&client, HOUR);
    let ids = [(); 10].map(|()| enqueue(&client, NOW));
    let first = claim(&client, NOW).unwrap();
    let _held = claim(&client, NOW);
    split(&client, &[0, 1, 2]);
    first.ack().wait().unwrap();
    client.backup(path("backup"), backup_options()).wait().unwrap();
    client.close();
    node.close().unwrap();
    api::restore(path("backup"), path("restored"), RestoreOptions::default()).wait().unwrap();
    let running = start(None, None).unwrap();
    running.client().unwrap().restore(path("backup"), restore_options()).wait().unwrap();
    let stored = ["source", "restored"].map(|name| start(Some(path(name)), None).unwrap());
    for node in stored.into_iter().chain([running]) {
        let client = node.client().unwrap();
        assert_eq!(counts(&client), [8, 1, 1, 0]);
        let age = client.queue_stats(MAIL, long_timeout()).wait().unwrap().oldest_age;
        assert!(age < HOUR, "{age:?}");
        let jobs = Vec::from_iter(std::iter::from_fn(|| claim(&client, NOW)));
        assert_eq!(Vec::from_iter(jobs.iter().map(Job::id)), ids[2..]);
        node.close().unwrap();
    }
}

#[test]
fn one_producers_jobs_keep_their_order_across_partitions() {
    let cluster = Cluster::start(3, 4, true);
    let client = thin_client(&cluster);
    let mut ids = Vec::new();
    for order in 0..30 {
        let outbox = |tx: &Transaction| {
            tx.put(format!("Order/{order}").into(), "".into(), Expiry::Never)?;
            tx.enqueue(MAIL, "".into(), NOW)
        };
        ids.push(client.transact(outbox, long_timeout()).unwrap());
        ids.extend(
            client.enqueue_many(MAIL, vec!["".into(); 2], NOW, long_timeout()).wait().unwrap(),
        );
    }
    let jobs = Vec::from_iter(std::iter::from_fn(|| claim(&client, NOW)));
    assert_eq!(Vec::from_iter(jobs.iter().map(Job::id)), ids);
    cluster.close();
}

#[test]
fn a_deduplication_key_outlasts_its_job_until_the_window_ends() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let once = |key: &'static str, window| {
        client.enqueue_once(MAIL, "".into(), key.into(), window, NOW, long_timeout())
    };
    let ids = [(); 8].map(|()| once("long", HOUR)).map(|op| op.wait().unwrap());
    claim(&client, NOW).unwrap().ack().wait().unwrap();
    assert_eq!(ids.to_vec(), vec![once("long", HOUR).wait().unwrap(); 8]);
    assert_eq!(client.queues(long_timeout()).wait().unwrap(), []);
    let first = once("short", Duration::from_millis(50)).wait().unwrap();
    eventually("the window ends", || once("short", HOUR).wait().unwrap() != first);
    assert_eq!(counts(&client), [2, 0, 0, 0]);
    cluster.close();
}

#[test]
fn all_queues_are_listed_and_a_limited_number_have_metrics() {
    let cluster = Cluster::start(1, 4, false);
    let client = thin_client(&cluster);
    let mut names = Vec::from_iter((0..150).map(|nth| Bytes::from(format!("q{nth}"))));
    for name in &names {
        client.enqueue(name.clone(), "".into(), NOW, long_timeout()).wait().unwrap();
    }
    names.push(Bytes::from_static(b"q1\n\xff"));
    client
        .enqueue_many(names[150].clone(), vec!["".into(); 600], NOW, long_timeout())
        .wait()
        .unwrap();
    let mut once = options(NOW);
    once.max_attempts = 1;
    client.claim(names[150].clone(), once).wait().unwrap().unwrap().retry(NOW).wait().unwrap();
    names.sort();
    assert_eq!(
        Vec::from_iter(
            client.queues(long_timeout()).wait().unwrap().into_iter().map(|queue| queue.name)
        ),
        names
    );
    let series =
        ["queues_omitted", "queue_jobs_ready", r#"queue_jobs{queue="q1\\n\\xff",state="dead"}"#];
    assert_eq!(series.map(|name| metric(cluster.node(0), name)), [51, 749, 1]);
    assert_eq!(
        cluster.node(0).metrics().wait().unwrap().matches("wait_seconds{queue=").count(),
        100
    );
    cluster.close();
}

#[test]
fn one_queue_is_restored_with_its_order_delays_and_errors() {
    let dir = tempdir().unwrap();
    let nodes = [(); 2].map(|()| start(None, Some(4)).unwrap());
    let [source, target] = nodes.each_ref().map(|node| node.client().unwrap());
    enqueue(&source, NOW);
    for error in ["first", "last"] {
        claim(&source, NOW).unwrap().fail(error.into()).wait().unwrap();
    }
    enqueue(&source, HOUR);
    let ids =
        source.enqueue_many(MAIL, vec!["v".into(); 1000], NOW, long_timeout()).wait().unwrap();
    source.enqueue("mail2".into(), "".into(), NOW, long_timeout()).wait().unwrap();
    source.backup(dir.path().join("backup"), backup_options()).wait().unwrap();
    let restored = ["_queues/", "_queues/mail/", "_queues/mail/"].map(|prefix| {
        let restore =
            target.restore_prefix(dir.path().join("backup"), prefix.into(), Default::default());
        restore.wait().unwrap().restored
    });
    assert_eq!((restored, counts(&target)), ([0, 2005, 0], [1000, 1, 0, 1]));
    let [before, after] =
        [&source, &target].map(|client| client.dead_jobs(MAIL, 9, long_timeout()).wait().unwrap());
    assert_eq!((&after, after[0].error.as_str()), (&before, "last"));
    let jobs = [(); 40].map(|()| claim(&target, NOW).unwrap());
    assert_eq!(jobs.map(|job| job.id()), ids[..40]);
    nodes.iter().for_each(|node| node.close().unwrap());
}
