//! Client sessions for exactly-once writes.
//!
//! A command carries a deadline in its partition's log time, which the client knows from
//! [`ClusterTime`]. If that is out of date, the partition rejects the command and returns its log
//! time. The client then retries with a corrected deadline, but only if no attempt can have been
//! applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::ClusterTime;
use kvcore_types::clock::advance_log_time;
use kvcore_types::{Command, Environment, Mutation, Owner, PartitionId, SessionId, limits};
use parking_lot::Mutex;

use super::retry::MAX_TIMEOUT;

/// How long after a call's timeout a partition still deduplicates its retries. It also absorbs clock skew between
/// client and leader.
const GRACE: Duration = Duration::from_secs(300);

/// The maximum distance of a sequence number from the lowest unanswered one. A partition caches all results in that
/// range, up to a limit. If one call stalls, later calls therefore move to a new session.
const WINDOW: u64 = limits::ANSWERS_PER_SESSION as u64 / 2;

/// A client's session id and unanswered commands. Cheap to clone.
#[derive(Clone)]
pub(super) struct Session(Arc<Inner>);

struct Inner {
    env: Environment,
    commands: Mutex<Commands>,
    /// For each partition that has rejected a deadline: its log time, and the local monotonic time of the rejection.
    reported: Mutex<BTreeMap<PartitionId, (u64, Duration)>>,
}

impl Inner {
    /// Estimates a partition's log time.
    fn now_ms(&self, time: &ClusterTime, partition: Option<PartitionId>) -> u64 {
        let reported =
            partition.and_then(|partition| self.reported.lock().get(&partition).copied());
        let Some((log_time_ms, at)) = reported else { return time.log_time_ms(partition) };
        let elapsed = self.env.clock.monotonic().saturating_sub(at);
        match time.was_read_after(at) {
            // Routes list only the log times that are well ahead, so the refusal remains a lower bound.
            true => time.log_time_ms(partition).max(advance_log_time(log_time_ms, elapsed)),
            false => log_time_ms.saturating_add(millis(elapsed)),
        }
    }
}

struct Commands {
    session: SessionId,
    last: u64,
    unanswered: BTreeSet<u64>,
}

impl Commands {
    fn new(env: &Environment) -> Commands {
        let session = SessionId(env.entropy.next_u64());
        Commands { session, last: 0, unanswered: BTreeSet::new() }
    }

    /// The lowest unanswered sequence number, or the next one if there is none.
    fn lowest(&self) -> u64 {
        self.unanswered.first().copied().unwrap_or(self.last + 1)
    }
}

/// A command in flight. Dropping it marks its result as no longer needed.
pub(super) struct PendingCommand {
    session: Session,
    /// Its session, sequence number and deadline are the same in all attempts that may have been applied.
    pub(super) command: Command,
    validity_ms: u64,
}

impl PendingCommand {
    /// Recomputes the deadline from the log time in a rejection. Valid only if no attempt can have been applied,
    /// because a partition deduplicates retries only until the original deadline.
    pub(super) fn reset_deadline(&mut self, partition: Option<PartitionId>, log_time_ms: u64) {
        self.command.not_after_ms = log_time_ms.saturating_add(self.validity_ms);
        let inner = &self.session.0;
        if let Some(partition) = partition {
            inner.reported.lock().insert(partition, (log_time_ms, inner.env.clock.monotonic()));
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Session {
    pub(super) fn new(env: Environment) -> Session {
        let commands = Mutex::new(Commands::new(&env));
        Session(Arc::new(Inner { env, commands, reported: Mutex::default() }))
    }

    /// The id that the next command has, unless too many are unanswered.
    pub(super) fn id(&self) -> SessionId {
        self.0.commands.lock().session
    }

    /// Assigns a sequence number and a deadline to a mutation.
    pub(super) fn begin(
        &self,
        time: &ClusterTime,
        partition: Option<PartitionId>,
        mutation: Mutation,
        timeout: Duration,
    ) -> PendingCommand {
        let (session, sequence, lowest_unanswered) = {
            let mut commands = self.0.commands.lock();
            if commands.last + 1 >= commands.lowest() + WINDOW {
                *commands = Commands::new(&self.0.env);
            }
            let lowest = commands.lowest();
            commands.last += 1;
            let sequence = commands.last;
            commands.unanswered.insert(sequence);
            (commands.session, sequence, lowest)
        };
        let validity_ms = millis(timeout.min(MAX_TIMEOUT) + GRACE);
        let command = Command {
            session,
            sequence,
            lowest_unanswered,
            not_after_ms: self.0.now_ms(time, partition).saturating_add(validity_ms),
            owner: Owner::NONE,
            mutation,
        };
        PendingCommand { session: self.clone(), command, validity_ms }
    }
}

impl Drop for PendingCommand {
    fn drop(&mut self) {
        let mut commands = self.session.0.commands.lock();
        // A replaced session no longer reports its progress.
        if commands.session == self.command.session {
            commands.unanswered.remove(&self.command.sequence);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use bytes::Bytes;
    use kvcore_rpc::message::Routes;
    use kvcore_types::Entropy;
    use kvcore_types::clock::manual::Manual;

    use super::*;

    const DELETE: Mutation = Mutation::Delete { key: Bytes::from_static(b"k"), if_revision: None };

    #[derive(Debug, Default)]
    struct Sequential(AtomicU64);

    impl Entropy for Sequential {
        fn next_u64(&self) -> u64 {
            self.0.fetch_add(1, Ordering::Relaxed) + 7
        }
    }

    fn session() -> Session {
        session_with(Manual::at(1_000))
    }

    fn session_with(clock: Arc<Manual>) -> Session {
        Session::new(Environment { clock, entropy: Arc::new(Sequential::default()) })
    }

    fn local_time() -> ClusterTime {
        ClusterTime::new(Manual::at(1_000))
    }

    fn begin(session: &Session) -> PendingCommand {
        session.begin(&local_time(), Some(PartitionId(1)), DELETE, Duration::from_secs(5))
    }

    #[test]
    fn commands_carry_their_sequence_and_the_lowest_unanswered() {
        let session = session();
        let begin = || begin(&session);
        let first = begin();
        let second = begin();
        assert_eq!((first.command.sequence, first.command.lowest_unanswered), (1, 1));
        assert_eq!((second.command.sequence, second.command.lowest_unanswered), (2, 1));
        drop(first);
        assert_eq!(begin().command.lowest_unanswered, 2);
        assert_eq!(second.command.not_after_ms, 1_000 + 5_000 + 300_000);
        let endless = session.begin(&local_time(), None, DELETE, Duration::MAX);
        assert_eq!(endless.command.not_after_ms, 1_000 + 24 * 3_600_000 + 300_000);
    }

    #[test]
    fn a_reported_log_time_applies_to_later_commands_of_its_partition() {
        let session = session();
        let mut first = begin(&session);
        first.reset_deadline(Some(PartitionId(1)), 9_000_000);
        assert_eq!(first.command.not_after_ms, 9_000_000 + 5_000 + 300_000);
        assert_eq!(begin(&session).command.not_after_ms, first.command.not_after_ms);
        let other =
            session.begin(&local_time(), Some(PartitionId(2)), DELETE, Duration::from_secs(5));
        assert_eq!(other.command.not_after_ms, 1_000 + 5_000 + 300_000);
    }

    #[test]
    fn a_later_reading_replaces_a_refusal_unless_it_is_lower() {
        let clock = Manual::at(1_000);
        let session = session_with(clock.clone());
        let time = ClusterTime::new(clock.clone());
        let partition = Some(PartitionId(1));
        begin(&session).reset_deadline(partition, 9_000_000);
        clock.advance(1_000);
        for (time_ms, expected) in [(2_000, 9_000_900), (20_000_000, 20_000_000)] {
            time.learn_from_routes(&Routes { time_ms, ..Routes::default() }, Duration::ZERO);
            assert_eq!(session.0.now_ms(&time, partition), expected);
        }
    }

    fn answered(session: &Session) -> Command {
        begin(session).command.clone()
    }

    #[test]
    fn a_session_is_replaced_before_its_result_cache_overflows() {
        let session = session();
        let waiting = begin(&session);
        let id = waiting.command.session;
        // The others complete at once, but their results stay cached while the first is pending.
        let last = std::iter::repeat_with(|| answered(&session))
            .take_while(|command| command.session == id)
            .last()
            .unwrap();
        assert_eq!((last.sequence, last.lowest_unanswered), (WINDOW, 1));
        let other = answered(&session);
        assert_ne!(other.session, id);
        let lower = begin(&session);
        // Completing the first command does not affect the new session.
        drop(waiting);
        let next = answered(&session);
        assert_eq!(next.session, other.session);
        assert_eq!(next.lowest_unanswered, lower.command.sequence);
        drop(lower);
        // Without pending commands, the session is never replaced.
        assert!((0..3 * WINDOW).all(|_| answered(&session).session == other.session));
    }
}
