//! The workloads that hold leases and the lock.
//!
//! Holders keep writing whether or not `is_lost` is true, and also after they have given up the lease or lock.

use std::ops::Range;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use kvcore::api::{Client, Fence, LeaseId, Lock, LockOptions, Revision};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::caller::{Action, Caller, Held, options};
use super::history::{Grant, GrantId};
use super::lifetimes::earliest_expiry;
use super::{PREFIX, Shared};
use crate::clients::{connect, sleep_if_idle};
use crate::machine;
use crate::nodes::{PLAIN_PARTITION, partition};
use crate::transactions::{Key, bytes, key, subset};

/// Shorter than most faults, and often longer than a leader change.
const TTL: Range<Duration> = Duration::from_millis(600)..Duration::from_millis(2500);
/// After this share of its TTL without a renewal, a lock counts as lost and its own holder releases it.
const SAFE_TTL_FRACTION: f64 = 0.99;
/// How long a client waits for the lock.
const WAIT: Duration = Duration::from_secs(3);
/// The longest time between a revocation and the writes that race it.
const RACE: Duration = Duration::from_millis(6);

/// Holds one lease after another.
pub fn leases(shared: &Arc<Shared>, random: SmallRng) {
    repeat(shared, random, hold_lease);
}

/// Acquires the lock repeatedly, in competition with another client.
pub fn locks(shared: &Arc<Shared>, random: SmallRng) {
    repeat(shared, random, hold_lock);
}

/// Runs rounds on random hosts. Each gets a second client, which it may close, for the lease or lock itself.
fn repeat(shared: &Arc<Shared>, mut random: SmallRng, round: fn(&mut Caller, Client)) {
    let remote = connect(&shared.endpoints);
    while !shared.is_stopped() {
        let own = SmallRng::from_rng(&mut random);
        let nodes = shared.nodes.iter().filter_map(|handle| Some((handle.host, handle.node()?)));
        match nodes.choose(&mut random).filter(|_| random.random_bool(0.8)) {
            None => {
                round(&mut Caller::new(shared, remote.clone(), own), connect(&shared.endpoints))
            }
            Some((host, node)) => {
                let shared = shared.clone();
                machine::run_on(host, move || {
                    let (Ok(client), Ok(owner)) = (node.client(), node.client()) else { return };
                    drop(node);
                    round(&mut Caller::new(&shared, client, own), owner);
                });
            }
        }
        sleep_if_idle();
    }
}

/// Records a lease or lock that was just granted, and starts to sample `is_lost`.
fn record_grant(
    caller: &mut Caller,
    (invoked, ttl): (Duration, Duration),
    token: Option<Revision>,
    is_lost: impl Fn() -> bool + 'static,
) -> GrantId {
    let returned = machine::elapsed();
    let held_until = earliest_expiry(invoked, ttl);
    let grant = caller.shared.history().grants.len();
    let record = Grant { token, invoked, returned, held_until, ..Grant::default() };
    caller.shared.history().grants.push(record);
    caller.held = Some(Held { grant, is_lost: Box::new(is_lost) });
    caller.sample();
    grant
}

/// Records that the lease or lock may end from now on.
fn give_up(caller: &mut Caller, grant: GrantId) {
    caller.held = None;
    let grant = &mut caller.shared.history().grants[grant];
    grant.held_until = grant.held_until.min(machine::elapsed());
}

/// Stops renewal, so that the lease expires by its TTL.
fn abandon(caller: &mut Caller, owner: &Client) {
    caller.held = None;
    owner.close();
}

fn hold_lease(caller: &mut Caller, owner: Client) {
    caller.pause(3);
    let invoked = machine::elapsed();
    let ttl = caller.random.random_range(TTL);
    let Ok(lease) = caller.wait(owner.lease(ttl, options())) else { return };
    let id = lease.id();
    let sampled = lease.clone();
    let grant = record_grant(caller, (invoked, ttl), None, move || sampled.is_lost());
    let prefix = format!("{PREFIX}lease {grant} ");
    let keys: Vec<Key> = (0..4).map(|number| key(&prefix, number)).collect();
    for _ in 0..caller.random.random_range(1..=4) {
        let mut actions = leased_puts(caller, &keys, grant, id);
        // A plain put detaches the key from the lease.
        if caller.random.random_bool(0.1) {
            actions[0].1 = Action::Put;
        }
        caller.write(&actions);
        caller.pause(8);
    }
    match caller.random.random_range(0..10) {
        0..2 => abandon(caller, &owner),
        2 => {
            give_up(caller, grant);
            drop(lease);
            caller.pause(2);
        }
        choice => {
            let before = leased_puts(caller, &keys, grant, id);
            let after = leased_puts(caller, &keys, grant, id);
            let before = caller.start(&before);
            thread::sleep(RACE.mul_f64(caller.random.random()));
            give_up(caller, grant);
            let revoke = match choice {
                3..5 => caller.client.revoke_lease(id, options()),
                _ => lease.revoke(),
            };
            thread::sleep(RACE.mul_f64(caller.random.random()) / 2);
            let after = caller.start(&after);
            if caller.wait(revoke).is_ok() {
                caller.shared.history().grants[grant].ended = Some(machine::elapsed());
                caller.read(&keys);
            }
            caller.finish(before);
            caller.finish(after);
            caller.read(&keys);
        }
    }
    let late = leased_puts(caller, &keys, grant, id);
    caller.write(&late);
}

fn leased_puts(
    caller: &mut Caller,
    keys: &[Key],
    grant: GrantId,
    id: LeaseId,
) -> Vec<(Key, Action)> {
    let mut keys = subset(keys.iter().cloned(), &mut caller.random);
    keys.truncate(caller.random.random_range(1..=2));
    keys.into_iter().map(|key| (key, Action::PutWithLease(grant, id))).collect()
}

fn hold_lock(caller: &mut Caller, owner: Client) {
    caller.pause(6);
    let invoked = machine::elapsed();
    let ttl = caller.random.random_range(TTL);
    let hangs = caller.random.random_bool(0.2);
    let mut options = LockOptions::default();
    options.manual_renewal = hangs;
    let Some(lock) = acquire(caller, &owner, ttl, options) else { return };
    let sampled = lock.clone();
    let certain = (invoked, ttl.mul_f64(SAFE_TTL_FRACTION));
    let grant = record_grant(caller, certain, Some(lock.token()), move || sampled.is_lost());
    caller.fence = Some((grant, lock.fence()));
    // One key per partition, so that the lock is in the same one or in another.
    let prefix = format!("{PREFIX}fenced ");
    let keys: Vec<Key> = (0..PLAIN_PARTITION).map(|number| key(&prefix, number)).collect();
    caller.read(&keys);
    let write = |caller: &mut Caller| {
        let mut keys = subset(keys.iter().cloned(), &mut caller.random);
        keys.truncate(caller.random.random_range(1..=2));
        let actions: Vec<_> = match caller.random.random_range(0..10) {
            // The other keys are never deleted, so that a read of them always gives their last revision.
            0 => vec![(key(&prefix, PLAIN_PARTITION), Action::Delete)],
            _ => keys.into_iter().map(|key| (key, Action::Put)).collect(),
        };
        caller.write(&actions);
    };
    for _ in 0..caller.random.random_range(1..=4) {
        caller.pause(4);
        write(caller);
    }
    match caller.random.random_range(0..10) {
        _ if hangs => {
            drop(caller.wait(lock.renew()));
            caller.held = None;
            let end = machine::elapsed() + ttl;
            while machine::elapsed() < end {
                caller.pause(4);
                write(caller);
            }
        }
        0 => {
            give_up(caller, grant);
            owner.close();
        }
        1 => {
            give_up(caller, grant);
            drop(lock);
        }
        _ => {
            give_up(caller, grant);
            if matches!(caller.wait(lock.release()), Ok(true)) {
                caller.shared.history().grants[grant].ended = Some(machine::elapsed());
            }
        }
    }
    caller.pause(2);
    write(caller);
}

/// Acquires the lock. Odd seeds use an election instead.
fn acquire(
    caller: &mut Caller,
    owner: &Client,
    ttl: Duration,
    options: LockOptions,
) -> Option<Lock> {
    let seed = caller.shared.seed;
    let election = seed % 2 == 1;
    let fence = if election { Fence::of_election } else { Fence::of_lock };
    let mut names = (0..).map(|number| bytes(format!("{seed} {number}")));
    let name = names.find(|name| partition(&fence(name, 1).key) != PLAIN_PARTITION).unwrap();
    if election {
        caller.wait(owner.campaign(name, bytes("leader"), ttl, Some(WAIT), options)).ok()
    } else if caller.random.random_bool(0.2) {
        caller.wait(owner.try_lock(name, ttl, options)).ok().flatten()
    } else {
        caller.wait(owner.lock(name, ttl, Some(WAIT), options)).ok()
    }
}
