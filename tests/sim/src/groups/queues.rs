//! Producers and consumers of one queue. A job's value is its index in the history.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use kvcore::api::{
    Bytes, ClaimOptions, Client, Error, Expiry, Job, JobOutcome, Result, Transaction, TtlOptions,
    WorkerOptions,
};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::jobs::{Claim, MAX_ATTEMPTS, Record, Stored};
use super::{Counts, FINISH_TIMEOUT, Tasks, allowed, options};
use crate::clients::number;
use crate::coordination::earliest_expiry;
use crate::machine;
use crate::nodes::{PLAIN_PARTITION, partition};
use crate::scenario::wait;
use crate::transactions::{Outcome, bytes, key, outcome, until_burst};

const TTL: Duration = Duration::from_millis(900);
const LONGEST_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Queue {
    name: String,
    jobs: Arc<Mutex<Vec<Record>>>,
}

impl Queue {
    pub fn new(seed: u64) -> Queue {
        let mut names = (seed..).map(|nth| format!("jobs{nth}"));
        let name =
            names.find(|name| partition(format!("_queues/{name}").as_bytes()) != PLAIN_PARTITION);
        Queue { name: name.unwrap(), jobs: Arc::default() }
    }

    fn jobs(&self) -> MutexGuard<'_, Vec<Record>> {
        self.jobs.lock().unwrap()
    }

    /// Uses the empty queue, which declares the rule for all queues.
    pub fn declare(&self, client: &Client) -> Result<(), String> {
        self.claim(client, Duration::ZERO, false).map(drop).map_err(|error| error.to_string())
    }

    pub fn run(self, mut tasks: Tasks) -> Queue {
        while tasks.pause(8) {
            for _ in 0..2 {
                let queue = self.clone();
                tasks.spawn(move |client, random| {
                    let delay = delay(random);
                    drop(allowed(queue.produce(client, delay, random.random())));
                });
            }
            for _ in 0..3 {
                let queue = self.clone();
                tasks.spawn(move |client, random| drop(allowed(queue.consume(client, random))));
            }
        }
        self
    }

    fn produce(&self, client: &Client, delay: Duration, has_marker: bool) -> Result<()> {
        let index = self.jobs().len();
        let ready = earliest_expiry(machine::elapsed(), delay);
        self.jobs().push(Record {
            enqueued: Outcome::Unknown,
            has_marker,
            ready,
            claims: Vec::new(),
        });
        let name = bytes(&self.name);
        let value = bytes(index.to_string());
        let with_marker = |transaction: &Transaction| {
            transaction.put(marker_key(index), bytes("1"), Expiry::Never)?;
            transaction.enqueue(name.clone(), value.clone(), delay)
        };
        let result = match has_marker {
            true => client.transact(with_marker, options()),
            false => client.enqueue(name, value, delay, options()).wait(),
        };
        self.jobs()[index].enqueued = outcome(&result);
        result.map(drop)
    }

    fn consume(&self, client: &Client, random: &mut SmallRng) -> Result<()> {
        if random.random_bool(0.2) {
            return self.work(client, random);
        }
        let stalls = random.random_bool(0.25);
        let Some(held) = self.claim(client, TTL / 3, stalls)? else { return Ok(()) };
        // Without renewal, the claim expires during the longer periods.
        let bursts = if stalls || random.random_bool(0.2) { random.random_range(4..12) } else { 1 };
        for _ in 0..bursts {
            thread::sleep(until_burst());
            let now = machine::elapsed();
            if !held.job.is_lost() {
                held.record(|claim| claim.held.end = now);
            }
        }
        match random.random_range(0..10) {
            // As if the consumer had died: dropping the job would retry it.
            0..4 if stalls => std::mem::forget(held),
            0 => drop(held),
            1..3 | 4 => held.job.retry(delay(random)).wait()?,
            _ => held.acknowledge(client)?,
        }
        Ok(())
    }

    /// Runs a worker for a few jobs. It releases any others that it has claimed.
    fn work(&self, client: &Client, random: &mut SmallRng) -> Result<()> {
        let mut options = WorkerOptions::default();
        options.concurrency = 3;
        options.ttl = TTL;
        options.max_attempts = MAX_ATTEMPTS;
        options.backoff = delay(random);
        options.max_backoff = LONGEST_DELAY;
        options.caller_logs_errors = true;
        let worker = client.worker(&[bytes(&self.name)], options)?;
        for _ in 0..2 {
            let Some(Ok(Some(job))) = worker.next().wait_for(TTL / 3) else { break };
            let held = self.hold(job);
            let done = random.random_bool(0.7) && held.acknowledge(client).is_ok();
            worker.finish(
                &held.job,
                if done { JobOutcome::Done } else { JobOutcome::Failed("refused".into()) },
            );
        }
        worker.stop();
        worker.stopped().wait()
    }

    fn claim(&self, client: &Client, wait: Duration, manual: bool) -> Result<Option<Held<'_>>> {
        let mut options = ClaimOptions::default();
        options.wait = Some(wait);
        options.ttl = TTL;
        options.max_attempts = MAX_ATTEMPTS;
        options.manual_renewal = manual;
        options.backoff = Duration::ZERO;
        Ok(client.claim(bytes(&self.name), options).wait()?.map(|job| self.hold(job)))
    }

    fn hold(&self, job: Job) -> Held<'_> {
        let index = number(job.value()) as usize;
        let now = machine::elapsed();
        let claims = &mut self.jobs()[index].claims;
        claims.push(Claim {
            attempts: job.attempts(),
            held: now..now,
            acknowledged: Outcome::Aborted,
        });
        Held { queue: self, job, index, claim: claims.len() - 1 }
    }

    /// Acknowledges the remaining jobs, and checks the history of each job against the store.
    pub fn check(&self, client: &Client) -> Result<Counts, String> {
        let failed = |error: Error| format!("after healing: {error}");
        wait(FINISH_TIMEOUT, || self.produce(client, Duration::ZERO, false).map_err(failed))?;
        let mut counted_dead = 0;
        wait(FINISH_TIMEOUT, || {
            while let Some(held) = self.claim(client, Duration::ZERO, false).map_err(failed)? {
                held.acknowledge(client).map_err(failed)?;
            }
            let stats = client.queue_stats(bytes(&self.name), options()).wait().map_err(failed)?;
            counted_dead = stats.dead;
            match stats.ready + stats.delayed + stats.claimed {
                0 => Ok(()),
                _ => Err(format!("jobs remain: {stats:?}")),
            }
        })?;
        let dead = client.dead_jobs(bytes(&self.name), 1000, options()).wait().map_err(failed)?;
        let prefix = bytes(format!("_queues/{}/", self.name));
        let keys = client.count(prefix, options()).wait().map_err(failed)?;
        let early = dead.iter().any(|job| job.attempts != MAX_ATTEMPTS);
        let errors = dead.iter().filter(|job| !job.error.is_empty()).count() as u64;
        if early || dead.len() as u64 != counted_dead || keys != 2 * counted_dead + errors {
            return Err(format!(
                "it has {keys} keys, counts {counted_dead} dead jobs and lists {dead:?}"
            ));
        }
        let jobs = self.jobs().clone();
        let keys = (0..jobs.len()).flat_map(|index| [effect_key(index), marker_key(index)]);
        let found = client.get_many(keys.collect(), options()).wait().map_err(failed)?;
        let found = found.into_iter().collect::<Result<Vec<_>>>().map_err(failed)?;
        for (index, [effect, marker]) in found.as_chunks().0.iter().enumerate() {
            let stored = Stored {
                effects: effect.as_ref().map_or(0, |entry| number(&entry.value) as usize),
                dead: dead.iter().filter(|job| number(&job.value) == index as u64).count(),
                marker: marker.is_some(),
            };
            jobs[index].check(stored).map_err(|reason| format!("job {index}: {reason}"))?;
        }
        let counts = [
            ("jobs done", found.iter().step_by(2).flatten().count()),
            ("jobs dead", dead.len()),
            ("claims", jobs.iter().map(|job| job.claims.len()).sum()),
        ];
        Ok(counts.map(|(name, count)| (name.into(), count as u64)).into())
    }
}

/// A claimed job, and its position in the history.
struct Held<'a> {
    queue: &'a Queue,
    job: Job,
    index: usize,
    claim: usize,
}

impl Held<'_> {
    fn record(&self, change: impl FnOnce(&mut Claim)) {
        change(&mut self.queue.jobs()[self.index].claims[self.claim]);
    }

    fn acknowledge(&self, client: &Client) -> Result<()> {
        self.record(|claim| claim.acknowledged = Outcome::Unknown);
        let with_effect = |transaction: &Transaction| {
            transaction.increment(effect_key(self.index), 1, TtlOptions::default()).wait()?;
            transaction.ack(&self.job)
        };
        let result = client.transact(with_effect, options());
        self.record(|claim| claim.acknowledged = outcome(&result));
        result
    }
}

fn delay(random: &mut SmallRng) -> Duration {
    match random.random_bool(0.3) {
        true => random.random_range(Duration::from_millis(1)..LONGEST_DELAY),
        false => Duration::ZERO,
    }
}

fn effect_key(index: usize) -> Bytes {
    bytes(key("job effect ", index))
}

fn marker_key(index: usize) -> Bytes {
    bytes(key("job marker ", index))
}
