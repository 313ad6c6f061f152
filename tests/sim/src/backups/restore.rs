//! Restores a backup into a new cluster of one node, and checks what that serves.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore::api::{self, CallOptions, Client, Error, RestoreOptions, Revision, ScanOptions};

use super::HOST;
use super::attempt::path;
use super::output::{Backup, stream};
use crate::clients::keys;
use crate::nodes::{Seat, data_dir};
use crate::scenario::wait;
use crate::transactions::Bank;

/// How long the node may take to start.
const START: Duration = Duration::from_secs(30);

/// Restores into a running node if `online`, and otherwise into its data directory. New revisions must be above `highest`.
pub fn check(backup: &Backup, online: bool, highest: Revision) -> Result<(), String> {
    let mut seat = Seat::new(HOST, None);
    let restored = if online {
        std::fs::write(path(HOST), &backup.bytes).unwrap();
        start(&mut seat)?.restore(path(HOST).into(), RestoreOptions::default()).wait()
    } else {
        api::restore(stream(&backup.bytes), data_dir(HOST).into(), RestoreOptions::default()).wait()
    };
    let info = restored.map_err(failed)?;
    if info != backup.info {
        return Err(format!("it reports {info:?} for {:?}", backup.info));
    }
    // A completed restore is durable.
    seat.cut_power(true);
    let client = start(&mut seat)?;
    compare(backup, &client)?;
    for names in keys(u64::MAX) {
        let put = client.put(names[0].clone(), "0".into(), CallOptions::default());
        let (revision, earlier) = (put.wait().map_err(failed)?, highest.max(info.revision));
        if revision <= earlier {
            return Err(format!("the new revision {revision} is not above {earlier}"));
        }
    }
    Ok(())
}

fn start(seat: &mut Seat) -> Result<Client, String> {
    seat.start(&[]);
    wait(START, || match seat.is_down() || seat.node().is_some() {
        true => Ok(()),
        false => Err("the node has not started".into()),
    })?;
    let node = seat.node().ok_or_else(|| format!("the node has ended: {:?}", seat.ended()))?;
    Client::connect(&node.address(), Default::default()).wait().map_err(failed)
}

/// Checks the bank's total, and that the cluster has exactly the keys of the backup, except those that may have expired.
fn compare(backup: &Backup, client: &Client) -> Result<(), String> {
    let (scan, mut found) = (client.scan(ScanOptions::default()).map_err(failed)?, BTreeMap::new());
    while let pairs = scan.next().wait().map_err(failed)?
        && !pairs.is_empty()
    {
        found.extend(pairs.into_iter().map(|pair| (pair.key, (pair.value, pair.revision))));
    }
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
    found.keys().next().map_or(Ok(()), |key| Err(format!("{key:?} is not in the backup")))
}

fn failed(error: Error) -> String {
    error.to_string()
}
