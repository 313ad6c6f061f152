//! Checks that transactions leave no locks behind.

use std::time::Duration;

use kvcore::api::{CallOptions, Client, Error, Kind};

use super::caller::bytes;
use super::history::Key;
use crate::clients::with_timeout;
use crate::machine;
use crate::nodes::NodeSlot;
use crate::scenario::wait;

const GAUGE: &str = "distkv_transactions_prepared";

/// Waits until no node has a prepared transaction.
pub fn released(slots: &[NodeSlot], deadline: Duration) -> Result<(), String> {
    wait(deadline.saturating_sub(machine::elapsed()), || gauge_is_zero(slots, GAUGE))
}

/// Checks that a gauge is 0 on every node that is up.
pub fn gauge_is_zero(slots: &[NodeSlot], gauge: &str) -> Result<(), String> {
    for (host, node) in slots.iter().filter_map(|slot| Some((slot.host(), slot.node()?))) {
        let metrics = node.metrics().wait().map_err(|error| error.to_string());
        let zero = metrics.and_then(|metrics| is_zero(&metrics, gauge));
        zero.map_err(|reason| format!("host {host}: {reason}"))?;
    }
    Ok(())
}

fn is_zero(metrics: &str, gauge: &str) -> Result<(), String> {
    match metrics.lines().find_map(|line| line.strip_prefix(gauge)?.strip_prefix(' ')) {
        Some("0") => Ok(()),
        Some(count) => Err(format!("{gauge} is {count}, not 0")),
        None => Err(format!("{gauge} is missing")),
    }
}

/// Writes each key's current value again, or deletes it if it is absent.
pub fn writable(client: &Client, mut keys: Vec<Key>, deadline: Duration) -> Result<(), String> {
    let remaining = || deadline.saturating_sub(machine::elapsed());
    let options = |if_revision| CallOptions { if_revision, ..with_timeout(remaining()) };
    let failed =
        |key: &str, error: Error| format!("`{key}` is not writable after healing: {error}");
    while !keys.is_empty() {
        if machine::elapsed() > deadline {
            return Err(format!("{keys:?} are not writable after healing"));
        }
        let entries = client.get_many(keys.iter().map(bytes).collect(), options(None)).wait();
        let entries = entries.map_err(|error| format!("a read after healing: {error}"))?;
        let mut puts = Vec::new();
        let mut deletes = Vec::new();
        for (key, entry) in std::mem::take(&mut keys).into_iter().zip(entries) {
            match entry.map_err(|error| failed(&key, error))? {
                Some(entry) => {
                    let put = client.put(bytes(&key), entry.value, options(Some(entry.revision)));
                    puts.push((put, key));
                }
                None => deletes.push((client.delete(bytes(&key), options(Some(0))), key)),
            }
        }
        let puts = puts.into_iter().map(|(put, key)| (put.wait().map(drop), key));
        let deletes = deletes.into_iter().map(|(delete, key)| (delete.wait().map(drop), key));
        for (written, key) in puts.chain(deletes) {
            match written {
                Ok(()) => {}
                // A write with an unknown outcome arrived late.
                Err(error) if error.kind() == Kind::Conflict => keys.push(key),
                Err(error) => return Err(failed(&key, error)),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history::assert_rejected;
    use super::*;

    #[test]
    fn the_gauge_must_be_present_and_zero() {
        let none_prepared = |metrics: &str| is_zero(metrics, GAUGE);
        let metrics = |sample: &str| format!("# TYPE {GAUGE} gauge\n{sample}\nother 0\n");
        assert_eq!(none_prepared(&metrics(&format!("{GAUGE} 0"))), Ok(()));
        assert_rejected(none_prepared(&metrics(&format!("{GAUGE} 2"))), "is 2, not 0");
        assert_rejected(none_prepared(&metrics("")), "is missing");
    }
}
