//! Restores a backup into a new cluster of one node, and checks what that serves.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore::api::{self, CallOptions, Client, Error, RestoreOptions, Revision, ScanOptions};

use super::HOST;
use super::attempt::path;
use super::output::{Backup, stream};
use crate::clients::{keys, scan_all};
use crate::nodes::{NodeSlot, data_dir};
use crate::scenario::wait_until;
use crate::transactions::Bank;

/// How long the node may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Restores into a running node if `online`, and otherwise into its data directory. New revisions must be above `highest`.
pub fn check(backup: &Backup, online: bool, highest: Revision) -> Result<(), String> {
    let mut slot = NodeSlot::new(HOST, None);
    let restored = if online {
        std::fs::write(path(HOST), &backup.bytes).unwrap();
        start(&mut slot)?.restore(path(HOST).into(), RestoreOptions::default()).wait()
    } else {
        api::restore(stream(&backup.bytes), data_dir(HOST).into(), RestoreOptions::default()).wait()
    };
    let info = restored.map_err(failed)?;
    if info != backup.info {
        return Err(format!("it reports {info:?} for {:?}", backup.info));
    }
    // A completed restore is durable.
    slot.cut_power(true);
    let client = start(&mut slot)?;
    compare(backup, &client)?;
    for names in keys(u64::MAX) {
        let put = client.put(names[0].clone(), "0".into(), CallOptions::default());
        let revision = put.wait().map_err(failed)?;
        let earlier = highest.max(info.revision);
        if revision <= earlier {
            return Err(format!("the new revision {revision} is not above {earlier}"));
        }
    }
    Ok(())
}

fn start(slot: &mut NodeSlot) -> Result<Client, String> {
    slot.start(&[]);
    wait_until(START_TIMEOUT, "the node has not started", || {
        slot.is_down() || slot.node().is_some()
    })?;
    let node = slot.node().ok_or_else(|| format!("the node exited: {:?}", slot.take_exit()))?;
    Client::connect(&node.address(), Default::default()).wait().map_err(failed)
}

/// Checks the bank's total, and that the cluster has exactly the keys of the backup, except those that may have expired.
fn compare(backup: &Backup, client: &Client) -> Result<(), String> {
    let pairs = scan_all(client, ScanOptions::default()).map_err(failed)?.into_iter();
    let mut found = BTreeMap::from_iter(pairs.map(|pair| (pair.key, (pair.value, pair.revision))));
    Bank::balances(found.iter().map(|(key, (value, _))| (key, value)))?;
    for (key, stored) in &backup.records {
        // When the delay or the claim of a job expires, its state is rewritten instead of deleted.
        let is_job = key.starts_with(b"_queues/");
        match found.remove(key) {
            Some((value, revision)) if value == stored.value && revision == stored.revision => {}
            Some((_, revision)) if stored.expires && is_job && revision > backup.info.revision => {}
            Some(_) => return Err(format!("{key:?} has another value or revision")),
            None if stored.expires && !is_job => {}
            None => return Err(format!("{key:?} is missing")),
        }
    }
    // When the claim of a job's last attempt expires, the job also gets a key with that error.
    found.retain(|key, (_, revision)| {
        let state_key = String::from_utf8_lossy(key).replacen("/error/", "/state/", 1);
        let is_claimed =
            backup.records.get(state_key.as_bytes()).is_some_and(|state| state.expires);
        !(key.starts_with(b"_queues/") && is_claimed && *revision > backup.info.revision)
    });
    found.keys().next().map_or(Ok(()), |key| Err(format!("{key:?} is not in the backup")))
}

fn failed(error: Error) -> String {
    error.to_string()
}
