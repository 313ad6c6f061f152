//! Reads at a leader that does not know yet that another has replaced it and committed a write.
//!
//! The leader is paused during the election. The clients of a follower still have it in their routes, and send it a witness of
//! the later term and a tentative read. When it resumes, those compete with the messages of its successor.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Consistency, Error, Node, Result};

use super::routed_client;
use crate::clients::with_timeout;
use crate::machine::{self, HostId, call_on};

const TIMEOUT: Duration = Duration::from_secs(5);
/// For the reads to reach the paused leader.
const SENDING: Duration = Duration::from_millis(20);

type Read = fn(&Client, &Bytes) -> Result<Option<Bytes>>;

fn get(client: &Client, key: &Bytes) -> Result<Option<Bytes>> {
    Ok(client.get(key.clone(), with_timeout(TIMEOUT)).wait()?.map(|entry| entry.value))
}

fn get_in_transaction(client: &Client, key: &Bytes) -> Result<Option<Bytes>> {
    client.transact(|transaction| transaction.get(key.clone()).wait(), with_timeout(TIMEOUT))
}

/// Returns whether a read has missed the write. The key's partition is led on `leader`, and has a replica on `follower`.
pub(super) fn is_stale(leader: HostId, follower: (HostId, Node), key: &Bytes) -> Result<bool> {
    let (host, node) = follower;
    let writer = node.client()?;
    let put = |value: &'static str| {
        let writer = writer.clone();
        let key = key.clone();
        call_on(host, move || writer.put(key, value.into(), with_timeout(2 * TIMEOUT)).wait())
    };
    put("old")?;
    let (ready, is_ready) = mpsc::channel();
    let (result, results) = mpsc::channel();
    let start_reader = |read: Read| {
        let (go, may_go) = mpsc::channel::<()>();
        let (node, key, ready, result) = (node.clone(), key.clone(), ready.clone(), result.clone());
        machine::spawn_on(host, move || {
            let Some(client) = routed_client(&node) else { return };
            // It learns the leader, and finds the cache.
            for _ in 0..2 {
                drop(get(&client, &key));
                thread::sleep(SENDING);
            }
            drop(ready);
            if may_go.recv().is_ok() {
                drop(result.send(read(&client, &key)));
            }
        });
        go
    };
    let readers = [get, get_in_transaction].map(start_reader);
    drop((ready, result));
    is_ready.recv().unwrap_or(());

    machine::pause(leader);
    let written = put("new");
    // A stale read renews the cache, without which there is no witness, and leaves no value in it for the transaction.
    let key = key.clone();
    let stale = CallOptions { consistency: Consistency::Stale, ..CallOptions::default() };
    drop(call_on(host, move || writer.get(key, stale).wait()));
    readers.iter().filter(|_| written.is_ok()).for_each(|go| go.send(()).unwrap_or(()));
    drop(readers);
    thread::sleep(SENDING);
    machine::resume(leader);
    let is_old =
        |found: Result<Option<Bytes>, Error>| found.is_ok_and(|value| value != Some("new".into()));
    Ok(results.iter().map(is_old).filter(|is_old| *is_old).count() > 0)
}
