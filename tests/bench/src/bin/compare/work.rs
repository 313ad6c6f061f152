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
/// The error of a read that did not find a written key.
pub const MISSING_KEY: &str = "a key is missing";

/// The operations that each caller repeats.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// Sets keys at random.
    Puts,
    /// Sets many keys at random in one call.
    Batches,
    /// Compare-and-swap on the caller's own key.
    Swaps,
    /// Sets two random keys atomically.
    Commits,
    /// Reads two random keys, and sets both if neither has changed. Retries after a conflict.
    Transfers,
    /// Reads keys at random.
    Gets(Consistency),
    /// Lease reads of random keys whose leader is in this process.
    LocalGets,
    /// Reads a range of consecutive keys.
    Scans,
    /// A YCSB workload.
    Mix(Mix),
}

/// Two kinds of steps, and the probability of the first.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    primary: Step,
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
    pub const A: Mix = Mix { primary: Step::Read, share: 0.5, other: Step::Update };
    pub const B: Mix = Mix { primary: Step::Read, share: 0.95, other: Step::Update };
    pub const C: Mix = Mix { primary: Step::Read, share: 1.0, other: Step::Update };
    pub const D: Mix = Mix { primary: Step::ReadRecent, share: 0.95, other: Step::Insert };
    pub const E: Mix = Mix { primary: Step::Scan, share: 0.95, other: Step::Insert };
    pub const F: Mix = Mix { primary: Step::Read, share: 0.5, other: Step::Modify };
}

impl Work {
    /// Whether it can change the data.
    pub fn writes(self) -> bool {
        !matches!(self, Work::Gets(_) | Work::LocalGets | Work::Scans)
    }

    /// The operations that one step counts as.
    pub fn weight(self) -> u64 {
        if matches!(self, Work::Batches) { BATCH } else { 1 }
    }
}

/// The state of one sequential caller.
pub struct Caller {
    number: usize,
    rng: SmallRng,
    /// The revision of the caller's own key, if known.
    revision: Option<u64>,
}

impl Caller {
    pub fn new(number: usize, data: &Data) -> Caller {
        Caller { number, rng: SmallRng::seed_from_u64(data.next_seed()), revision: None }
    }

    /// Runs one step of `work`.
    pub async fn step(
        &mut self,
        work: Work,
        data: &Data,
        driver: &impl Driver,
    ) -> Result<(), String> {
        let rng = &mut self.rng;
        let call = |operation| driver.call(self.number, operation);
        match work {
            Work::Puts => {
                let key = data.any_key(rng);
                call(Operation::Put(key, data.value(rng))).await?;
            }
            Work::Batches => {
                let pairs = data.any_keys(BATCH, rng).into_iter();
                let pairs = pairs.map(|key| (key, data.value(rng))).collect();
                call(Operation::PutMany(pairs)).await?;
            }
            Work::Swaps => {
                let key = data.key(self.number as u64);
                let revision = match self.revision.take() {
                    Some(revision) => revision,
                    None => call(Operation::Get(key.clone(), Consistency::Linearizable)).await?,
                };
                let swap = Operation::Swap(key, data.value(rng), revision);
                self.revision = Some(call(swap).await?);
            }
            Work::Commits => {
                let writes = data.two_keys(rng).map(|key| (key, data.value(rng), None));
                if call(Operation::Commit(writes.into())).await? == 0 {
                    return Err("an unconditional commit conflicted".into());
                }
            }
            Work::Transfers => {
                let keys = data.two_keys(rng);
                loop {
                    let [first, second] = keys
                        .clone()
                        .map(|key| call(Operation::Get(key, Consistency::Linearizable)));
                    let revisions: [u64; 2] =
                        futures::future::try_join(first, second).await?.into();
                    let writes = keys.iter().zip(revisions);
                    let writes = writes
                        .map(|(key, revision)| (key.clone(), data.value(rng), Some(revision)));
                    if call(Operation::Commit(writes.collect())).await? != 0 {
                        break;
                    }
                }
            }
            Work::Gets(consistency) => {
                ensure_found(call(Operation::Get(data.any_key(rng), consistency)).await?)?;
            }
            Work::LocalGets => {
                let get = Operation::Get(data.local_key(rng), Consistency::Lease);
                ensure_found(call(get).await?)?;
            }
            Work::Scans => {
                let (start, end) = data.any_range(SCAN, rng);
                ensure_found(call(Operation::Scan(start, end)).await?)?;
            }
            Work::Mix(mix) => {
                let step = if rng.random_bool(mix.share) { mix.primary } else { mix.other };
                step.run(data, rng, call).await?;
            }
        }
        Ok(())
    }
}

fn ensure_found(revision: u64) -> Result<u64, String> {
    if revision == 0 { Err(MISSING_KEY.into()) } else { Ok(revision) }
}

impl Step {
    async fn run(
        self,
        data: &Data,
        rng: &mut SmallRng,
        call: impl AsyncFn(Operation) -> Result<u64, String>,
    ) -> Result<u64, String> {
        let get = |key| Operation::Get(key, Consistency::Linearizable);
        match self {
            Step::Read => ensure_found(call(get(data.popular_key(rng))).await?),
            Step::ReadRecent => call(get(data.recent_key(rng))).await,
            Step::Update => {
                let key = data.popular_key(rng);
                call(Operation::Put(key, data.value(rng))).await
            }
            Step::Insert => call(Operation::Put(data.next_key(), data.value(rng))).await,
            Step::Scan => {
                let count = rng.random_range(1..=SCAN);
                let (start, end) = data.popular_range(count, rng);
                ensure_found(call(Operation::Scan(start, end)).await?)
            }
            Step::Modify => {
                let key = data.popular_key(rng);
                ensure_found(call(get(key.clone())).await?)?;
                call(Operation::Put(key, data.value(rng))).await
            }
        }
    }
}
