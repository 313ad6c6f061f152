//! The rename workload: one value moves between two keys, so no transaction may find both absent.
//!
//! Each round makes a read-only transaction miss both keys, and renames once more during its validation.

use std::thread;

use cluster::is_expected;
use kvcore::api::{CallOptions, Change, Client, Kind, Result};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::{BURST, bytes, key};

/// Whether a transaction committed although it found both keys absent.
pub fn commits_torn_read(client: &Client, random: &mut SmallRng) -> bool {
    round(client, random).unwrap_or_else(|error| {
        assert!(error.kind() == Kind::Conflict || is_expected(&error), "rename: {error}");
        false
    })
}

fn round(client: &Client, random: &mut SmallRng) -> Result<bool> {
    let keys = [0, 1].map(|number| bytes(key("rename ", number)));
    let rename_to = |to: usize| {
        let put = Change::Put { key: keys[to].clone(), value: bytes("1") };
        let delete = Change::Delete { key: keys[1 - to].clone() };
        client.commit(Vec::new(), vec![put, delete], CallOptions::default())
    };
    let transaction = client.begin_transaction(CallOptions::default())?;
    let mut found = false;
    for (number, key) in keys.iter().enumerate() {
        rename_to(1 - number).wait()?;
        found |= transaction.get(key.clone()).wait()?.is_some();
    }
    let last = rename_to(1);
    thread::sleep(BURST.mul_f64(random.random()));
    let committed = transaction.finish(true).wait().map(|retry| retry.is_none());
    drop(last.wait());
    Ok(committed? && !found)
}
