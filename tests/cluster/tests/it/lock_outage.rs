//! A request that times out in an outage and is applied afterwards leaves no lock without a holder.

use std::time::Duration;

use cluster::{Cluster, TestEnv};
use kvcore::api::{CallOptions, Client, ClientOptions, LockOptions};

const TIMEOUT: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn a_lock_does_not_wait_for_its_own_unanswered_request() {
    let env = TestEnv::new();
    // With two replicas, the entries of the one that keeps running survive an election.
    let mut cluster = Cluster::of(&env, 2, &["--partitions=1"]);
    let other = cluster.client();
    let options = ClientOptions { timeout: Duration::from_millis(500), ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    let long_timeout = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
    client.put("key".into(), "".into(), long_timeout).wait().unwrap();
    let follower =
        cluster.nodes.iter().position(|node| node.led_partitions().unwrap().is_empty()).unwrap();

    cluster.nodes[follower].pause();
    let lock = client.lock("waiting".into(), HOUR, Some(TIMEOUT), LockOptions::default());
    let campaign =
        client.campaign("waiting".into(), "me".into(), HOUR, Some(TIMEOUT), LockOptions::default());
    let given_up =
        client.lock("given up".into(), HOUR, Some(Duration::from_secs(2)), LockOptions::default());
    assert!(given_up.wait().unwrap_err().kind().retryable());
    cluster.nodes[follower].resume();

    for waiting in
        [lock, campaign, other.lock("given up".into(), HOUR, Some(TIMEOUT), LockOptions::default())]
    {
        assert!(!waiting.wait().unwrap().is_lost());
    }
}
