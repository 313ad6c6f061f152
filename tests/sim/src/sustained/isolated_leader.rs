//! Reads at a leader that is cut off, and so cannot learn that another has replaced it.

use kvcore::api::{Bytes, CallOptions, Client, Consistency, Error};

use super::{Cluster, LIMIT, PROBE};
use crate::clients::with_timeout;
use crate::machine::{self, Link, call_on};
use crate::nodes::{NodeSlot, key_in};
use crate::scenario::{RECOVERY_TIMEOUT, wait_healthy, wait_until};

/// A partition that the earlier faults do not split.
const PARTITION: u16 = 1;

impl Cluster {
    /// Cuts a leader off until its successor has committed a write. A read in its process must not miss that write.
    pub(super) fn read_at_isolated_leader(&self) -> Result<(), String> {
        let failed = |error: Error| format!("an isolated leader: {error}");
        let key = key_in(PARTITION.into(), "isolated");
        let leader = self.wait_for_leader()?;
        let others = || self.slots.iter().filter(|slot| slot.host() != leader.host());
        let reader = embedded_client(leader)?;
        put(leader, &key, "old")?;
        for other in others() {
            machine::link(leader.host(), other.host(), Link::cut());
            machine::link(other.host(), leader.host(), Link::cut());
        }
        put(others().next().unwrap(), &key, "new")?;
        for consistency in [Consistency::Lease, Consistency::Linearizable] {
            let reader = reader.clone();
            let key = key.clone();
            let options = CallOptions { consistency, ..with_timeout(PROBE) };
            match call_on(leader.host(), move || reader.get(key, options).wait()) {
                Ok(Some(entry)) if entry.value == "new" => {}
                Ok(found) => {
                    return Err(format!(
                        "a {consistency:?} read at an isolated leader returned {found:?}"
                    ));
                }
                Err(error) if cluster::is_expected(&error) => {}
                Err(error) => return Err(failed(error)),
            }
        }
        machine::heal_links();
        wait_healthy(&self.slots)
    }

    fn wait_for_leader(&self) -> Result<&NodeSlot, String> {
        let mut leader = None;
        wait_until(RECOVERY_TIMEOUT, "no leader is elected", || {
            leader = self.leader();
            leader.is_some()
        })?;
        Ok(leader.unwrap())
    }

    fn leader(&self) -> Option<&NodeSlot> {
        let scaling = self.client.scaling(with_timeout(LIMIT)).wait().ok()?;
        let placed = scaling.partitions.into_iter().find(|placed| placed.partition == PARTITION)?;
        let id = placed.leader?;
        self.slots.iter().find(|slot| slot.node().is_some_and(|node| node.id().to_string() == id))
    }
}

fn embedded_client(slot: &NodeSlot) -> Result<Client, String> {
    slot.node().ok_or("a node is down")?.client().map_err(|error| error.to_string())
}

/// Writes in the process of a node.
fn put(slot: &NodeSlot, key: &Bytes, value: &'static str) -> Result<(), String> {
    let client = embedded_client(slot)?;
    let key = key.clone();
    call_on(slot.host(), move || client.put(key, value.into(), with_timeout(LIMIT)).wait())
        .map(drop)
        .map_err(|error| format!("an isolated leader: the put of {value:?} failed: {error}"))
}
