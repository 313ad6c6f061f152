//! Declares key group rules on new prefixes while clients without those rules in their cache use the prefixes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use cluster::{Call, Number, Operation};
use kvcore::api::{
    CallOptions, Change, Changed, Client, Error, Expiry, Kind, Result, Watch, WatchOptions,
};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::prefix::{History, WatchHistory};
use super::{Counts, FINISH_TIMEOUT, Tasks, allowed, options};
use crate::clients::{number, scan_all};
use crate::machine;
use crate::scenario::wait;
use crate::transactions::{Key, bytes, prefix_scan, subset, text};

/// About how long it takes without faults to empty a prefix and declare its rule.
const DECLARATION: Duration = Duration::from_millis(50);
/// The attempts to declare one rule during the faults.
const ATTEMPTS: usize = 3;

pub struct Declarations {
    /// Empties prefixes and declares their rules.
    admin: Client,
    prefixes: Vec<Arc<Prefix>>,
    watchers: Vec<Watcher>,
}

impl Declarations {
    pub fn new(admin: Client) -> Declarations {
        Declarations { admin, prefixes: Vec::new(), watchers: Vec::new() }
    }

    pub fn run(mut self, mut tasks: Tasks) -> Declarations {
        while tasks.pause(8) {
            self.watchers.iter_mut().for_each(|watcher| drop(watcher.catch_up()));
            let prefix = Arc::new(Prefix {
                name: format!("group {}/", self.prefixes.len()),
                segments: tasks.random.random_range(0..=1),
                history: Mutex::default(),
            });
            self.prefixes.push(prefix.clone());
            self.watchers.extend(Watcher::open(&tasks.client, &prefix));
            prefix.spawn_writers(&mut tasks);
            for _ in 0..ATTEMPTS {
                if !tasks.pause(1) {
                    return self;
                }
                prefix.spawn_writers(&mut tasks);
                if prefix.declare(&self.admin).is_ok() {
                    break;
                }
            }
            self.watchers.extend(Watcher::open(&tasks.client, &prefix));
            prefix.spawn_writers(&mut tasks);
        }
        self
    }

    pub fn check(mut self) -> Result<Counts, String> {
        wait(FINISH_TIMEOUT, || self.watchers.iter_mut().try_for_each(Watcher::catch_up))?;
        let rules = self.admin.colocations(options()).wait().map_err(|error| error.to_string())?;
        let is_declared = |prefix: &Prefix| rules.iter().any(|rule| rule.prefix == prefix.name);
        for Watcher { prefix, seen, .. } in &self.watchers {
            prefix.history().check_watch(seen)?;
            if seen.lost && !is_declared(prefix) {
                return Err(format!(
                    "a watch of `{}` lost its history without a rule",
                    prefix.name
                ));
            }
        }
        for prefix in &self.prefixes {
            let failed = |error: Error| format!("`{}` after healing: {error}", prefix.name);
            prefix.get_all(&self.admin).map_err(failed)?;
            prefix.scan(&self.admin, &prefix.name).map_err(failed)?;
            if !is_declared(prefix) {
                wait(FINISH_TIMEOUT, || prefix.declare(&self.admin).map_err(failed))?;
            }
            prefix.history().check()?;
        }
        let lost = self.watchers.iter().filter(|watcher| watcher.seen.lost).count();
        let counts = [
            ("rules declared under load", rules.len()),
            ("rules declared at the end", self.prefixes.len() - rules.len()),
            ("accesses", self.prefixes.iter().map(|prefix| prefix.history().accesses.len()).sum()),
            ("watches with lost history", lost),
            ("complete watches", self.watchers.len() - lost),
        ];
        Ok(counts.map(|(name, count)| (name.into(), count as u64)).into())
    }
}

struct Prefix {
    name: String,
    segments: u32,
    history: Mutex<History>,
}

impl Prefix {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap()
    }

    fn keys(&self) -> Vec<Key> {
        self.history().keys.iter().cloned().collect()
    }

    /// Deletes all keys, including those whose writers still wait for a response, and declares the rule.
    fn declare(&self, client: &Client) -> Result<()> {
        self.write_many(client, self.keys().into_iter().map(|key| (key, false)), false);
        match client.colocate(bytes(&self.name), self.segments, CallOptions::default()).wait() {
            Err(error) if error.to_string().contains("has keys already") => Err(error),
            declared => allowed(declared),
        }
    }

    fn spawn_writers(self: &Arc<Self>, tasks: &mut Tasks) {
        for _ in 0..2 {
            let prefix = self.clone();
            tasks.spawn(move |client, random| {
                thread::sleep(DECLARATION.mul_f64(random.random()));
                let group = format!("{}{}/", prefix.name, random.random_range(0..2));
                prefix.write(client, &group, random);
                drop(allowed(match random.random_range(0..4) {
                    0 => prefix.scan(client, &prefix.name),
                    1 => prefix.scan(client, &group),
                    _ => prefix.get_all(client),
                }));
            });
        }
    }

    fn write(&self, client: &Client, group: &str, random: &mut SmallRng) {
        let keys =
            subset([format!("{group}a"), format!("{group}b"), format!("{}2/a", self.name)], random);
        let key = &keys[0];
        match random.random_range(0..8) {
            0..2 => {
                let id = self.begin(key, |id| Call::Put(0, id));
                let put = client.put(bytes(key), bytes(id.to_string()), options()).wait();
                self.end(id, put.map(|revision| Some(Changed::Put { revision })));
            }
            2 => {
                let id = self.begin(key, |_| Call::Delete(0, None));
                let deleted = client.delete(bytes(key), options()).wait();
                self.end(id, deleted.map(|existed| Some(Changed::Deleted { existed })));
            }
            3 => {
                // The only increment of a new key has the effect of a put.
                let key = format!("{group}counter {}", random.random::<u64>());
                let id = self.begin(&key, |id| Call::Put(0, id));
                let sum = client.increment(bytes(&key), id as i64, options()).wait();
                assert!(
                    !sum.as_ref().is_ok_and(|sum| *sum != id as i64),
                    "`{key}` is {sum:?}, not {id}"
                );
                self.end(id, sum.map(|_| None));
            }
            4 => drop(allowed(self.transact(client, group))),
            kind => {
                let writes = keys.into_iter().map(|key| (key, random.random_bool(0.8)));
                self.write_many(client, writes, kind == 5);
            }
        }
    }

    /// Puts the keys that are paired with true and deletes the others, in a one-shot commit or a batch.
    fn write_many(&self, client: &Client, writes: impl Iterator<Item = (Key, bool)>, atomic: bool) {
        let begin = |(key, put): (Key, bool)| {
            let id =
                self.begin(&key, |id| if put { Call::Put(0, id) } else { Call::Delete(0, None) });
            let key = bytes(key);
            let value = bytes(id.to_string());
            (id, if put { Change::Put { key, value } } else { Change::Delete { key } })
        };
        let (ids, changes): (Vec<_>, Vec<_>) = writes.map(begin).unzip();
        let results = if atomic {
            let committed = client.commit(Vec::new(), changes, options()).wait();
            committed.map(|all| all.into_iter().map(Ok).collect())
        } else {
            client.batch(changes, options()).wait()
        };
        let results =
            results.unwrap_or_else(|error| ids.iter().map(|_| Err(error.duplicate())).collect());
        ids.into_iter().zip(results).for_each(|(id, result)| self.end(id, result.map(Some)));
    }

    /// Scans a group and replaces two of its keys, in one attempt of a transaction.
    fn transact(&self, client: &Client, group: &str) -> Result<()> {
        let transaction = client.begin_transaction(options())?;
        let found = BTreeMap::from_iter(transaction.scan(prefix_scan(group)).wait()?);
        let mut ids = Vec::new();
        for key in [format!("{group}a"), format!("{group}b")] {
            let from = found.get(key.as_bytes()).map_or(0, number);
            let id = self.begin(&key, |to| Call::Swap { key: 0, from, to, done: None });
            transaction.put(bytes(key), bytes(id.to_string()), Expiry::Never)?;
            ids.push(id);
        }
        let committed = transaction.finish(true).wait();
        for id in ids {
            match &committed {
                Ok(None) => self.end(id, Ok(None)),
                Ok(Some(_)) => drop(self.history().accesses.remove(&id)),
                Err(error) => self.end(id, Err(error.duplicate())),
            }
        }
        Ok(())
    }

    /// Records a write whose outcome is unknown so far.
    fn begin(&self, key: &Key, call: impl FnOnce(Number) -> Call) -> Number {
        let invoked = machine::elapsed();
        self.history().add(key, None, |id| Operation { call: call(id), invoked, returned: None })
    }

    fn end(&self, id: Number, result: Result<Option<Changed>>) {
        let accesses = &mut self.history().accesses;
        let changed = match allowed(result) {
            Ok(changed) => changed,
            Err(error) if error.kind().maybe_applied() => return,
            Err(_) => return drop(accesses.remove(&id)),
        };
        let access = accesses.get_mut(&id).unwrap();
        access.operation.returned = Some(machine::elapsed());
        match (&mut access.operation.call, changed) {
            (Call::Swap { done, .. }, _) => *done = Some(true),
            (Call::Delete(_, found), Some(Changed::Deleted { existed })) => *found = Some(existed),
            (_, Some(Changed::Put { revision })) => access.revision = Some(revision),
            _ => {}
        }
    }

    fn get_all(&self, client: &Client) -> Result<()> {
        let keys = self.keys();
        let invoked = machine::elapsed();
        let entries = client.get_many(keys.iter().map(bytes).collect(), options()).wait()?;
        for (key, entry) in keys.iter().zip(entries) {
            self.record_read(
                key,
                invoked,
                entry?.map(|entry| (number(&entry.value), entry.revision)),
            );
        }
        Ok(())
    }

    fn scan(&self, client: &Client, prefix: &str) -> Result<()> {
        let invoked = machine::elapsed();
        let mut found = BTreeMap::new();
        for pair in scan_all(client, prefix_scan(prefix))? {
            let earlier = found.insert(text(&pair.key), (number(&pair.value), pair.revision));
            assert!(earlier.is_none(), "a scan returned {:?} twice", pair.key);
        }
        for key in self.keys().iter().filter(|key| key.starts_with(prefix)) {
            self.record_read(key, invoked, found.remove(key));
        }
        Ok(())
    }

    fn record_read(&self, key: &Key, invoked: Duration, found: Option<(Number, u64)>) {
        let (value, revision) = found.unzip();
        let call = Call::Get(0, value.unwrap_or(0));
        let returned = Some(machine::elapsed());
        self.history().add(key, revision, |_| Operation { call, invoked, returned });
    }
}

struct Watcher {
    prefix: Arc<Prefix>,
    /// `None` once it is closed.
    watch: Option<Watch>,
    seen: WatchHistory,
}

impl Watcher {
    fn open(client: &Client, prefix: &Arc<Prefix>) -> Option<Watcher> {
        let watch = match client.watch(WatchOptions::prefix(bytes(&prefix.name))).wait() {
            Err(error) if is_lost_history(&error) => None,
            opened => Some(allowed(opened).ok()?),
        };
        let seen =
            WatchHistory { opened: machine::elapsed(), events: Vec::new(), lost: watch.is_none() };
        Some(Watcher { prefix: prefix.clone(), watch, seen })
    }

    /// Takes the events that have arrived. Closes the watch if it has lost its history or has every acknowledged write, and
    /// otherwise names a missing one.
    fn catch_up(&mut self) -> Result<(), String> {
        let Some(watch) = &self.watch else { return Ok(()) };
        while !self.seen.lost {
            match watch.recv_timeout(Duration::from_millis(1)) {
                Ok(Some(event)) => {
                    let value = event.value.as_ref().map(number);
                    self.seen.events.push((text(&event.key), value, event.revision));
                }
                Ok(None) => {
                    match self.prefix.history().missing(&self.seen, self.seen.events.len()).next() {
                        Some(write) => {
                            return Err(format!("a watch lacks {write:?}: {:?}", self.seen));
                        }
                        None => break,
                    }
                }
                Err(error) if is_lost_history(&error) => self.seen.lost = true,
                Err(error) => panic!("a watch of `{}`: {error}", self.prefix.name),
            }
        }
        self.watch = None;
        Ok(())
    }
}

fn is_lost_history(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.to_string().contains("history")
}
