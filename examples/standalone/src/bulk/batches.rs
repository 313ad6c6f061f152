//! Pipelines the batches of `load`, with a bounded number in flight.
//!
//! A batch waits for earlier batches that share a key with it, so the last line for a key wins.

use std::collections::{HashSet, VecDeque};
use std::thread;

use kvcore::api::{Bytes, CallOptions, Client, Error, Op, Result, Revision};

use super::source::Place;
use crate::args::endpoints::{Hearing, PERIOD};

/// Batches under way at once.
const AT_ONCE: usize = 8;

/// A key and a value.
pub type Put = (Bytes, Bytes);

/// What is sent and not yet acknowledged, in the order of the lines it came from.
pub struct Batches {
    client: Client,
    under_way: VecDeque<Batch>,
    acknowledged: Place,
}

struct Batch {
    puts: Vec<Put>,
    keys: HashSet<Bytes>,
    answer: Op<Vec<Result<Revision>>>,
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
    pub fn send(&mut self, puts: Vec<Put>, end: Place) -> Result<()> {
        let twice = |batch: &Batch| puts.iter().any(|(key, _)| batch.keys.contains(key));
        while self.under_way.len() >= AT_ONCE || self.under_way.iter().any(twice) {
            self.await_first()?;
        }
        let keys = puts.iter().map(|(key, _)| key.clone()).collect();
        let answer = self.put(&puts);
        self.under_way.push_back(Batch { puts, keys, answer, end });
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
        let Some(Batch { mut puts, mut answer, end, .. }) = self.under_way.pop_front() else {
            return Ok(());
        };
        // From now on: the next line may have been long in coming.
        let mut hearing = Hearing::begin();
        loop {
            let (failed, error) = outcome(puts, answer.wait());
            if hearing.of(error.map_or(Ok(()), Err))?.is_some() {
                self.acknowledged = end;
                return Ok(());
            }
            thread::sleep(PERIOD);
            answer = self.put(&failed);
            puts = failed;
        }
    }

    fn put(&self, puts: &[Put]) -> Op<Vec<Result<Revision>>> {
        self.client.put_many(puts.to_vec(), CallOptions::default())
    }
}

/// The puts that failed, and why: the worst reason, one that will not pass if there is any.
fn outcome(puts: Vec<Put>, answer: Result<Vec<Result<Revision>>>) -> (Vec<Put>, Option<Error>) {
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
    use kvcore::api::Kind;

    use super::*;

    fn failure<T>(kind: Kind) -> Result<T> {
        Err(Error::new(kind, "no"))
    }

    #[test]
    fn only_what_failed_is_sent_again_and_the_worst_failure_counts() {
        let puts =
            || -> Vec<Put> { ["a", "b", "c", "d"].map(|key| (key.into(), "1".into())).to_vec() };
        let keys = |puts: Vec<Put>| -> Vec<Bytes> { puts.into_iter().map(|put| put.0).collect() };

        let (failed, error) = outcome(puts(), Ok(vec![Ok(1), Ok(1), Ok(2), Ok(1)]));
        assert!(failed.is_empty() && error.is_none());

        let answers = vec![Ok(1), failure(Kind::Timeout), Ok(2), failure(Kind::Unavailable)];
        let (failed, error) = outcome(puts(), Ok(answers));
        assert_eq!(keys(failed), ["b", "d"]);
        assert!(error.unwrap().kind().retryable());

        let answers = vec![
            failure(Kind::Timeout),
            failure(Kind::SessionExpired),
            failure(Kind::Timeout),
            Ok(1),
        ];
        let (failed, error) = outcome(puts(), Ok(answers));
        assert_eq!((keys(failed).len(), error.unwrap().kind()), (3, Kind::SessionExpired));

        let (failed, error) = outcome(puts(), failure(Kind::Overloaded));
        assert_eq!((failed.len(), error.unwrap().kind()), (4, Kind::Overloaded));
    }
}
