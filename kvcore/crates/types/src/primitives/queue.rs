//! Queues as keys. ADR 0028 describes the mechanism.
//!
//! A job is two keys in its queue's key group: `_queues/NAME/job/ID` has its value, and `_queues/NAME/state/ID` its state.
//! A dead job may also have `_queues/NAME/error/ID`. `_queues/NAME/dedup/KEY` has the id of the job that was added with that key.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::key_groups::QUEUES;
use crate::value::integer;

const NAME_BYTES: usize = 200;
const VALUE: &[u8] = b"job/";
const STATE: &[u8] = b"state/";
const ERROR: &[u8] = b"error/";
const DEDUP: &[u8] = b"dedup/";
const DEDUP_KEY_BYTES: usize = 1024;

/// The default time for which a deduplication key prevents a second job.
pub const DEDUP_WINDOW: Duration = Duration::from_secs(600);

/// The most jobs that one command claims.
pub const CLAIMED_JOBS: u16 = 256;

/// The most dead jobs that one call lists.
pub const LISTED_JOBS: u32 = 1000;

/// The prefix of a queue's keys.
///
/// # Errors
/// `InvalidArgument` for a name that is empty, too long or has a slash.
pub fn queue_prefix(name: &[u8]) -> Result<Bytes> {
    if name.is_empty() || name.len() > NAME_BYTES || name.contains(&b'/') {
        let message = "the name of a queue must have 1 to 200 bytes and no `/`; separate its parts with `.` or `:`";
        return Err(Error::invalid_argument(message));
    }
    Ok([QUEUES, name, b"/"].concat().into())
}

/// The name in the prefix of a queue's keys; empty for other bytes.
pub fn queue_name(prefix: &[u8]) -> &[u8] {
    prefix.strip_prefix(QUEUES).and_then(|rest| rest.strip_suffix(b"/")).unwrap_or_default()
}

/// The queue's name, escaped for logs and labels. Distinct names stay distinct.
pub fn queue_label(prefix: &[u8]) -> String {
    let name = queue_name(prefix);
    str::from_utf8(name)
        .map_or_else(|_| name.escape_ascii().to_string(), |text| text.escape_debug().to_string())
}

/// Checks that these bytes are the prefix of a queue's keys.
pub fn check_queue_prefix(prefix: &[u8]) -> Result<()> {
    queue_prefix(queue_name(prefix)).map(drop)
}

/// The storage key of a deduplication key.
pub fn dedup_key(queue: &[u8], key: &[u8]) -> Result<Bytes> {
    if key.is_empty() || key.len() > DEDUP_KEY_BYTES {
        let message = "a deduplication key must have 1 to 1024 bytes; use the id of the event that causes the job, or a hash";
        return Err(Error::invalid_argument(message).with("bytes", key.len()));
    }
    Ok([queue, DEDUP, key].concat().into())
}

/// A key as the prefix of its queue and the rest.
fn split_key(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let name = key.strip_prefix(QUEUES)?.iter().position(|byte| *byte == b'/')?;
    key.split_at_checked(QUEUES.len() + name + 1)
}

/// Identifies a job. The ids of one producer sort by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId([u8; 16]);

impl JobId {
    /// An id that sorts by time, and then by `counter`.
    pub fn new(wall_ms: u64, counter: u16, random: u64) -> JobId {
        JobId(
            (u128::from(wall_ms << 16 | u64::from(counter)) << 64 | u128::from(random))
                .to_be_bytes(),
        )
    }

    /// The time in the id, in Unix milliseconds.
    pub fn wall_ms(self) -> u64 {
        (u128::from_be_bytes(self.0) >> 80) as u64
    }

    /// Reads the text form.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn parse(text: &str) -> Result<JobId> {
        let canonical =
            text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        match u128::from_str_radix(text, 16) {
            Ok(number) if canonical => Ok(JobId(number.to_be_bytes())),
            _ => Err(Error::invalid_argument(
                "a job's id is 32 lowercase hexadecimal digits; pass it unchanged",
            )),
        }
    }

    /// The key of the job's value, under the queue's prefix.
    pub fn value_key(self, queue: &[u8]) -> Bytes {
        [queue, VALUE, self.to_string().as_bytes()].concat().into()
    }

    /// The key of the job's [`JobState`].
    pub fn state_key(self, queue: &[u8]) -> Bytes {
        [queue, STATE, self.to_string().as_bytes()].concat().into()
    }

    /// The key of the error that sent the job to the dead-letter list.
    pub fn error_key(self, queue: &[u8]) -> Bytes {
        [queue, ERROR, self.to_string().as_bytes()].concat().into()
    }

    /// The queue's prefix and the job, if this is the key of a job's state.
    pub fn of_state_key(key: &[u8]) -> Option<(&[u8], JobId)> {
        JobId::of_key(key, STATE)
    }

    /// The queue's prefix, if this is a key of a job or a deduplication key.
    pub fn queue_of(key: &[u8]) -> Option<&[u8]> {
        let (queue, rest) = split_key(key)?;
        let of_job = [VALUE, STATE, ERROR].iter().any(|kind| JobId::of_key(key, kind).is_some());
        (of_job || rest.starts_with(DEDUP)).then_some(queue)
    }

    fn of_key<'a>(key: &'a [u8], kind: &[u8]) -> Option<(&'a [u8], JobId)> {
        let (queue, rest) = split_key(key)?;
        Some((queue, JobId::parse(str::from_utf8(rest.strip_prefix(kind)?).ok()?).ok()?))
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A job's lifecycle phase. The numbers are stored. A delay and a claim last for the TTL of the state's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It can be claimed.
    Ready = 1,
    /// It waits for its delay to end.
    Delayed = 2,
    /// A consumer is working on it.
    Claimed = 3,
    /// Claimed for its last attempt.
    ClaimedLast = 4,
    /// It is in the dead-letter list.
    Dead = 5,
}

/// A job's state. It is stored as a decimal integer: the attempts, followed by one digit for the phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobState {
    /// Where the job is in its life.
    pub phase: Phase,
    /// How often it has been claimed.
    pub attempts: u32,
}

impl JobState {
    /// The state that an integer encodes, if any.
    pub fn decode(integer: i64) -> Option<JobState> {
        let phases =
            [Phase::Ready, Phase::Delayed, Phase::Claimed, Phase::ClaimedLast, Phase::Dead];
        let phase = phases.into_iter().find(|phase| *phase as i64 == integer % 10)?;
        Some(JobState { phase, attempts: (integer / 10).try_into().ok()? })
    }

    /// The state in a stored value, if it has this phase.
    pub fn in_phase(value: &[u8], phase: Phase) -> Option<JobState> {
        JobState::decode(integer(value)?).filter(|state| state.phase == phase)
    }

    /// Whether a consumer is working on the job.
    pub fn is_claimed(self) -> bool {
        matches!(self.phase, Phase::Claimed | Phase::ClaimedLast)
    }

    /// The decimal text of ten times the attempts, plus the phase.
    pub fn encode(self) -> Bytes {
        (u64::from(self.attempts) * 10 + self.phase as u64).to_string().into()
    }
}

/// The jobs of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QueueStats {
    /// Jobs that can be claimed now: the depth of the queue.
    pub ready: u64,
    /// Jobs whose delay has not ended.
    pub delayed: u64,
    /// Jobs that consumers are working on.
    pub claimed: u64,
    /// Jobs in the dead-letter list.
    pub dead: u64,
    /// How long the first ready job has been ready; zero if there is none.
    #[serde(rename = "oldest_age_ms", serialize_with = "milliseconds")]
    pub oldest_age: Duration,
}

fn milliseconds<S: serde::Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(time.as_millis().try_into().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_states_keep_their_format() {
        let queue = queue_prefix(b"mail").unwrap();
        let id = JobId::new(1, 2, 0xab);
        let key = id.state_key(&queue);
        assert_eq!(key, "_queues/mail/state/000000000001000200000000000000ab");
        assert_eq!(JobId::of_state_key(&key), Some((&queue[..], id)));
        assert_eq!(JobId::of_state_key(&id.value_key(&queue)), None);
        let state = JobState { phase: Phase::Claimed, attempts: 12 };
        assert_eq!((state.encode(), JobState::decode(123)), ("123".into(), Some(state)));
        assert_eq!([0, -1, 16, 1 << 62].map(JobState::decode), [None; 4]);
    }

    #[test]
    fn a_job_has_only_one_state_key() {
        let key = JobId::new(1, 2, 0xab).state_key(b"_queues/mail/");
        for (at, byte) in (0..key.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut other = key.to_vec();
            other[at] = byte;
            assert!(
                JobId::of_state_key(&other).is_none_or(|(queue, id)| id.state_key(queue) == other)
            );
            assert_eq!(JobId::of_state_key(&other[..at]), None);
        }
    }
}
