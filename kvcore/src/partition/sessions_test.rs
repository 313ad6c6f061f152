use bytes::Bytes;

use super::*;
use crate::engine::{Engine, MemoryEngine};
use crate::types::{Mutation, PartitionId};

const GROUP: GroupId = GroupId::Partition(PartitionId(3));

fn command(sequence: u64, lowest: u64, not_after_ms: u64) -> Command {
    Command {
        owner: Default::default(),
        session: SessionId(1),
        sequence,
        lowest_unanswered: lowest,
        not_after_ms,
        mutation: Mutation::Delete { key: Bytes::from_static(b"k"), if_revision: None },
    }
}

fn answer(revision: u64) -> Outcome {
    Outcome::Put { revision }
}

fn remembering(commands: &[(u64, u64, u64)]) -> (Sessions, Batch) {
    remembering_in(Sessions::new(GROUP, 2), commands)
}

fn remembering_in(mut sessions: Sessions, commands: &[(u64, u64, u64)]) -> (Sessions, Batch) {
    let mut batch = Batch::default();
    for (sequence, lowest, not_after_ms) in commands {
        let command = command(*sequence, *lowest, *not_after_ms);
        sessions.forget(&command, &mut batch).unwrap();
        assert_eq!(sessions.judge(&command, 0), Verdict::Fresh);
        sessions.remember(&command, answer(*sequence), &mut batch).unwrap();
    }
    (sessions, batch)
}

#[test]
fn a_retry_gets_the_same_answer() {
    let (sessions, _) = remembering(&[(1, 1, 100)]);
    assert_eq!(sessions.judge(&command(1, 1, 100), 50), Verdict::Known(answer(1)));
}

#[test]
fn commands_may_arrive_out_of_order() {
    let (sessions, _) = remembering(&[(2, 1, 100), (1, 1, 100)]);
    assert_eq!(sessions.judge(&command(2, 1, 100), 50), Verdict::Known(answer(2)));
    assert_eq!(sessions.judge(&command(1, 1, 100), 50), Verdict::Known(answer(1)));
}

#[test]
fn what_the_session_has_is_forgotten_and_then_refused() {
    let (sessions, _) = remembering(&[(1, 1, 100), (2, 2, 100)]);
    assert_eq!(sessions.judge(&command(1, 1, 100), 50), Verdict::Refused(Kind::SessionExpired));
}

#[test]
fn a_late_arrival_is_refused_rather_than_applied_again() {
    let (mut sessions, mut batch) = remembering(&[(1, 1, 100)]);
    sessions.expire(101, &mut batch);
    assert_eq!(sessions.judge(&command(1, 1, 100), 101), Verdict::Refused(Kind::SessionExpired));
}

#[test]
fn a_full_table_refuses_new_sessions_only() {
    let (mut sessions, mut batch) = remembering(&[(1, 1, 100)]);
    let other = Command { session: SessionId(2), ..command(1, 1, 100) };
    sessions.remember(&other, answer(9), &mut batch).unwrap();
    let third = Command { session: SessionId(3), ..command(1, 1, 100) };
    assert_eq!(sessions.judge(&third, 0), Verdict::Refused(Kind::Overloaded));
    assert_eq!(sessions.judge(&command(2, 1, 100), 0), Verdict::Fresh);
    sessions.expire(101, &mut batch);
    assert_eq!(sessions.judge(&Command { not_after_ms: 200, ..third }, 101), Verdict::Fresh);
}

/// With room for so many sessions, answers of each, and answers in all.
fn narrow(sessions: usize, answers: usize, all: usize) -> Sessions {
    let room = Room { sessions, answers, bytes: all * ANSWER };
    Sessions { room, ..Sessions::new(GROUP, 0) }
}

const FULL: Verdict = Verdict::Refused(Kind::Overloaded);

#[test]
fn a_session_that_never_says_what_it_has_is_refused_in_the_end() {
    let (mut sessions, _) =
        remembering_in(narrow(2, 3, 100), &[(1, 1, 100), (2, 1, 100), (3, 1, 100)]);
    assert_eq!(sessions.judge(&command(4, 1, 100), 50), FULL);
    // What it was answered it is told again, and others are none the worse for it.
    assert_eq!(sessions.judge(&command(2, 1, 100), 50), Verdict::Known(answer(2)));
    let other = Command { session: SessionId(2), ..command(1, 1, 100) };
    assert_eq!(sessions.judge(&other, 50), Verdict::Fresh);
    // With its next command it says that it has two of them.
    let next = command(4, 3, 100);
    sessions.forget(&next, &mut Batch::default()).unwrap();
    assert_eq!(sessions.judge(&next, 50), Verdict::Fresh);
    assert_eq!(
        sessions.judge(&command(2, 1, 100), 50),
        Verdict::Refused(Kind::SessionExpired),
        "one that was forgotten is not applied again"
    );
}

#[test]
fn answers_are_bounded_in_bytes_whosever_they_are() {
    let (mut sessions, mut batch) =
        remembering_in(narrow(9, 9, 4), &[(1, 1, 100), (2, 1, 200), (3, 1, 200)]);
    let other =
        |sequence, lowest| Command { session: SessionId(2), ..command(sequence, lowest, 200) };
    // The last answer may be larger than what is left.
    let outcomes = vec![answer(7); 10_000];
    sessions.remember(&other(1, 1), Outcome::Batch { outcomes }, &mut batch).unwrap();
    assert_eq!(sessions.bytes.total(), 4 * ANSWER + 10_000 * ANSWER_PART);
    let engine = MemoryEngine::new(1 << 20);
    engine.write(&batch).unwrap();
    let mut restarted = narrow(9, 9, 4);
    restarted.load(engine.view().unwrap().as_ref()).unwrap();
    for mut sessions in [sessions, restarted] {
        let mut batch = Batch::default();
        let stranger = Command { session: SessionId(3), ..command(1, 1, 200) };
        for refused in [&stranger, &other(2, 1), &command(4, 1, 200)] {
            assert_eq!(sessions.judge(refused, 50), FULL);
        }
        // Some makes way, and it is still too much: what was said counts all the same.
        sessions.forget(&command(4, 2, 200), &mut batch).unwrap();
        assert_eq!(sessions.judge(&command(4, 2, 200), 50), FULL);
        sessions.forget(&other(2, 2), &mut batch).unwrap();
        for fresh in [&stranger, &other(2, 2), &command(4, 2, 200)] {
            assert_eq!(sessions.judge(fresh, 50), Verdict::Fresh);
        }
        assert_eq!(sessions.bytes.total(), 2 * ANSWER);
        // Both go with their deadline, that of the session as a whole among them.
        sessions.expire(201, &mut batch);
        assert_eq!(sessions.bytes.total(), 0);
        assert!(sessions.known.is_empty() && sessions.deadlines.is_empty());
    }
}

#[test]
fn a_restart_remembers_exactly_the_same() {
    // 5 has not arrived yet although 6 has: a replica that restarted must still take it as new.
    let (sessions, batch) = remembering(&[(4, 4, 100), (6, 5, 100)]);
    let engine = MemoryEngine::new(1 << 20);
    engine.write(&batch).unwrap();
    let mut restarted = Sessions::new(GROUP, 2);
    restarted.load(engine.view().unwrap().as_ref()).unwrap();
    for sequence in [4, 5, 6, 7] {
        let retry = command(sequence, 5, 100);
        assert_eq!(restarted.judge(&retry, 50), sessions.judge(&retry, 50), "{sequence}");
    }
    assert_eq!(restarted.judge(&command(5, 5, 100), 50), Verdict::Fresh);
}

#[test]
fn a_session_is_remembered_until_the_last_deadline_of_all_its_commands() {
    // A patient call, answered; then an ordinary one, answered as well.
    let patient = command(1, 1, 9_000);
    let (mut sessions, batch) = remembering(&[(1, 1, 9_000), (2, 2, 100)]);
    let engine = MemoryEngine::new(1 << 20);
    engine.write(&batch).unwrap();
    let mut restarted = Sessions::new(GROUP, 2);
    restarted.load(engine.view().unwrap().as_ref()).unwrap();
    for sessions in [&mut sessions, &mut restarted] {
        // The ordinary one's answer has expired when a copy of the first arrives at last.
        sessions.expire(101, &mut Batch::default());
        assert_eq!(sessions.judge(&patient, 101), Verdict::Refused(Kind::SessionExpired));
        sessions.expire(9_000, &mut Batch::default());
        assert_eq!(sessions.judge(&patient, 9_000), Verdict::Refused(Kind::SessionExpired));
    }
}

#[test]
fn nothing_is_left_of_a_session_that_is_over() {
    let (mut sessions, batch) = remembering(&[(1, 1, 300), (2, 2, 100), (3, 2, 200)]);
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
fn a_command_without_a_number_is_refused() {
    let (sessions, _) = remembering(&[(1, 1, 100)]);
    let nameless = command(HEADER, 1, 100);
    assert_eq!(sessions.judge(&nameless, 50), Verdict::Refused(Kind::InvalidArgument));
}

#[test]
fn a_deadline_that_no_call_can_have_is_refused() {
    let sessions = Sessions::new(GROUP, 2);
    let last = 50 + limits::DEADLINE_MS;
    assert_eq!(sessions.judge(&command(1, 1, last), 50), Verdict::Fresh);
    for beyond in [last + 1, u64::MAX] {
        let refused = Verdict::Refused(Kind::InvalidArgument);
        assert_eq!(sessions.judge(&command(1, 1, beyond), 50), refused);
    }
}

/// Adds sessions of one owner until one is refused, and returns their number.
fn fill(sessions: &mut Sessions, owner: u32, batch: &mut Batch) -> usize {
    let mut add = |id| {
        let (session, owner) = (SessionId(u64::from(owner) << 32 | id), Owner(owner));
        let command = Command { session, owner, ..command(1, 1, 100) };
        let fresh = sessions.judge(&command, 0) == Verdict::Fresh;
        fresh.then(|| sessions.remember(&command, answer(1), batch).unwrap())
    };
    (0..).map_while(&mut add).count()
}

#[test]
fn an_owner_keeps_to_its_share_of_sessions_and_of_bytes_after_a_reload() {
    for (count, bytes) in [(80, usize::MAX), (usize::MAX, 80 * ANSWER)] {
        let (mut sessions, mut batch) = (Sessions::new(GROUP, count), Batch::default());
        sessions.room.bytes = bytes;
        assert_eq!(fill(&mut sessions, 1, &mut batch), 70);
        let engine = MemoryEngine::new(1 << 20);
        engine.write(&batch).unwrap();
        sessions.load(engine.view().unwrap().as_ref()).unwrap();
        let again = Command { owner: Owner(1), ..command(1, 1, 100) };
        assert_eq!(sessions.judge(&again, 0), Verdict::Refused(Kind::Overloaded));
        assert!(fill(&mut sessions, 2, &mut batch) >= 2);
        sessions.expire(101, &mut batch);
        assert_eq!((sessions.bytes.total(), sessions.headers.total()), (0, 0));
    }
}
