//! Locks are released after cancellation and closing, and work with any limit on values.

use kvcore::api::{Client, ClientOptions, Expiry, Kind, LockOptions, PutOptions};

use crate::cluster::{
    Cluster, HOUR, TIMEOUT, assert_fails, count, eventually, get, long_timeout, metric, thin_client,
};

fn wait_until_empty(client: &Client) {
    eventually("no key is left", || count(client, "") == 0);
}

#[test]
fn a_cancelled_release_or_revoke_completes() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    for _ in 0..20 {
        let lock =
            client.lock("name".into(), HOUR, Some(TIMEOUT), LockOptions::default()).wait().unwrap();
        let lease = client.lease(HOUR, long_timeout()).wait().unwrap();
        client
            .put(
                "k".into(),
                "".into(),
                PutOptions {
                    call: long_timeout(),
                    expiry: Expiry::Lease(lease.id()),
                    ..PutOptions::default()
                },
            )
            .wait()
            .unwrap();
        lock.release().cancel();
        lease.revoke().cancel();
        wait_until_empty(&client);
    }
    cluster.close();
}

#[test]
fn closing_a_client_does_not_leave_its_lock_with_its_own_waiter() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let lock = client.lock("name".into(), HOUR, None, LockOptions::default()).wait().unwrap();
    let _waiter = client.lock("name".into(), HOUR, None, LockOptions::default());
    eventually("it waits", || metric(cluster.node(0), "lock_waiters") == 1);
    drop(lock);
    client.close();
    wait_until_empty(&cluster.client(0));
    cluster.close();
}

#[test]
fn closing_a_client_in_an_asynchronous_task_finishes_a_release() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    drop(client.lock("name".into(), HOUR, None, LockOptions::default()).wait().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async { client.close() });
    wait_until_empty(&cluster.client(0));
    cluster.close();
}

#[test]
fn a_holder_record_above_the_value_limit_is_left_out() {
    let cluster = Cluster::start(1, 1, false);
    let mut options = ClientOptions::default();
    options.limits.value_bytes = 8;
    let client = Client::connect(&cluster.node(0).address(), options).wait().unwrap();
    let _lock = client.lock("name".into(), HOUR, None, LockOptions::default()).wait().unwrap();
    assert!(get(&client, "_locks/name").unwrap().is_some());
    cluster.close();
}

#[test]
fn an_election_refuses_a_label() {
    let cluster = Cluster::start(1, 1, false);
    let mut options = LockOptions::default();
    options.label = Some("label".into());
    let campaign = cluster.client(0).campaign("name".into(), "".into(), HOUR, None, options);
    assert_fails(campaign.wait(), Kind::InvalidArgument);
    cluster.close();
}
