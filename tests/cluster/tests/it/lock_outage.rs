//! A request that times out in an outage and is applied afterwards leaves no lock without a holder.

use std::time::Duration;

use cluster::{Cluster, Stage, patient};
use kvcore::api::{CallOptions, Client, ClientOptions};

const PATIENCE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn a_lock_does_not_wait_for_its_own_unanswered_request() {
    let stage = Stage::new();
    // With two replicas, the entries of the one that keeps running survive an election.
    let mut cluster = Cluster::of(&stage, 2, &["--partitions=1"]);
    let other = patient(&cluster.endpoints());
    let options = ClientOptions { timeout: Duration::from_millis(500), ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    let patiently = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
    client.put("key".into(), "".into(), patiently).wait().unwrap();
    let follower = cluster.seats.iter().position(|seat| seat.led().unwrap().is_empty()).unwrap();

    cluster.seats[follower].pause();
    let lock = client.lock("waiting".into(), HOUR, Some(PATIENCE));
    let campaign = client.campaign("waiting".into(), "me".into(), HOUR, Some(PATIENCE));
    let given_up = client.lock("given up".into(), HOUR, Some(Duration::from_secs(2)));
    assert!(given_up.wait().unwrap_err().kind().retryable());
    cluster.seats[follower].wake();

    for waiting in [lock, campaign, other.lock("given up".into(), HOUR, Some(PATIENCE))] {
        assert!(!waiting.wait().unwrap().is_lost());
    }
}
