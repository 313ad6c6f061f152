//! Client sessions for exactly-once writes.
//!
//! A command carries a deadline in its partition's log time, which the client knows from
//! [`ClusterTime`]. If that is out of date, the partition rejects the command and returns its log
//! time. The client then retries with a corrected deadline, but only if no attempt can have been
//! applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::retry::LONGEST;
use crate::rpc::ClusterTime;
use crate::types::clock::advance_log_time;
use crate::types::{Command, Mutation, Owner, PartitionId, Seam, SessionId, limits};

/// How much longer than the call itself a partition recognizes its retries. It also makes up for
/// clocks that differ between client and leader.
const GRACE: Duration = Duration::from_secs(300);

/// How far a session's numbers go beyond its lowest unanswered one. A partition remembers all answers from
/// there on, and has room for no more than so many of them: while one call waits for long, the others go on
/// under another session.
const WINDOW: u64 = limits::ANSWERS_PER_SESSION as u64 / 2;

/// The session of a client: its number, and which of its commands have no answer yet. Cheap to clone.
#[derive(Clone)]
pub(super) struct Session(Arc<Inner>);

struct Inner {
    seam: Seam,
    commands: Mutex<Commands>,
    /// What log time partitions were at that do not go by the calendar here, and when that was.
    told: Mutex<BTreeMap<PartitionId, (u64, Duration)>>,
}

impl Inner {
    /// What time it is for a partition, as far as that is known.
    fn now_ms(&self, time: &ClusterTime, partition: Option<PartitionId>) -> u64 {
        let told = partition.and_then(|partition| self.told.lock().get(&partition).copied());
        let Some((log_time_ms, at)) = told else { return time.log_time_ms(partition) };
        let passed = self.seam.clock.monotonic().saturating_sub(at);
        match time.was_read_after(at) {
            // Nodes of an older version do not report their log times, so the refusal remains a lower bound.
            true => time.log_time_ms(partition).max(advance_log_time(log_time_ms, passed)),
            false => log_time_ms.saturating_add(millis(passed)),
        }
    }
}

struct Commands {
    session: SessionId,
    last: u64,
    unanswered: BTreeSet<u64>,
}

impl Commands {
    fn new(seam: &Seam) -> Commands {
        let session = SessionId(seam.entropy.next_u64());
        Commands { session, last: 0, unanswered: BTreeSet::new() }
    }

    /// The lowest number that has no answer; the next one if all have.
    fn lowest(&self) -> u64 {
        self.unanswered.first().copied().unwrap_or(self.last + 1)
    }
}

/// A command under way. Dropping it says that its answer is not asked for any more.
pub(super) struct UnderWay {
    session: Session,
    /// What is sent, the same for each attempt that may have been applied.
    pub(super) command: Command,
    patience_ms: u64,
}

impl UnderWay {
    /// Gives the command a deadline by the log time at which its partition refused it. Only if no attempt can have been
    /// applied: a partition recognizes a retry as long as the first deadline says.
    pub(super) fn date(&mut self, partition: Option<PartitionId>, log_time_ms: u64) {
        self.command.not_after_ms = log_time_ms.saturating_add(self.patience_ms);
        let inner = &self.session.0;
        if let Some(partition) = partition {
            inner.told.lock().insert(partition, (log_time_ms, inner.seam.clock.monotonic()));
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Session {
    pub(super) fn new(seam: Seam) -> Session {
        let commands = Mutex::new(Commands::new(&seam));
        Session(Arc::new(Inner { seam, commands, told: Mutex::default() }))
    }

    /// Begins a command to that partition, if it is known which one that is.
    pub(super) fn begin(
        &self,
        time: &ClusterTime,
        partition: Option<PartitionId>,
        mutation: Mutation,
        timeout: Duration,
    ) -> UnderWay {
        let (session, sequence, lowest_unanswered) = {
            let mut commands = self.0.commands.lock();
            if commands.last + 1 >= commands.lowest() + WINDOW {
                *commands = Commands::new(&self.0.seam);
            }
            let lowest = commands.lowest();
            commands.last += 1;
            let sequence = commands.last;
            commands.unanswered.insert(sequence);
            (commands.session, sequence, lowest)
        };
        let patience_ms = millis(timeout.min(LONGEST) + GRACE);
        let command = Command {
            session,
            sequence,
            lowest_unanswered,
            not_after_ms: self.0.now_ms(time, partition).saturating_add(patience_ms),
            owner: Owner::NONE,
            mutation,
        };
        UnderWay { session: self.clone(), command, patience_ms }
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let mut commands = self.session.0.commands.lock();
        // Nobody is told any more how far a session came that has had its day.
        if commands.session == self.command.session {
            commands.unanswered.remove(&self.command.sequence);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use bytes::Bytes;

    use super::*;
    use crate::rpc::message::Routes;
    use crate::types::clock::manual::Manual;
    use crate::types::{Clock, Entropy};

    #[derive(Debug, Default)]
    struct Fixed(AtomicU64);

    impl Clock for Fixed {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            1_000
        }
    }

    impl Entropy for Fixed {
        fn next_u64(&self) -> u64 {
            self.0.fetch_add(1, Ordering::Relaxed) + 7
        }
    }

    fn session() -> Session {
        let fixed = Arc::new(Fixed::default());
        Session::new(Seam { clock: fixed.clone(), entropy: fixed })
    }

    fn unknown() -> ClusterTime {
        ClusterTime::new(Arc::new(Fixed::default()))
    }

    fn begin(session: &Session) -> UnderWay {
        let mutation = Mutation::Delete { key: Bytes::from_static(b"k"), if_revision: None };
        session.begin(&unknown(), Some(PartitionId(1)), mutation, Duration::from_secs(5))
    }

    #[test]
    fn commands_are_numbered_and_the_lowest_open_one_is_told() {
        let session = session();
        let begin = || begin(&session);
        let (first, second) = (begin(), begin());
        assert_eq!((first.command.sequence, first.command.lowest_unanswered), (1, 1));
        assert_eq!((second.command.sequence, second.command.lowest_unanswered), (2, 1));
        drop(first);
        assert_eq!(begin().command.lowest_unanswered, 2);
        assert_eq!(second.command.not_after_ms, 1_000 + 5_000 + 300_000);
        let mutation = Mutation::Delete { key: Bytes::from_static(b"k"), if_revision: None };
        let endless = session.begin(&unknown(), None, mutation, Duration::MAX);
        assert_eq!(endless.command.not_after_ms, 1_000 + 24 * 3_600_000 + 300_000);
    }

    #[test]
    fn a_partition_with_another_calendar_is_gone_by_from_then_on() {
        let session = session();
        let mut first = begin(&session);
        first.date(Some(PartitionId(1)), 9_000_000);
        assert_eq!(first.command.not_after_ms, 9_000_000 + 5_000 + 300_000);
        assert_eq!(begin(&session).command.not_after_ms, first.command.not_after_ms);
        let mutation = Mutation::Delete { key: Bytes::from_static(b"k"), if_revision: None };
        let other =
            session.begin(&unknown(), Some(PartitionId(2)), mutation, Duration::from_secs(5));
        assert_eq!(other.command.not_after_ms, 1_000 + 5_000 + 300_000);
    }

    #[test]
    fn a_later_reading_replaces_a_refusal_unless_it_is_lower() {
        let clock = Manual::at(1_000);
        let session =
            Session::new(Seam { clock: clock.clone(), entropy: Arc::new(Fixed::default()) });
        let (time, partition) = (ClusterTime::new(clock.clone()), Some(PartitionId(1)));
        begin(&session).date(partition, 9_000_000);
        clock.pass(1_000);
        for (time_ms, expected) in [(2_000, 9_000_900), (20_000_000, 20_000_000)] {
            time.learn_from_routes(&Routes { time_ms, ..Routes::default() }, Duration::ZERO);
            assert_eq!(session.0.now_ms(&time, partition), expected);
        }
    }

    fn answered(session: &Session) -> Command {
        begin(session).command.clone()
    }

    #[test]
    fn a_session_makes_way_for_another_before_its_answers_are_too_many() {
        let session = session();
        let waiting = begin(&session);
        let id = waiting.command.session;
        // All others are answered at once, and remembered as long as the first one is not.
        let last = std::iter::repeat_with(|| answered(&session))
            .take_while(|command| command.session == id)
            .last()
            .unwrap();
        assert_eq!((last.sequence, last.lowest_unanswered), (WINDOW, 1));
        let other = answered(&session);
        assert_ne!(other.session, id);
        let lower = begin(&session);
        // The end of the first one is no business of the session that goes on.
        drop(waiting);
        let next = answered(&session);
        assert_eq!(next.session, other.session);
        assert_eq!(next.lowest_unanswered, lower.command.sequence);
        drop(lower);
        // Nothing waits: it goes on for ever.
        assert!((0..3 * WINDOW).all(|_| answered(&session).session == other.session));
    }
}
