//! The public `Queues` service and the RPCs for key groups, through generated gRPC clients.

use std::time::UNIX_EPOCH;

use kvcore_rpc::message::cluster_client::ClusterClient;
use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::queues_client::QueuesClient;
use kvcore_rpc::message::{
    AckRequest, Attempt, ClaimRequest, ClaimResponse, Colocation, CommitCheck, CommitJobsRequest,
    CountRequest, DeadJob, EnqueueOnceRequest, EnqueueRequest, ExpiringChange,
    GetQueueStatsRequest, JobClaim, JobRequest, KeyCheck, ListColocationsRequest,
    ListDeadJobsRequest, ListQueuesRequest, NewJob, ReleaseJobRequest, RenewClaimRequest,
    RequeueDeadJobsRequest, RetryRequest, commit_check,
};
use tonic::Code;
use tonic::transport::Channel;

use crate::cluster::{Cluster, block_on};
use crate::grpc::{assert_code, channel};

const HOUR_MS: u64 = 3_600_000;

type Queues = QueuesClient<Channel>;

fn attempt(sequence: u64) -> Option<Attempt> {
    let not_after_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 + 60_000;
    Some(Attempt { session: 7, sequence, lowest_unanswered: 1, not_after_ms })
}

async fn enqueue(client: &mut Queues, attempt: Option<Attempt>) -> String {
    let request = EnqueueRequest { queue: "mail".into(), value: "v".into(), delay_ms: 0, attempt };
    client.enqueue(request).await.unwrap().into_inner().id
}

async fn claim(client: &mut Queues, wait_ms: u64) -> ClaimResponse {
    let mut request = tonic::Request::new(ClaimRequest {
        queue: "mail".into(),
        ttl_ms: HOUR_MS,
        wait_ms,
        max_attempts: 2,
    });
    request.set_timeout(std::time::Duration::from_secs(60));
    client.claim(request).await.unwrap().into_inner()
}

async fn counts(client: &mut Queues) -> [u64; 4] {
    let request = GetQueueStatsRequest { queue: "mail".into() };
    let stats = client.get_queue_stats(request).await.unwrap().into_inner();
    [stats.ready, stats.delayed, stats.claimed, stats.dead]
}

#[test]
fn rules_are_declared_and_listed() {
    let cluster = Cluster::start(2, 4, false);
    block_on(async {
        let mut client = ClusterClient::new(channel(&cluster, 0).await);
        let rule = |prefix: &'static str| Colocation { prefix: prefix.into(), segments: 1 };
        for _ in 0..2 {
            client.colocate(rule("user/")).await.unwrap();
        }
        enqueue(&mut Queues::new(channel(&cluster, 0).await), None).await;
        for bad in ["", "user/a/", "_queues/"] {
            assert_code(client.colocate(rule(bad)).await, Code::InvalidArgument);
        }
        let mut other = ClusterClient::new(channel(&cluster, 1).await);
        let listed = other.list_colocations(ListColocationsRequest {}).await.unwrap();
        assert_eq!(listed.into_inner().rules, [rule("user/")]);
    });
    cluster.close();
}

#[test]
fn attempts_and_claims_are_valid_on_every_node() {
    let cluster = Cluster::start(3, 4, false);
    block_on(async {
        let mut clients = Vec::new();
        for node in 0..3 {
            clients.push(Queues::new(channel(&cluster, node).await));
        }
        let numbered = attempt(1);
        let id = enqueue(&mut clients[0], numbered).await;
        let job = claim(&mut clients[0], 0).await;
        assert!(job.value == "v" && job.remaining_ms > HOUR_MS / 2, "{job:?}");
        assert_eq!(enqueue(&mut clients[1], numbered).await, id);
        assert_eq!(claim(&mut clients[1], 10).await.claim, None);
        let ack = AckRequest { claim: job.claim, attempt: attempt(2) };
        for client in clients.iter_mut().rev() {
            client.ack(ack.clone()).await.unwrap();
            assert_eq!(counts(client).await, [0; 4]);
        }
    });
    cluster.close();
}

#[test]
fn an_expired_claim_is_refused_and_the_last_retry_makes_the_job_dead() {
    let cluster = Cluster::start(1, 4, false);
    block_on(async {
        let mut client = Queues::new(channel(&cluster, 0).await);
        let id = enqueue(&mut client, None).await;
        let first = claim(&mut client, 0).await.claim;
        client.renew_claim(RenewClaimRequest { claim: first.clone(), ttl_ms: 100 }).await.unwrap();
        let second = claim(&mut client, u64::MAX).await.claim;
        let incomplete = Some(JobClaim { token: 0, ..second.clone().unwrap() });
        for (claim, code) in [
            (first, Code::Aborted),
            (incomplete, Code::InvalidArgument),
            (None, Code::InvalidArgument),
        ] {
            let renew = RenewClaimRequest { claim: claim.clone(), ttl_ms: 0 };
            assert_code(client.renew_claim(renew).await, code);
            let retry = RetryRequest { claim: claim.clone(), ..Default::default() };
            assert_code(client.retry(retry).await, code);
            assert_code(client.ack(AckRequest { claim, attempt: None }).await, code);
        }
        client.release_job(ReleaseJobRequest { claim: second }).await.unwrap();
        let last = claim(&mut client, 0).await.claim;
        client
            .retry(RetryRequest { claim: last, delay_ms: 0, error: "refused".into() })
            .await
            .unwrap();
        let list = ListDeadJobsRequest { queue: "mail".into(), limit: 0 };
        let dead = client.list_dead_jobs(list).await.unwrap().into_inner().jobs;
        let value = "v".into();
        let error = "refused".into();
        let died_at_ms = dead[0].died_at_ms.max(1);
        assert_eq!(dead, [DeadJob { id: id.clone(), value, attempts: 2, error, died_at_ms }]);
        let job = JobRequest { queue: "mail".into(), id };
        for found in [true, false] {
            assert_eq!(client.requeue_job(job.clone()).await.unwrap().into_inner().found, found);
            assert_eq!(counts(&mut client).await, [found.into(), 0, 0, 0]);
            assert_eq!(client.delete_job(job.clone()).await.unwrap().into_inner().found, found);
        }
    });
    cluster.close();
}

#[test]
fn writes_acknowledgements_and_new_jobs_commit_together_and_once() {
    let cluster = Cluster::start(1, 4, false);
    block_on(async {
        let mut client = Queues::new(channel(&cluster, 0).await);
        let job = |delay_ms| NewJob { queue: "mail".into(), value: "v".into(), delay_ms };
        let write = |key: &'static str| ExpiringChange {
            key: key.into(),
            value: Some("".into()),
            expiry: None,
        };
        let mut request =
            CommitJobsRequest { jobs: [0, HOUR_MS, 0].map(job).into(), ..Default::default() };
        // The cluster's first jobs, which declare the rule.
        client.commit_jobs(request.clone()).await.unwrap();
        for _ in 0..2 {
            request.acks.extend(claim(&mut client, 0).await.claim);
        }
        request.writes = vec![write("k/refused")];
        let check = Some(commit_check::Check::Key(KeyCheck { key: "absent".into(), revision: 1 }));
        let failing = CommitJobsRequest { checks: vec![CommitCheck { check }], ..request.clone() };
        assert_code(client.commit_jobs(failing).await, Code::Aborted);
        assert_eq!(counts(&mut client).await, [0, 1, 2, 0]);

        let writes = ["k/1", "k/2"].map(write).into();
        let numbered = CommitJobsRequest { writes, attempt: attempt(1), ..request.clone() };
        let response = client.commit_jobs(numbered.clone()).await.unwrap().into_inner();
        assert_eq!((response.results.len(), response.ids.len()), (2, 3));
        assert_eq!(client.commit_jobs(numbered).await.unwrap().into_inner(), response);
        let lost = client.commit_jobs(request).await.unwrap_err();
        assert!(lost.code() == Code::Aborted && lost.message().contains("claim"), "{lost}");
        let count = CountRequest { prefix: "k/".into(), ..Default::default() };
        let count = KvClient::new(channel(&cluster, 0).await).count(count).await.unwrap();
        assert_eq!(count.into_inner().count, 2);
        assert_eq!(counts(&mut client).await, [2, 2, 0, 0]);
        assert_eq!(claim(&mut client, 0).await.claim.unwrap().id, response.ids[0]);
    });
    cluster.close();
}

#[test]
fn a_retry_without_a_delay_backs_off() {
    let cluster = Cluster::start(1, 1, false);
    block_on(async {
        let mut client = Queues::new(channel(&cluster, 0).await);
        enqueue(&mut client, None).await;
        let first = claim(&mut client, 0).await.claim.unwrap();
        // After this attempt the backoff lasts for minutes.
        let claim = Some(JobClaim { attempts: 10, ..first });
        client.retry(RetryRequest { claim, ..Default::default() }).await.unwrap();
        assert_eq!(counts(&mut client).await, [0, 1, 0, 0]);
    });
    cluster.close();
}

#[test]
fn a_deduplicated_job_is_listed_and_requeued() {
    let cluster = Cluster::start(1, 4, false);
    block_on(async {
        let mut client = Queues::new(channel(&cluster, 0).await);
        let job = Some(NewJob { queue: "mail".into(), ..Default::default() });
        for _ in 0..2 {
            let once = EnqueueOnceRequest { job: job.clone(), key: "k".into(), window_ms: 0 };
            let id = client.enqueue_once(once).await.unwrap().into_inner().id;
            let claim = claim(&mut client, u64::MAX).await.claim;
            assert_eq!(claim.as_ref().unwrap().id, id);
            client.retry(RetryRequest { claim, ..Default::default() }).await.unwrap();
        }
        let listed = client.list_queues(ListQueuesRequest {}).await.unwrap().into_inner().queues;
        assert_eq!(
            (listed.len(), &listed[0].name[..], listed[0].stats.unwrap().dead),
            (1, &b"mail"[..], 1)
        );
        let all = client.requeue_dead_jobs(RequeueDeadJobsRequest { queue: "mail".into() }).await;
        assert_eq!(
            (all.unwrap().into_inner().requeued, counts(&mut client).await),
            (1, [1, 0, 0, 0])
        );
    });
    cluster.close();
}
