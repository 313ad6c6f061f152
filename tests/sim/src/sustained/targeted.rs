//! Faults that matter only at a certain moment, which random timing rarely hits.

use std::thread;
use std::time::Duration;

use kvcore::api::{Error, Expiry, PartitionId, PutOptions};

use super::{Cluster, LIMIT};
use crate::clients::with_timeout;
use crate::faults::CLIENTS;
use crate::machine::{self, Faults, Link};
use crate::nodes::{NodeSlot, key_in};
use crate::scenario::{RECOVERY_TIMEOUT, wait, wait_healthy};

/// Syncs of at least this long keep a joint configuration uncommitted until it is noticed.
const SLOW_SYNC: Duration = Duration::from_millis(40);
/// Longer than the put and the get of the key together may take.
const TTL: Duration = Duration::from_secs(30);

impl Cluster {
    /// Adds a node, and kills a leader between the two steps of a membership change. The next one must finish it.
    pub(super) fn interrupt_joint_consensus(&mut self) -> Result<(), String> {
        wait_healthy(&self.slots)?;
        for slot in &self.slots {
            machine::set_faults(
                slot.host(),
                Faults { sync: SLOW_SYNC..2 * SLOW_SYNC, ..Faults::default() },
            );
        }
        let mut joining = NodeSlot::new(self.slots.len() + 1, None);
        joining.zone = Some("new".into());
        joining.start(&[1]);
        self.slots.push(joining);
        let is_joint = |slot: &NodeSlot| {
            slot.node()
                .is_some_and(|node| node.status().wait().is_ok_and(|status| status.joint > 0))
        };
        // Moving a leader's own replica needs no joint consensus, so in some seeds there is none.
        let deadline = machine::elapsed() + LIMIT;
        let mut leader = None;
        while leader.is_none() && machine::elapsed() < deadline {
            leader = self.slots.iter().position(is_joint);
            // This also lets the entry reach the followers.
            thread::sleep(SLOW_SYNC / 3);
        }
        if let Some(leader) = leader {
            self.slots[leader].kill();
            self.slots[leader].start(&[]);
        }
        self.slots.iter().for_each(|slot| machine::heal_disk(slot.host()));
        wait_healthy(&self.slots).map_err(|reason| format!("interrupted joint consensus: {reason}"))
    }

    /// Sets every node's wall clock past a key's TTL. The key must stay.
    pub(super) fn advance_wall_clocks(&self) -> Result<(), String> {
        let failed = |error: Error| format!("a wall clock jump: {error}");
        let key = key_in(1, "expiring");
        let expiry = Expiry::After(TTL);
        let put = self.client.put(
            key.clone(),
            "1".into(),
            PutOptions { call: with_timeout(LIMIT), expiry, ..PutOptions::default() },
        );
        put.wait().map_err(failed)?;
        let offset = |seconds| {
            self.slots.iter().for_each(|slot| machine::set_wall_clock(slot.host(), seconds));
        };
        offset(2 * TTL.as_secs() as i64);
        let found = self.client.get(key, with_timeout(LIMIT)).wait().map_err(failed)?;
        offset(0);
        found.map(drop).ok_or("a key expired when the wall clocks jumped".into())
    }

    /// Loses the response to an increment until its partition has split. The retry must not apply it again.
    pub(super) fn retry_across_split(&self) -> Result<(), String> {
        let failed = |error: Error| format!("a retry across a split: {error}");
        let embedded = self.slots[0].node().ok_or("a node is down")?.client().map_err(failed)?;
        let scaling = || embedded.scaling(with_timeout(LIMIT)).wait().map_err(failed);
        let key = key_in(0, "retried");
        // This one finds the leader, so that the next arrives without any response.
        self.client.increment(key.clone(), 1, with_timeout(LIMIT)).wait().map_err(failed)?;
        self.slots.iter().for_each(|slot| machine::link(slot.host(), CLIENTS, Link::cut()));
        let retried = self.client.increment(key.clone(), 1, with_timeout(RECOVERY_TIMEOUT));
        embedded.split(PartitionId(0), with_timeout(LIMIT)).wait().map_err(failed)?;
        wait(RECOVERY_TIMEOUT, || {
            match scaling()?.partitions.iter().any(|placed| placed.partition == 0) {
                true => Err("the partition does not split".into()),
                false => Ok(()),
            }
        })?;
        // Otherwise the delayed response would still arrive in time.
        thread::sleep(LIMIT / 2);
        machine::heal_links();
        let second = retried.wait().map_err(failed)?;
        match (second, self.client.increment(key, 1, with_timeout(LIMIT)).wait().map_err(failed)?) {
            (2, 3) => Ok(()),
            counts => Err(format!("the second and third increment of a key gave {counts:?}")),
        }
    }
}
