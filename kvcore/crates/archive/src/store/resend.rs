//! Sends a request again while it has no answer, since object stores leave a few requests unanswered for a long time.
//!
//! Every copy may take effect, also after the call has returned. A conditional write is read back for that reason. A part
//! has the same bytes each time. A late heartbeat only names an earlier record, and readers list those after it.

use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kvcore_types::{Kind, Result};
use tokio::time::{Instant, timeout_at};

use super::{MAX_OBJECT_BYTES, unanswered};

/// How long the answer to a small request may take, and the transfer that is expected besides.
const RESEND_DELAY: Duration = Duration::from_secs(2);
const BYTES_PER_MILLISECOND: u64 = 1024;
const MAX_COPIES: u32 = 3;

/// Returns the first answer within `limit` to a request that transfers `bytes`. The wait doubles with each copy.
pub(super) async fn first_answer<'a, T>(
    bytes: u64,
    limit: Duration,
    send: impl Fn() -> BoxFuture<'a, Result<T>>,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    let transfer = Duration::from_millis(bytes.min(MAX_OBJECT_BYTES) / BYTES_PER_MILLISECOND);
    let mut delay = RESEND_DELAY + transfer;
    let mut in_flight = FuturesUnordered::new();
    let mut failure = None;
    for copy in 1..=MAX_COPIES {
        in_flight.push(send());
        let next_copy = Instant::now() + delay;
        let until = if copy < MAX_COPIES { deadline.min(next_copy) } else { deadline };
        while let Ok(Some(answer)) = timeout_at(until, in_flight.next()).await {
            match answer {
                // Another copy may yet succeed.
                Err(error) if error.kind() == Kind::Unavailable && !in_flight.is_empty() => {
                    failure = Some(error);
                }
                answer => return answer,
            }
        }
        if until == deadline {
            break;
        }
        delay *= 2;
    }
    Err(failure.unwrap_or_else(|| unanswered(limit)))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt;
    use kvcore_types::Error;

    use super::*;

    const NEVER: (u64, Option<Kind>) = (1000, None);

    /// Each copy takes some seconds, and then fails with a kind or returns its number. Also returns the seconds in all.
    async fn run(
        bytes: u64,
        copies: &[(u64, Option<Kind>)],
    ) -> (std::result::Result<usize, Kind>, u64) {
        let began = Instant::now();
        let sent = AtomicUsize::new(0);
        let send = || {
            let copy = sent.fetch_add(1, Ordering::Relaxed);
            let (seconds, kind) = copies[copy];
            let answer = kind.map_or(Ok(copy), |kind| Err(Error::new(kind, "refused")));
            tokio::time::sleep(Duration::from_secs(seconds)).map(|()| answer).boxed()
        };
        let answer = first_answer(bytes, Duration::from_secs(20), send).await;
        (answer.map_err(|error| error.kind()), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_without_an_answer_is_sent_again_and_the_first_answer_counts() {
        assert_eq!(run(0, &[(1, None)]).await, (Ok(0), 1));
        assert_eq!(run(0, &[NEVER, (0, None)]).await, (Ok(1), 2));
        assert_eq!(run(0, &[(3, None), NEVER]).await, (Ok(0), 3));
        assert_eq!(run(0, &[NEVER, NEVER, (0, None)]).await, (Ok(2), 6));
        assert_eq!(run(0, &[NEVER; 3]).await, (Err(Kind::Unavailable), 20));
        assert_eq!(run(4 << 20, &[NEVER, (0, None)]).await, (Ok(1), 6));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_error_ends_the_wait_for_other_copies() {
        let passing = (0, Some(Kind::Unavailable));
        let lasting = (0, Some(Kind::PermissionDenied));
        assert_eq!(run(0, &[passing]).await, (Err(Kind::Unavailable), 0));
        assert_eq!(run(0, &[(3, None), passing]).await, (Ok(0), 3));
        assert_eq!(run(0, &[NEVER, lasting]).await, (Err(Kind::PermissionDenied), 2));
    }
}
