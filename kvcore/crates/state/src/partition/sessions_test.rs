use kvcore_storage::engine::{Engine, MemoryEngine};
use kvcore_types::PartitionId;

use super::*;
use crate::partition::fixtures;

const GROUP: GroupId = GroupId::Partition(PartitionId(3));

fn command(sequence: u64, lowest: u64, not_after_ms: u64) -> Command {
    let command = fixtures::command(sequence, fixtures::delete("k"));
    Command { lowest_unanswered: lowest, not_after_ms, ..command }
}

/// Replaces the contents of `sessions` with the records that `batch` stores.
fn reloaded(mut sessions: Sessions, batch: &Batch) -> Sessions {
    let engine = MemoryEngine::new(1 << 20);
    engine.write(batch).unwrap();
    sessions.load(engine.view().unwrap().as_ref()).unwrap();
    sessions
}

fn response(revision: u64) -> Outcome {
    Outcome::Put { revision }
}

fn with_commands(commands: &[(u64, u64, u64)]) -> (Sessions, Batch) {
    apply_commands(Sessions::new(GROUP, 2), commands)
}

fn apply_commands(mut sessions: Sessions, commands: &[(u64, u64, u64)]) -> (Sessions, Batch) {
    let mut batch = Batch::default();
    for (sequence, lowest, not_after_ms) in commands {
        let command = command(*sequence, *lowest, *not_after_ms);
        sessions.discard_acknowledged(&command, &mut batch).unwrap();
        assert_eq!(sessions.classify(&command, 0), Verdict::Fresh);
        sessions.cache_response(&command, response(*sequence), &mut batch).unwrap();
    }
    (sessions, batch)
}

#[test]
fn retry_gets_the_cached_response() {
    let (sessions, _) = with_commands(&[(1, 1, 100)]);
    assert_eq!(sessions.classify(&command(1, 1, 100), 50), Verdict::Duplicate(response(1)));
}

#[test]
fn commands_may_arrive_out_of_order() {
    let (sessions, _) = with_commands(&[(2, 1, 100), (1, 1, 100)]);
    assert_eq!(sessions.classify(&command(2, 1, 100), 50), Verdict::Duplicate(response(2)));
    assert_eq!(sessions.classify(&command(1, 1, 100), 50), Verdict::Duplicate(response(1)));
}

#[test]
fn retry_of_an_acknowledged_command_is_rejected() {
    let (sessions, _) = with_commands(&[(1, 1, 100), (2, 2, 100)]);
    assert_eq!(sessions.classify(&command(1, 1, 100), 50), Verdict::Refused(Kind::SessionExpired));
}

#[test]
fn retry_after_the_deadline_is_rejected() {
    let (mut sessions, mut batch) = with_commands(&[(1, 1, 100)]);
    sessions.expire(101, &mut batch);
    assert_eq!(sessions.classify(&command(1, 1, 100), 101), Verdict::Refused(Kind::SessionExpired));
}

#[test]
fn a_full_table_refuses_new_sessions_only() {
    let (mut sessions, mut batch) = with_commands(&[(1, 1, 100)]);
    let other = Command { session: SessionId(2), ..command(1, 1, 100) };
    sessions.cache_response(&other, response(9), &mut batch).unwrap();
    let third = Command { session: SessionId(3), ..command(1, 1, 100) };
    assert_eq!(sessions.classify(&third, 0), Verdict::Refused(Kind::Overloaded));
    assert_eq!(sessions.classify(&command(2, 1, 100), 0), Verdict::Fresh);
    sessions.expire(101, &mut batch);
    assert_eq!(sessions.classify(&Command { not_after_ms: 200, ..third }, 101), Verdict::Fresh);
}

/// A table with limits on sessions, responses per session, and total responses.
fn with_limits(sessions: usize, responses: usize, all: usize) -> Sessions {
    let capacity = Capacity { sessions, responses, bytes: all * RESPONSE_BYTES };
    Sessions { capacity, ..Sessions::new(GROUP, 0) }
}

const FULL: Verdict = Verdict::Refused(Kind::Overloaded);

#[test]
fn session_that_never_acknowledges_reaches_its_limit() {
    let (mut sessions, _) =
        apply_commands(with_limits(2, 3, 100), &[(1, 1, 100), (2, 1, 100), (3, 1, 100)]);
    assert_eq!(sessions.classify(&command(4, 1, 100), 50), FULL);
    // Retries and other sessions are unaffected.
    assert_eq!(sessions.classify(&command(2, 1, 100), 50), Verdict::Duplicate(response(2)));
    let other = Command { session: SessionId(2), ..command(1, 1, 100) };
    assert_eq!(sessions.classify(&other, 50), Verdict::Fresh);
    // The next command acknowledges two responses.
    let next = command(4, 3, 100);
    sessions.discard_acknowledged(&next, &mut Batch::default()).unwrap();
    assert_eq!(sessions.classify(&next, 50), Verdict::Fresh);
    assert_eq!(
        sessions.classify(&command(2, 1, 100), 50),
        Verdict::Refused(Kind::SessionExpired),
        "an acknowledged command is not applied again"
    );
}

#[test]
fn response_bytes_are_bounded_across_sessions() {
    let (mut sessions, mut batch) =
        apply_commands(with_limits(9, 9, 4), &[(1, 1, 100), (2, 1, 200), (3, 1, 200)]);
    let other =
        |sequence, lowest| Command { session: SessionId(2), ..command(sequence, lowest, 200) };
    // The last response may exceed the limit.
    let outcomes = vec![response(7); 10_000];
    sessions.cache_response(&other(1, 1), Outcome::Batch { outcomes }, &mut batch).unwrap();
    assert_eq!(sessions.bytes.total(), 4 * RESPONSE_BYTES + 10_000 * RESPONSE_ITEM_BYTES);
    let restarted = reloaded(with_limits(9, 9, 4), &batch);
    for mut sessions in [sessions, restarted] {
        let mut batch = Batch::default();
        let new_session = Command { session: SessionId(3), ..command(1, 1, 200) };
        for refused in [&new_session, &other(2, 1), &command(4, 1, 200)] {
            assert_eq!(sessions.classify(refused, 50), FULL);
        }
        // The acknowledgement takes effect although the command is still rejected.
        sessions.discard_acknowledged(&command(4, 2, 200), &mut batch).unwrap();
        assert_eq!(sessions.classify(&command(4, 2, 200), 50), FULL);
        sessions.discard_acknowledged(&other(2, 2), &mut batch).unwrap();
        for fresh in [&new_session, &other(2, 2), &command(4, 2, 200)] {
            assert_eq!(sessions.classify(fresh, 50), Verdict::Fresh);
        }
        assert_eq!(sessions.bytes.total(), 2 * RESPONSE_BYTES);
        // Both responses and their sessions expire.
        sessions.expire(201, &mut batch);
        assert_eq!(sessions.bytes.total(), 0);
        assert!(sessions.known.is_empty() && sessions.deadlines.is_empty());
    }
}

#[test]
fn verdicts_are_unchanged_after_a_restart() {
    // 5 has not arrived yet although 6 has: a replica that restarted must still treat it as new.
    let (sessions, batch) = with_commands(&[(4, 4, 100), (6, 5, 100)]);
    let restarted = reloaded(Sessions::new(GROUP, 2), &batch);
    for sequence in [4, 5, 6, 7] {
        let retry = command(sequence, 5, 100);
        assert_eq!(restarted.classify(&retry, 50), sessions.classify(&retry, 50), "{sequence}");
    }
    assert_eq!(restarted.classify(&command(5, 5, 100), 50), Verdict::Fresh);
}

#[test]
fn session_is_kept_until_its_latest_deadline() {
    // A command with a long deadline, then one with a short deadline.
    let long_deadline = command(1, 1, 9_000);
    let (mut sessions, batch) = with_commands(&[(1, 1, 9_000), (2, 2, 100)]);
    let mut restarted = reloaded(Sessions::new(GROUP, 2), &batch);
    for sessions in [&mut sessions, &mut restarted] {
        // A duplicate of the first arrives after the second response has expired.
        sessions.expire(101, &mut Batch::default());
        assert_eq!(sessions.classify(&long_deadline, 101), Verdict::Refused(Kind::SessionExpired));
        sessions.expire(9_000, &mut Batch::default());
        assert_eq!(
            sessions.classify(&long_deadline, 9_000),
            Verdict::Refused(Kind::SessionExpired)
        );
    }
}

#[test]
fn expired_session_leaves_no_state() {
    let (mut sessions, batch) = with_commands(&[(1, 1, 300), (2, 2, 100), (3, 2, 200)]);
    let engine = MemoryEngine::new(1 << 20);
    engine.write(&batch).unwrap();
    let mut batch = Batch::default();
    sessions.expire(301, &mut batch);
    engine.write(&batch).unwrap();
    assert!(sessions.known.is_empty() && sessions.deadlines.is_empty());
    let range = keys::session_range(GROUP);
    let left = engine.view().unwrap().scan(Family::Meta, range, false, PAGE, usize::MAX).unwrap();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn sequence_zero_is_rejected() {
    let (sessions, _) = with_commands(&[(1, 1, 100)]);
    let unnumbered = command(HEADER, 1, 100);
    assert_eq!(sessions.classify(&unnumbered, 50), Verdict::Refused(Kind::InvalidArgument));
}

#[test]
fn deadline_beyond_the_maximum_is_rejected() {
    let sessions = Sessions::new(GROUP, 2);
    let last = 50 + limits::DEADLINE_MS;
    assert_eq!(sessions.classify(&command(1, 1, last), 50), Verdict::Fresh);
    for beyond in [last + 1, u64::MAX] {
        let refused = Verdict::Refused(Kind::InvalidArgument);
        assert_eq!(sessions.classify(&command(1, 1, beyond), 50), refused);
    }
}

/// Adds sessions of one owner until one is refused, and returns their number.
fn fill(sessions: &mut Sessions, owner: u32, batch: &mut Batch) -> usize {
    let mut add = |id| {
        let session = SessionId(u64::from(owner) << 32 | id);
        let owner = Owner(owner);
        let command = Command { session, owner, ..command(1, 1, 100) };
        let fresh = sessions.classify(&command, 0) == Verdict::Fresh;
        fresh.then(|| sessions.cache_response(&command, response(1), batch).unwrap())
    };
    (0..).map_while(&mut add).count()
}

#[test]
fn owner_quotas_for_sessions_and_bytes_survive_a_reload() {
    for (count, bytes) in [(80, usize::MAX), (usize::MAX, 80 * RESPONSE_BYTES)] {
        let mut sessions = Sessions::new(GROUP, count);
        let mut batch = Batch::default();
        sessions.capacity.bytes = bytes;
        assert_eq!(fill(&mut sessions, 1, &mut batch), 70);
        sessions = reloaded(sessions, &batch);
        let again = Command { owner: Owner(1), ..command(1, 1, 100) };
        assert_eq!(sessions.classify(&again, 0), Verdict::Refused(Kind::Overloaded));
        assert!(fill(&mut sessions, 2, &mut batch) >= 2);
        sessions.expire(101, &mut batch);
        assert_eq!((sessions.bytes.total(), sessions.headers.total()), (0, 0));
    }
}
