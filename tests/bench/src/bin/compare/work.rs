//! The sequence of operations that each client runs.

use kvcore::api::Consistency;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::load::Driver;
use crate::operation::{Data, Operation};

/// Puts in a batch.
const BATCH: u64 = 100;
/// Keys in a scan.
const SCAN: u64 = 100;

/// The same for each caller.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// Sets keys at random.
    Puts,
    /// Sets many keys at random in one call.
    Batches,
    /// Sets a key of the caller's own if nobody else has.
    Swaps,
    /// Sets two random keys atomically.
    Commits,
    /// Reads two random keys, and sets both if neither has changed. Retries after a conflict.
    Transfers,
    /// Reads keys at random.
    Gets(Consistency),
    /// Reads keys at random by the lease of a leader in this process.
    NearGets,
    /// Reads many keys that follow each other.
    Scans,
    /// A mix after the Yahoo! Cloud Serving Benchmark.
    Mix(Mix),
}

/// Two kinds of steps, and how often the first one is taken.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    usual: Step,
    share: f64,
    other: Step,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Read,
    ReadRecent,
    Update,
    Insert,
    Scan,
    Modify,
}

impl Mix {
    pub const A: Mix = Mix { usual: Step::Read, share: 0.5, other: Step::Update };
    pub const B: Mix = Mix { usual: Step::Read, share: 0.95, other: Step::Update };
    pub const C: Mix = Mix { usual: Step::Read, share: 1.0, other: Step::Update };
    pub const D: Mix = Mix { usual: Step::ReadRecent, share: 0.95, other: Step::Insert };
    pub const E: Mix = Mix { usual: Step::Scan, share: 0.95, other: Step::Insert };
    pub const F: Mix = Mix { usual: Step::Read, share: 0.5, other: Step::Modify };
}

impl Work {
    /// Whether it can change the data.
    pub fn writes(self) -> bool {
        !matches!(self, Work::Gets(_) | Work::NearGets | Work::Scans)
    }

    /// How many keys a step is about, where each of them counts.
    pub fn weight(self) -> u64 {
        if matches!(self, Work::Batches) { BATCH } else { 1 }
    }
}

/// Who works.
pub struct Caller {
    number: usize,
    chance: SmallRng,
    /// What its own key has, if it knows.
    revision: Option<u64>,
}

impl Caller {
    pub fn new(number: usize, data: &Data) -> Caller {
        Caller { number, chance: SmallRng::seed_from_u64(data.next_seed()), revision: None }
    }

    /// Takes a step.
    ///
    /// # Errors
    /// What went wrong, in words.
    pub async fn step(
        &mut self,
        work: Work,
        data: &Data,
        driver: &impl Driver,
    ) -> Result<(), String> {
        let chance = &mut self.chance;
        let call = |operation| driver.call(self.number, operation);
        match work {
            Work::Puts => {
                let key = data.any_key(chance);
                call(Operation::Put(key, data.value(chance))).await?;
            }
            Work::Batches => {
                let pairs = data.any_keys(BATCH, chance).into_iter();
                let pairs = pairs.map(|key| (key, data.value(chance))).collect();
                call(Operation::PutMany(pairs)).await?;
            }
            Work::Swaps => {
                let key = data.key(self.number as u64);
                let revision = match self.revision.take() {
                    Some(revision) => revision,
                    None => call(Operation::Get(key.clone(), Consistency::Linearizable)).await?,
                };
                let swap = Operation::Swap(key, data.value(chance), revision);
                self.revision = Some(call(swap).await?);
            }
            Work::Commits => {
                let writes = data.two_keys(chance).map(|key| (key, data.value(chance), None));
                there(call(Operation::Commit(writes.into())).await?)?;
            }
            Work::Transfers => {
                let keys = data.two_keys(chance);
                loop {
                    let [first, second] = keys
                        .clone()
                        .map(|key| call(Operation::Get(key, Consistency::Linearizable)));
                    let revisions: [u64; 2] =
                        futures::future::try_join(first, second).await?.into();
                    let writes = keys.iter().zip(revisions);
                    let writes = writes
                        .map(|(key, revision)| (key.clone(), data.value(chance), Some(revision)));
                    if call(Operation::Commit(writes.collect())).await? != 0 {
                        break;
                    }
                }
            }
            Work::Gets(consistency) => {
                there(call(Operation::Get(data.any_key(chance), consistency)).await?)?;
            }
            Work::NearGets => {
                let get = Operation::Get(data.near_key(chance), Consistency::Lease);
                there(call(get).await?)?;
            }
            Work::Scans => {
                let (start, end) = data.any_range(SCAN, chance);
                there(call(Operation::Scan(start, end)).await?)?;
            }
            Work::Mix(mix) => {
                let step = if chance.random_bool(mix.share) { mix.usual } else { mix.other };
                step.take(data, chance, call).await?;
            }
        }
        Ok(())
    }
}

fn there(revision: u64) -> Result<(), String> {
    if revision == 0 { Err("a key is missing".into()) } else { Ok(()) }
}

impl Step {
    async fn take(
        self,
        data: &Data,
        chance: &mut SmallRng,
        call: impl AsyncFn(Operation) -> Result<u64, String>,
    ) -> Result<u64, String> {
        let get = |key| Operation::Get(key, Consistency::Linearizable);
        match self {
            Step::Read => call(get(data.popular_key(chance))).await,
            Step::ReadRecent => call(get(data.recent_key(chance))).await,
            Step::Update => {
                let key = data.popular_key(chance);
                call(Operation::Put(key, data.value(chance))).await
            }
            Step::Insert => call(Operation::Put(data.next_key(), data.value(chance))).await,
            Step::Scan => {
                let count = chance.random_range(1..=SCAN);
                let (start, end) = data.popular_range(count, chance);
                call(Operation::Scan(start, end)).await
            }
            Step::Modify => {
                let key = data.popular_key(chance);
                call(get(key.clone())).await?;
                call(Operation::Put(key, data.value(chance))).await
            }
        }
    }
}
