//! The workloads that write keys with and without a TTL.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::caller::{Action, Caller, options};
use super::history::{Effect, Lifetime, WriteId};
use super::lifetimes::earliest_expiry;
use super::{PREFIX, Shared};
use crate::clients::{connect, sleep_if_idle};
use crate::machine;
use crate::transactions::{Key, Outcome, bytes, key, outcome, subset};

/// The TTLs of keys. Some expire while the clients are idle, in partitions that would otherwise quiesce.
pub const TTL: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(4);
/// Two per partition.
const SHARED_KEYS: usize = 6;

/// Puts and deletes a few keys, concurrently with another client.
pub fn changes(shared: &Arc<Shared>, random: SmallRng) {
    let mut caller = Caller::new(shared, connect(&shared.endpoints), random);
    let prefix = format!("{PREFIX}change ");
    let keys: Vec<Key> = (0..SHARED_KEYS).map(|number| key(&prefix, number)).collect();
    while !shared.is_stopped() {
        caller.pause(6);
        let random = &mut caller.random;
        let mut keys = subset(keys.iter().cloned(), random);
        keys.truncate(random.random_range(1..=3));
        let mut action = || match random.random_range(0..10) {
            0..6 => Action::Put,
            6 => Action::PutWithTtl(random.random_range(TTL) / 4),
            _ => Action::Delete,
        };
        let mut actions: Vec<_> = keys.into_iter().map(|key| (key, action())).collect();
        let repeated = matches!(actions[0].1, Action::Put) && random.random_bool(0.2);
        if repeated {
            actions.push(actions[0].clone());
        }
        let ids = caller.write(&actions);
        if repeated {
            shared.history().writes[ids[0]].effect = Effect::Nothing;
        }
        sleep_if_idle();
    }
}

/// Puts new keys with a TTL. Changes some of them once more, often just before or after their deadline.
pub fn ttls(shared: &Arc<Shared>, random: SmallRng) {
    let mut caller = Caller::new(shared, connect(&shared.endpoints), random);
    let prefix = format!("{PREFIX}ttl ");
    let mut numbers = 0..;
    let mut planned: Vec<(Duration, Key, WriteId)> = Vec::new();
    while !shared.is_stopped() {
        caller.pause(2);
        let now = machine::elapsed();
        for (_, key, id) in planned.extract_if(.., |(at, ..)| *at <= now) {
            match caller.random.random_range(0..10) {
                0 => drop(caller.write(&[(key, Action::Put)])),
                1 => set_ttl(&caller, &key, id, None),
                _ => {
                    let ttl = caller.random.random_range(TTL);
                    set_ttl(&caller, &key, id, Some(ttl));
                }
            }
        }
        if caller.random.random() {
            let ttl = caller.random.random_range(TTL);
            let numbers = numbers.by_ref().take(caller.random.random_range(1..=2));
            let actions: Vec<_> =
                numbers.map(|number| (key(&prefix, number), Action::PutWithTtl(ttl))).collect();
            let deadline = machine::elapsed() + ttl;
            let id = caller.write(&actions)[0];
            if shared.history().writes[id].outcome == Outcome::Committed && caller.random.random() {
                let early = Duration::from_millis(600).mul_f64(caller.random.random());
                planned.push((deadline.saturating_sub(early), actions[0].0.clone(), id));
            }
        }
        sleep_if_idle();
    }
}

/// Changes the TTL of an acknowledged put, and records the lifetime that the value then has.
fn set_ttl(caller: &Caller, key: &str, id: WriteId, ttl: Option<Duration>) {
    let invoked = machine::elapsed();
    let result = caller.wait(caller.client.set_ttl(bytes(key), ttl, options()));
    let write = &mut caller.shared.history().writes[id];
    let Lifetime::Ttl { earliest: old, .. } = write.lifetime else { unreachable!() };
    let new = ttl.map(|ttl| earliest_expiry(invoked, ttl));
    match (&result, new) {
        (Ok(false), _) => write.missed = Some(machine::elapsed()),
        (Ok(true), Some(earliest)) => {
            write.lifetime = Lifetime::Ttl { earliest, must_expire: true }
        }
        (Ok(true), None) => write.lifetime = Lifetime::Unlimited,
        (Err(_), _) if outcome(&result) == Outcome::Unknown => {
            let earliest = old.min(new.unwrap_or(old));
            write.lifetime = Lifetime::Ttl { earliest, must_expire: new.is_some() };
        }
        (Err(_), _) => {}
    }
}
