//! The clients that watch the workloads' prefix and record its events.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{self, Client, Result, Watch, WatchOptions};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::caller::decode;
use super::history::{Event, WatchHistory};
use super::{PREFIX, Shared};
use crate::clients::{CALL_TIMEOUT, connect};
use crate::machine;
use crate::transactions::{bytes, text};

/// How often a waiting watcher checks whether it should stop.
const POLL: Duration = Duration::from_millis(200);
/// The time between closing a watch and resuming it.
const OFFLINE: Range<Duration> = Duration::ZERO..Duration::from_secs(3);

/// One watch, in a client of its own.
struct Watcher {
    shared: Arc<Shared>,
    /// Its index in the history.
    index: usize,
    client: Client,
    watch: Watch,
}

/// Opens the reference watch, and starts the thread that reads it.
pub fn start_reference(shared: &Arc<Shared>) -> JoinHandle<()> {
    let watcher = Watcher::open(shared, false);
    thread::spawn(move || watcher.read_to_end())
}

/// Opens one watch after another, and resumes each from its cursor a few times. The last one stays open.
pub fn resuming(shared: &Arc<Shared>, mut random: SmallRng) {
    loop {
        let mut watcher = Watcher::open(shared, random.random_bool(0.8));
        for resumes_left in (0..=random.random_range(1..=3)).rev() {
            // A small count ends within the listing, or with events still in the buffer.
            let count = if random.random() { 1..10 } else { 10..60 };
            let mut last = None;
            for _ in 0..random.random_range(count) {
                last = watcher.next();
            }
            if shared.is_stopped() {
                return watcher.read_to_end();
            }
            let cursor = match last {
                Some(event) if random.random() => event.cursor(),
                _ => watcher.watch.cursor(),
            };
            watcher.client.close();
            if resumes_left > 0 {
                thread::sleep(random.random_range(OFFLINE));
                if let Err(error) = watcher.resume(cursor) {
                    shared.history().rejected_cursor.get_or_insert(error.to_string());
                    break;
                }
            }
        }
        shared.history().watches[watcher.index].closed = true;
    }
}

impl Watcher {
    fn open(shared: &Arc<Shared>, initial: bool) -> Watcher {
        let invoked = machine::elapsed();
        let (client, watch) = subscribe(shared, initial, initial, None).unwrap();
        let record = WatchHistory {
            initial,
            invoked,
            opened: machine::elapsed(),
            ..WatchHistory::default()
        };
        let index = shared.history().watches.len();
        shared.history().watches.push(record);
        Watcher { shared: shared.clone(), index, client, watch }
    }

    fn resume(&mut self, cursor: String) -> Result<()> {
        let WatchHistory { initial, synced, .. } = self.shared.history().watches[self.index];
        let mark_synced = initial && synced.is_none();
        (self.client, self.watch) = subscribe(&self.shared, initial, mark_synced, Some(cursor))?;
        self.shared.history().resumes += 1;
        Ok(())
    }

    /// Takes the next event. Returns `None` once the workloads are stopping.
    fn next(&self) -> Option<api::Event> {
        while !self.shared.is_stopped() {
            if let Some(event) = self.poll() {
                return Some(event);
            }
        }
        None
    }

    fn read_to_end(&self) {
        while !self.shared.checked.load(Ordering::Relaxed) {
            self.poll();
        }
    }

    /// Takes and records an event, if one arrives soon.
    fn poll(&self) -> Option<api::Event> {
        let event =
            self.watch.recv_timeout(POLL).unwrap_or_else(|error| panic!("watch: {error}"))?;
        let received = machine::elapsed();
        let record = &mut self.shared.history().watches[self.index];
        if event.synced {
            assert!(record.initial && record.synced.is_none(), "watch: an extra synced marker");
            record.synced = Some((record.events.len(), received));
        } else {
            let key = text(&event.key);
            let value = event.value.as_ref().map(decode);
            record.events.push(Event { key, value, revision: event.revision, received });
        }
        Some(event)
    }
}

/// Opens a watch in a new client, with retries.
fn subscribe(
    shared: &Shared,
    initial: bool,
    mark_synced: bool,
    cursor: Option<String>,
) -> Result<(Client, Watch)> {
    let client = connect(&shared.endpoints);
    loop {
        let mut options = WatchOptions::prefix(bytes(PREFIX));
        options.initial = initial;
        options.mark_synced = mark_synced;
        options.cursor.clone_from(&cursor);
        options.timeout = Some(CALL_TIMEOUT);
        match client.watch(options).wait() {
            Ok(watch) => return Ok((client, watch)),
            Err(error) if is_expected(&error) => thread::sleep(POLL),
            Err(error) => return Err(error),
        }
    }
}
