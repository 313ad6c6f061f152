//! Pipelines the batches of `load`, with a bounded number in flight.
//!
//! A batch waits for earlier batches that share a key with it, so the last line for a key wins. Records
//! with a TTL are written by one commit per batch, because `put_many` takes no TTLs.

use std::collections::{HashSet, VecDeque};
use std::thread;

use kvcore::api::{
    BatchOptions, Bytes, Change, Changed, Client, CommitOptions, Error, Expiry, Op, Result,
};

use super::checkpoint::Position;
use crate::args::endpoints::{POLL_INTERVAL, RetryWindow};
use crate::codec::Record;

const MAX_IN_FLIGHT: usize = 8;

/// The unacknowledged batches, in input order.
pub struct Batches {
    client: Client,
    in_flight: VecDeque<Batch>,
    acknowledged: Position,
}

struct Batch {
    keys: HashSet<Bytes>,
    requests: Requests,
    /// The end of its last record.
    end: Position,
}

impl Batches {
    /// Starts after the `acknowledged` position.
    pub fn new(client: Client, acknowledged: Position) -> Batches {
        Batches { client, in_flight: VecDeque::new(), acknowledged }
    }

    /// The position up to which every record is acknowledged.
    pub fn acknowledged(&self) -> Position {
        self.acknowledged
    }

    /// Sends a batch, after waiting for a free slot and for earlier batches that share a key with it.
    ///
    /// # Errors
    /// An earlier batch's error, if it is not retryable or persists for a minute.
    pub fn send(&mut self, puts: Vec<Record>, end: Position) -> Result<()> {
        let overlaps = |batch: &Batch| puts.iter().any(|put| batch.keys.contains(&put.key));
        while self.in_flight.len() >= MAX_IN_FLIGHT || self.in_flight.iter().any(overlaps) {
            self.await_first()?;
        }
        let keys = puts.iter().map(|put| put.key.clone()).collect();
        let requests = Requests::send(&self.client, puts);
        self.in_flight.push_back(Batch { keys, requests, end });
        Ok(())
    }

    /// Waits until all are acknowledged.
    ///
    /// # Errors
    /// As [`send`](Batches::send).
    pub fn finish(&mut self) -> Result<()> {
        while !self.in_flight.is_empty() {
            self.await_first()?;
        }
        Ok(())
    }

    /// Waits for the oldest batch, and retries its transient failures.
    fn await_first(&mut self) -> Result<()> {
        let Some(Batch { mut requests, end, .. }) = self.in_flight.pop_front() else {
            return Ok(());
        };
        // The window starts here, since reading the input may have blocked for a long time.
        let mut retries = RetryWindow::start();
        loop {
            let (failed, error) = requests.wait();
            if retries.check(error.map_or(Ok(()), Err))?.is_some() {
                self.acknowledged = end;
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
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
            false => client.batch(
                pairs.collect(),
                BatchOptions { by_partition: true, ..BatchOptions::default() },
            ),
        };
        let writes = expiring.iter().cloned().map(|Record { key, value, ttl }| {
            (Change::Put { key, value }, ttl.map_or(Expiry::Never, Expiry::After))
        });
        let (writes, expiries) = writes.unzip();
        let commit = match expiring.is_empty() {
            true => Op::ready(Ok(Vec::new())),
            false => client.commit(
                Vec::new(),
                writes,
                CommitOptions { expiries, ..CommitOptions::default() },
            ),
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

/// The failed puts and one of their errors, preferring a non-retryable one.
fn outcome(
    puts: Vec<Record>,
    result: Result<Vec<Result<Changed>>>,
) -> (Vec<Record>, Option<Error>) {
    let results = match result {
        Ok(results) => results,
        Err(error) => return (puts, Some(error)),
    };
    let mut failed = Vec::new();
    let mut worst = None::<Error>;
    for (put, result) in puts.into_iter().zip(results) {
        let Err(error) = result else { continue };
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
            let permanent = vec![record("a", None)];
            let expiring = vec![record("b", Some(1))];
            let put = Op::ready(Ok(vec![put]));
            let commit = Op::ready(commit);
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
    fn only_failed_puts_are_retried_and_a_permanent_error_wins() {
        let puts = || ["a", "b", "c", "d"].map(|key| record(key, None)).to_vec();
        let keys =
            |puts: Vec<Record>| -> Vec<Bytes> { puts.into_iter().map(|put| put.key).collect() };

        let (failed, error) = outcome(puts(), Ok(vec![Ok(PUT), Ok(PUT), Ok(PUT), Ok(PUT)]));
        assert!(failed.is_empty() && error.is_none());

        let results = vec![Ok(PUT), failure(Kind::Timeout), Ok(PUT), failure(Kind::Unavailable)];
        let (failed, error) = outcome(puts(), Ok(results));
        assert_eq!(keys(failed), ["b", "d"]);
        assert!(error.unwrap().kind().retryable());

        let results = vec![
            failure(Kind::Timeout),
            failure(Kind::SessionExpired),
            failure(Kind::Timeout),
            Ok(PUT),
        ];
        let (failed, error) = outcome(puts(), Ok(results));
        assert_eq!((keys(failed).len(), error.unwrap().kind()), (3, Kind::SessionExpired));

        let (failed, error) = outcome(puts(), failure(Kind::Overloaded));
        assert_eq!((failed.len(), error.unwrap().kind()), (4, Kind::Overloaded));
    }
}
