//! Read-only transactions, which commit their checks through the log only if a leader cannot validate them.

use kvcore::api::{Change, Client, Expiry, Kind, ScanOptions, Transaction};

use crate::backups::start;
use crate::cluster::{assert_fails, long_timeout, metric, put};

fn read(client: &Client) -> Transaction {
    let transaction = client.begin_transaction(long_timeout()).unwrap();
    let users = ScanOptions { prefix: Some("user/".into()), ..ScanOptions::default() };
    assert!(!transaction.scan(users).wait().unwrap().is_empty());
    assert_eq!(transaction.get("absent".into()).wait().unwrap(), None);
    transaction
}

fn create_and_delete(client: &Client, key: &'static str, times: usize) {
    let both =
        [Change::Put { key: key.into(), value: "1".into() }, Change::Delete { key: key.into() }];
    let changes = both.into_iter().cycle().take(2 * times).collect();
    assert!(client.batch(changes, long_timeout()).wait().unwrap().iter().all(Result::is_ok));
}

#[test]
fn only_a_deletion_that_may_concern_the_reads_causes_a_commit() {
    let node = start(None, Some(8)).unwrap();
    let commits = || metric(&node, "requests_total{operation=\"commit\"}");
    let thin = Client::connect(&node.address(), Default::default()).wait().unwrap();
    for client in [node.client().unwrap(), thin] {
        put(&client, "user/1", "1").unwrap();
        for (key, times, logged) in [
            ("other", 1, 0),
            ("user/2", 1, 1),
            ("absent", 1, 1),
            ("other", 1000, 1),
            ("other", 0, 0),
        ] {
            let transaction = read(&client);
            let before = commits();
            create_and_delete(&client, key, times);
            assert!(transaction.finish(true).wait().unwrap().is_none());
            assert_eq!(commits() - before, logged, "{key}, {times} times");
        }
    }
    node.close().unwrap();
}

#[test]
fn a_changed_or_added_key_is_a_conflict() {
    let node = start(None, Some(8)).unwrap();
    let client = node.client().unwrap();
    put(&client, "user/1", "1").unwrap();
    for key in ["user/1", "user/2", "absent"] {
        let transaction = read(&client);
        put(&client, key, "2").unwrap();
        let retry = transaction.finish(true).wait().unwrap().expect(key);
        retry.abort().wait().unwrap();
    }
    node.close().unwrap();
}

#[test]
fn a_conflict_is_an_error_of_commit() {
    let node = start(None, Some(8)).unwrap();
    let client = node.client().unwrap();
    put(&client, "user/1", "1").unwrap();
    let [reading, writing] = [(); 2].map(|()| read(&client));
    writing.put("absent".into(), "1".into(), Expiry::Never).unwrap();
    put(&client, "user/1", "2").unwrap();
    for transaction in [reading, writing] {
        assert_fails(transaction.commit().wait(), Kind::Conflict);
    }
    read(&client).try_commit().wait().unwrap();
}
