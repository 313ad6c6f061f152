//! The workload that reads keys around their deadline, and again after it has found them absent.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use kvcore::api::{CallOptions, Consistency, Prefer};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::caller::{Action, Caller, decode, options};
use super::history::{Read, WriteId};
use super::{PREFIX, Shared};
use crate::clients::{connect, sleep_if_idle};
use crate::machine;
use crate::nodes::nearest_consistency;
use crate::transactions::{Outcome, bytes, key};

/// The number of keys that are read again in later rounds, during which leaders may change.
const RECENT: usize = 2;

pub fn run(shared: &Arc<Shared>, random: SmallRng) {
    let mut caller = Caller::new(shared, connect(&shared.endpoints), random);
    let committed = |id: WriteId| shared.history().writes[id].outcome == Outcome::Committed;
    let mut recent = VecDeque::new();
    for number in (0..).take_while(|_| !shared.is_stopped()) {
        sleep_if_idle();
        caller.pause(2);
        let key = key(&format!("{PREFIX}deadline "), number);
        let ttl = Duration::from_millis(caller.random.random_range(20..400));
        let deadline = machine::elapsed() + ttl;
        let mut id = caller.write(&[(key.clone(), Action::PutWithTtl(ttl))])[0];
        if committed(id) && caller.random.random() {
            id = caller.write(&[(key, Action::PutKeeping(id, ttl))])[0];
        }
        if committed(id) {
            thread::sleep(deadline.saturating_sub(machine::elapsed()));
            for _ in 0..2 {
                read_key(&mut caller, id);
                thread::sleep(Duration::from_millis(caller.random.random_range(0..20)));
            }
            recent.push_front(id);
            recent.truncate(RECENT);
        }
        recent.iter().for_each(|id| read_key(&mut caller, *id));
    }
}

/// Reads the key of an acknowledged put through a random read path.
fn read_key(caller: &mut Caller, id: WriteId) {
    let key = caller.shared.history().writes[id].key.clone();
    let invoked = machine::elapsed();
    let options = match caller.random.random_range(0..3) {
        0 => CallOptions { consistency: Consistency::Lease, ..options() },
        1 => {
            CallOptions { consistency: nearest_consistency(), prefer: Prefer::Nearest, ..options() }
        }
        _ => options(),
    };
    let found = match caller.random.random() {
        true => caller.wait(caller.client.get(bytes(&key), options)),
        false => (caller.wait(caller.client.get_many(vec![bytes(&key)], options)))
            .and_then(|mut all| all.remove(0)),
    };
    let history = &mut *caller.shared.history();
    match found {
        Ok(Some(entry)) => {
            let value = Some(decode(&entry.value));
            let revision = entry.revision;
            history.reads.push(Read { key, invoked, value, revision });
        }
        Ok(None) => {
            history.writes[id].missed.get_or_insert(machine::elapsed());
        }
        Err(_) => {}
    }
}
