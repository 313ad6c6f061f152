//! The history of one job, and its checks.

use std::ops::Range;
use std::time::Duration;

use crate::transactions::Outcome;

/// A job is dead after this many claims.
pub const MAX_ATTEMPTS: u32 = 3;

#[derive(Clone, Debug)]
pub struct Record {
    pub enqueued: Outcome,
    /// Whether it was enqueued in a transaction that also writes a marker key.
    pub has_marker: bool,
    /// The earliest end of its delay.
    pub ready: Duration,
    /// In the order in which consumers received them.
    pub claims: Vec<Claim>,
}

#[derive(Clone, Debug)]
pub struct Claim {
    pub attempts: u32,
    /// From its receipt to the last time that `is_lost` was false.
    pub held: Range<Duration>,
    /// `Aborted` also if the consumer did not try.
    pub acknowledged: Outcome,
}

/// The stored state of a job once the queue is empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stored {
    /// The counter that each acknowledging transaction increments.
    pub effects: usize,
    /// Its entries in the dead-letter list.
    pub dead: usize,
    pub marker: bool,
}

impl Record {
    pub fn check(&self, stored: Stored) -> Result<(), String> {
        self.anomaly(stored).map_or(Ok(()), |reason| Err(format!("{reason}: {stored:?}, {self:?}")))
    }

    fn anomaly(&self, Stored { effects, dead, marker }: Stored) -> Option<&'static str> {
        for (at, claim) in self.claims.iter().enumerate() {
            let earlier = &self.claims[..at];
            if !claim.held.is_empty()
                && earlier.iter().any(|other| other.held.end > claim.held.start)
            {
                return Some("two claims overlap");
            }
            if claim.attempts > MAX_ATTEMPTS
                || earlier.iter().any(|other| other.attempts == claim.attempts)
            {
                return Some("attempts are miscounted");
            }
            if claim.held.start < self.ready {
                return Some("it was claimed during its delay");
            }
        }
        let acks =
            |outcome| self.claims.iter().filter(|claim| claim.acknowledged == outcome).count();
        let certain = acks(Outcome::Committed);
        let ends = effects + dead;
        let existed = self.enqueued == Outcome::Committed || marker || !self.claims.is_empty();
        let anomalies = [
            (ends > 1, "it ended twice"),
            (ends == 0 && existed, "it was lost"),
            (ends == 1 && self.enqueued == Outcome::Aborted, "it exists although it was refused"),
            (ends == 1 && marker != self.has_marker, "its transaction applied in part"),
            (
                !(certain..=certain + acks(Outcome::Unknown)).contains(&effects),
                "its effects do not match its acknowledgements",
            ),
        ];
        anomalies.into_iter().find_map(|(found, reason)| found.then_some(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::assert_rejected;

    #[test]
    fn rejects_each_anomaly() {
        let check = |change: fn(&mut Record, &mut Stored)| {
            let claims =
                [(1, Outcome::Aborted), (2, Outcome::Committed)].map(|(attempts, acknowledged)| {
                    let start = Duration::from_secs(2) * attempts;
                    Claim { attempts, held: start..start + Duration::from_secs(1), acknowledged }
                });
            let enqueued = Outcome::Committed;
            let ready = Duration::ZERO;
            let mut job = Record { enqueued, has_marker: false, ready, claims: claims.into() };
            let mut stored = Stored { effects: 1, ..Stored::default() };
            change(&mut job, &mut stored);
            job.check(stored)
        };
        assert_eq!(check(|_, _| {}), Ok(()));
        assert_rejected(check(|job, _| job.claims[0].held.end = Duration::MAX), "overlap");
        assert_rejected(check(|job, _| job.claims[1].attempts = 1), "miscounted");
        assert_rejected(check(|job, _| job.ready = Duration::MAX), "delay");
        assert_rejected(check(|_, stored| stored.dead = 1), "twice");
        assert_rejected(check(|_, stored| stored.effects = 0), "lost");
        assert_rejected(check(|job, _| job.enqueued = Outcome::Aborted), "refused");
        assert_rejected(check(|job, _| job.has_marker = true), "in part");
        assert_rejected(check(|job, _| job.claims.truncate(1)), "do not match");
    }
}
