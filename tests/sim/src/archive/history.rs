//! What the service's processes have done and seen, and the checks of it after each return.

use std::collections::BTreeSet;
use std::time::Duration;

use kvcore::api::Revision;

/// Numbers the starts of all instances.
pub type ProcessId = usize;

/// Each write has its own key, and is repeated until it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteId {
    pub process: ProcessId,
    pub number: usize,
}

impl WriteId {
    pub const PREFIX: &str = "write ";

    pub fn key(self) -> String {
        format!("{}{} {}", WriteId::PREFIX, self.process, self.number)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub id: WriteId,
    /// The start of the first attempt.
    pub invoked: Duration,
    pub acknowledged: Duration,
}

#[derive(Default)]
pub struct Process {
    pub writes: Vec<Write>,
    /// When its last read began.
    pub last_read: Duration,
    /// When its drain reported success.
    pub drained: Option<Duration>,
    pub has_ended: bool,
}

/// A read that did not find a write that was acknowledged before it began.
#[derive(Clone, Copy, Debug)]
pub struct Miss {
    pub reader: ProcessId,
    pub invoked: Duration,
    pub write: WriteId,
}

/// One acquisition of the lock.
#[derive(Clone, Copy, Debug)]
pub struct Grant {
    pub holder: ProcessId,
    pub token: Revision,
    /// The first and the last time that `is_lost` was false.
    pub from: Duration,
    pub until: Duration,
}

/// A node's report that the archive has every write that was acknowledged before `until`.
#[derive(Clone, Copy, Debug)]
pub struct Archived {
    pub reported: Duration,
    pub until: Duration,
}

/// What the returned service must have.
#[derive(Clone, Copy, Debug)]
pub enum Promise {
    Everything,
    /// A successor has claimed the archive at that time, without a final record. The old cluster may have served since.
    UpToLag {
        claimed: Duration,
    },
}

#[derive(Default)]
pub struct History {
    pub processes: Vec<Process>,
    pub misses: Vec<Miss>,
    /// In the order of their acquisition.
    pub grants: Vec<Grant>,
    pub archived: Vec<Archived>,
    /// The writes that earlier checks have allowed to be lost.
    pub lost: BTreeSet<WriteId>,
    /// The grants that those checks have excused, by their index.
    superseded: BTreeSet<usize>,
}

impl History {
    pub fn writes(&self) -> impl Iterator<Item = &Write> {
        self.processes.iter().flat_map(|process| &process.writes)
    }

    /// Checks the history against the keys of a scan that began at `scanned`, after all old processes had ended.
    pub fn check(
        &mut self,
        promise: Promise,
        found: &BTreeSet<String>,
        scanned: Duration,
    ) -> Result<(), String> {
        let (present, missing): (Vec<Write>, Vec<Write>) = self
            .writes()
            .filter(|write| write.acknowledged < scanned && !self.lost.contains(&write.id))
            .partition(|write| found.contains(&write.id.key()));
        if let Promise::UpToLag { claimed } = promise {
            self.check_loss(&present, &missing, claimed)?;
            self.lost.extend(missing.iter().map(|write| write.id));
            self.excuse_old_cluster(claimed);
        } else if let Some(first) = missing.first() {
            return Err(format!(
                "{} acknowledged writes are lost, such as {first:?}",
                missing.len()
            ));
        }
        // They do not apply to the next cluster.
        self.archived.clear();
        self.check_reads()?;
        self.check_grants()
    }

    /// The recovered state must be the old cluster's at one instant, which is within the lag that it has reported.
    fn check_loss(
        &self,
        present: &[Write],
        missing: &[Write],
        claimed: Duration,
    ) -> Result<(), String> {
        // An instance may have been a member of the old cluster before.
        let is_successors =
            |write: &&Write| !self.has_ended(write.id.process) && write.invoked > claimed;
        if let Some(write) = missing.iter().find(is_successors) {
            return Err(format!("the successor has lost its own {write:?}"));
        }
        let Some(first) = missing.iter().min_by_key(|write| write.acknowledged) else {
            return Ok(());
        };
        let covers =
            |report: &&Archived| report.reported < claimed && first.acknowledged < report.until;
        if let Some(report) = self.archived.iter().find(covers) {
            return Err(format!(
                "{first:?} is lost, although it was older than the lag: {report:?}"
            ));
        }
        let follows =
            |write: &&Write| first.acknowledged < write.invoked && write.acknowledged < claimed;
        match present.iter().find(follows) {
            Some(later) => Err(format!("the recovered state has {later:?}, but not {first:?}")),
            None => Ok(()),
        }
    }

    /// Without a final record, an old cluster that wakes up serves until it notices its successor.
    fn excuse_old_cluster(&mut self, claimed: Duration) {
        let History { processes, misses, grants, superseded, .. } = self;
        misses.retain(|miss| !processes[miss.reader].has_ended || miss.invoked < claimed);
        for (index, grant) in grants.iter().enumerate() {
            if processes[grant.holder].has_ended && grant.until > claimed {
                superseded.insert(index);
            }
        }
    }

    fn check_reads(&self) -> Result<(), String> {
        let Some(miss) = self.misses.iter().find(|miss| !self.lost.contains(&miss.write)) else {
            return Ok(());
        };
        let write = self.processes[miss.write.process].writes[miss.write.number];
        Err(format!("a read of process {} at {:?} has missed {write:?}", miss.reader, miss.invoked))
    }

    fn check_grants(&self) -> Result<(), String> {
        let valid = self.grants.iter().enumerate().filter(|(at, _)| !self.superseded.contains(at));
        let grants = Vec::from_iter(valid.map(|(_, grant)| grant));
        for [earlier, later] in grants.array_windows() {
            if later.from <= earlier.until {
                return Err(format!("the lock is held twice: {earlier:?} and {later:?}"));
            }
            if later.token <= earlier.token {
                return Err(format!(
                    "the fencing token does not rise: {earlier:?}, then {later:?}"
                ));
            }
        }
        Ok(())
    }

    fn has_ended(&self, process: ProcessId) -> bool {
        self.processes[process].has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: ProcessId = 0;
    const NEW: ProcessId = 1;
    const LOSS: Promise = Promise::UpToLag { claimed: at(50) };

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// The old process writes at 10, 20 and 30 s, and its successor at 60 s.
    fn history() -> History {
        let process = |process, times: &[u64]| {
            let write = |(number, time): (usize, &u64)| Write {
                id: WriteId { process, number },
                invoked: at(*time),
                acknowledged: at(time + 1),
            };
            let writes = times.iter().enumerate().map(write).collect();
            Process { writes, has_ended: process == OLD, ..Process::default() }
        };
        let processes = vec![process(OLD, &[10, 20, 30]), process(NEW, &[60])];
        History { processes, ..History::default() }
    }

    fn check(history: &mut History, promise: Promise, missing: &[u64]) -> Result<(), String> {
        let kept = history.writes().filter(|write| !missing.contains(&write.invoked.as_secs()));
        let found = kept.map(|write| write.id.key()).collect();
        history.check(promise, &found, at(100))
    }

    #[test]
    fn a_loss_may_take_only_the_last_writes_of_the_old_cluster() {
        check(&mut history(), Promise::Everything, &[]).unwrap();
        assert!(check(&mut history(), Promise::Everything, &[30]).unwrap_err().contains("lost"));
        assert!(check(&mut history(), LOSS, &[20]).unwrap_err().contains("but not"));
        assert!(check(&mut history(), LOSS, &[60]).unwrap_err().contains("its own"));

        let mut reported = history();
        reported.archived.push(Archived { reported: at(35), until: at(25) });
        assert!(check(&mut reported, LOSS, &[20, 30]).unwrap_err().contains("the lag"));
        check(&mut reported, LOSS, &[30]).unwrap();
        check(&mut reported, Promise::Everything, &[30]).unwrap();
    }

    #[test]
    fn only_an_old_cluster_without_a_final_record_may_read_stale_data() {
        let read_by = |reader| {
            let write = WriteId { process: NEW, number: 0 };
            History { misses: vec![Miss { reader, invoked: at(70), write }], ..history() }
        };
        assert!(check(&mut read_by(OLD), Promise::Everything, &[]).unwrap_err().contains("missed"));
        assert!(check(&mut read_by(NEW), LOSS, &[]).unwrap_err().contains("missed"));
        check(&mut read_by(OLD), LOSS, &[]).unwrap();
    }

    #[test]
    fn holders_follow_each_other_with_rising_tokens() {
        let outcome = |until, token| {
            let old = Grant { holder: OLD, token: 5, from: at(10), until: at(until) };
            let new = Grant { holder: NEW, token, from: at(60), until: at(70) };
            check(&mut History { grants: vec![old, new], ..history() }, Promise::Everything, &[])
        };
        outcome(59, 6).unwrap();
        assert!(outcome(61, 6).unwrap_err().contains("twice"));
        assert!(outcome(59, 5).unwrap_err().contains("does not rise"));
    }
}
