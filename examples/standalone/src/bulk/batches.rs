//! Pipelines the batches of `load`, with a bounded number in flight.
//!
//! A batch waits for earlier batches that share a key with it, so the last line for a key wins. Records
//! with a TTL are written by one commit per batch, because `put_many` takes no TTLs.

use std::collections::{HashSet, VecDeque};
use std::thread;

use kvcore::api::{Bytes, CallOptions, Change, Changed, Client, Error, Expiry, Op, Result};

use super::checkpoint::Place;
use crate::args::endpoints::{Hearing, PERIOD};
use crate::codec::Record;

/// Batches under way at once.
const AT_ONCE: usize = 8;

/// What is sent and not yet acknowledged, in the order of the lines it came from.
pub struct Batches {
    client: Client,
    under_way: VecDeque<Batch>,
    acknowledged: Place,
}

struct Batch {
    keys: HashSet<Bytes>,
    requests: Requests,
    /// Where the last of its lines ends.
    end: Place,
}

impl Batches {
    /// None yet; all lines up to a place are done.
    pub fn new(client: Client, acknowledged: Place) -> Batches {
        Batches { client, under_way: VecDeque::new(), acknowledged }
    }

    /// Up to where every line is acknowledged.
    pub fn acknowledged(&self) -> Place {
        self.acknowledged
    }

    /// Sends a batch as soon as there is room for it, and when none of its keys is in one before it: that one
    /// could otherwise come later.
    ///
    /// # Errors
    /// What became of an earlier one, if that will not pass or did not within a minute.
    pub fn send(&mut self, puts: Vec<Record>, end: Place) -> Result<()> {
        let twice = |batch: &Batch| puts.iter().any(|put| batch.keys.contains(&put.key));
        while self.under_way.len() >= AT_ONCE || self.under_way.iter().any(twice) {
            self.await_first()?;
        }
        let keys = puts.iter().map(|put| put.key.clone()).collect();
        let requests = Requests::send(&self.client, puts);
        self.under_way.push_back(Batch { keys, requests, end });
        Ok(())
    }

    /// Waits until all are acknowledged.
    ///
    /// # Errors
    /// As [`send`](Batches::send).
    pub fn finish(&mut self) -> Result<()> {
        while !self.under_way.is_empty() {
            self.await_first()?;
        }
        Ok(())
    }

    /// Waits for the batch that was sent first, and sends again what failed and may succeed.
    fn await_first(&mut self) -> Result<()> {
        let Some(Batch { mut requests, end, .. }) = self.under_way.pop_front() else {
            return Ok(());
        };
        // From now on: the next line may have been long in coming.
        let mut hearing = Hearing::begin();
        loop {
            let (failed, error) = requests.wait();
            if hearing.of(error.map_or(Ok(()), Err))?.is_some() {
                self.acknowledged = end;
                return Ok(());
            }
            thread::sleep(PERIOD);
            requests = Requests::send(&self.client, failed);
        }
    }
}

/// The requests in flight for one batch.
struct Requests {
    permanent: Vec<Record>,
    put: Op<Vec<Result<Changed>>>,
    expiring: Vec<Record>,
    commit: Op<Vec<Changed>>,
}

impl Requests {
    fn send(client: &Client, records: Vec<Record>) -> Requests {
        let (permanent, expiring) = split(records);
        let pairs = permanent
            .iter()
            .map(|record| Change::Put { key: record.key.clone(), value: record.value.clone() });
        let put = match permanent.is_empty() {
            true => Op::ready(Ok(Vec::new())),
            false => client.batch_by_partition(pairs.collect(), CallOptions::default()),
        };
        let writes = expiring.iter().cloned().map(|Record { key, value, ttl }| {
            (Change::Put { key, value }, ttl.map_or(Expiry::Never, Expiry::After))
        });
        let commit = match expiring.is_empty() {
            true => Op::ready(Ok(Vec::new())),
            false => client.commit_with(Vec::new(), writes.collect(), None, CallOptions::default()),
        };
        Requests { permanent, put, expiring, commit }
    }

    /// As [`outcome`], for both requests.
    fn wait(self) -> (Vec<Record>, Option<Error>) {
        let (mut failed, mut worst) = outcome(self.permanent, self.put.wait());
        if let Err(error) = self.commit.wait() {
            failed.extend(self.expiring);
            worst = worst.filter(|worst| !worst.kind().retryable()).or(Some(error));
        }
        (failed, worst)
    }
}

/// The records without and with a TTL. The two requests are not ordered, so a key appears in only one of them.
fn split(mut records: Vec<Record>) -> (Vec<Record>, Vec<Record>) {
    if records.iter().any(|record| record.ttl.is_some()) {
        let mut seen = HashSet::new();
        records.reverse();
        records.retain(|record| seen.insert(record.key.clone()));
        records.reverse();
    }
    records.into_iter().partition(|record| record.ttl.is_none())
}

/// The puts that failed, and why: the worst reason, one that will not pass if there is any.
fn outcome(
    puts: Vec<Record>,
    answer: Result<Vec<Result<Changed>>>,
) -> (Vec<Record>, Option<Error>) {
    let answers = match answer {
        Ok(answers) => answers,
        Err(error) => return (puts, Some(error)),
    };
    let (mut failed, mut worst) = (Vec::new(), None::<Error>);
    for (put, answer) in puts.into_iter().zip(answers) {
        let Err(error) = answer else { continue };
        failed.push(put);
        if worst.as_ref().is_none_or(|worst| worst.kind().retryable()) {
            worst = Some(error);
        }
    }
    (failed, worst)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvcore::api::Kind;

    use super::*;

    const PUT: Changed = Changed::Put { revision: 1 };

    fn failure<T>(kind: Kind) -> Result<T> {
        Err(Error::new(kind, "no"))
    }

    fn record(key: &'static str, ttl: Option<u64>) -> Record {
        Record { key: key.into(), value: "1".into(), ttl: ttl.map(Duration::from_secs) }
    }

    #[test]
    fn the_last_record_of_a_key_decides_its_ttl() {
        let records = [("a", Some(1)), ("b", None), ("a", None), ("b", Some(2)), ("c", Some(3))];
        let (permanent, expiring) = split(Vec::from(records.map(|(key, ttl)| record(key, ttl))));
        assert_eq!(permanent, [record("a", None)]);
        assert_eq!(expiring, [record("b", Some(2)), record("c", Some(3))]);
    }

    #[test]
    fn a_failed_commit_is_sent_again_unless_an_error_is_final() {
        let wait = |put, commit| {
            let (permanent, expiring) = (vec![record("a", None)], vec![record("b", Some(1))]);
            let (put, commit) = (Op::ready(Ok(vec![put])), Op::ready(commit));
            let (failed, error) = Requests { permanent, put, expiring, commit }.wait();
            (failed.len(), error.map(|error| error.kind()))
        };
        assert_eq!(wait(Ok(PUT), Ok(Vec::new())), (0, None));
        assert_eq!(wait(Ok(PUT), failure(Kind::Timeout)), (1, Some(Kind::Timeout)));
        assert_eq!(
            wait(failure(Kind::Timeout), failure(Kind::Unsupported)),
            (2, Some(Kind::Unsupported))
        );
        assert_eq!(
            wait(failure(Kind::TooLarge), failure(Kind::Timeout)),
            (2, Some(Kind::TooLarge))
        );
    }

    #[test]
    fn only_what_failed_is_sent_again_and_the_worst_failure_counts() {
        let puts = || ["a", "b", "c", "d"].map(|key| record(key, None)).to_vec();
        let keys =
            |puts: Vec<Record>| -> Vec<Bytes> { puts.into_iter().map(|put| put.key).collect() };

        let (failed, error) = outcome(puts(), Ok(vec![Ok(PUT), Ok(PUT), Ok(PUT), Ok(PUT)]));
        assert!(failed.is_empty() && error.is_none());

        let answers = vec![Ok(PUT), failure(Kind::Timeout), Ok(PUT), failure(Kind::Unavailable)];
        let (failed, error) = outcome(puts(), Ok(answers));
        assert_eq!(keys(failed), ["b", "d"]);
        assert!(error.unwrap().kind().retryable());

        let answers = vec![
            failure(Kind::Timeout),
            failure(Kind::SessionExpired),
            failure(Kind::Timeout),
            Ok(PUT),
        ];
        let (failed, error) = outcome(puts(), Ok(answers));
        assert_eq!((keys(failed).len(), error.unwrap().kind()), (3, Kind::SessionExpired));

        let (failed, error) = outcome(puts(), failure(Kind::Overloaded));
        assert_eq!((failed.len(), error.unwrap().kind()), (4, Kind::Overloaded));
    }
}
