//! Memory accounting for the responses to one public RPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::rpc::message::{executed, reply, request};
use crate::rpc::{Answer, Caller, Handler};
use crate::types::{Error, Kind, Result, Room};

/// About what a value takes beside its bytes.
const VALUE: usize = 64;

/// Stands before the node's handler for one plain call: whatever is answered takes room, as long as the call has it.
/// For what there is no room the answer is an error, which is tried again like any other.
pub(crate) struct Meter {
    handler: Arc<dyn Handler>,
    noted: Arc<Noted>,
}

struct Noted {
    room: Arc<Room>,
    /// Bytes of values that may still come.
    left: AtomicUsize,
}

impl Meter {
    /// A meter that takes room there; of values there may be so many bytes.
    pub(crate) fn new(handler: Arc<dyn Handler>, room: Arc<Room>, most: usize) -> Meter {
        Meter { handler, noted: Arc::new(Noted { room, left: AtomicUsize::new(most) }) }
    }

    /// What it takes room of.
    pub(crate) fn room(&self) -> &Room {
        &self.noted.room
    }

    /// What a pair takes.
    pub(crate) fn pair(key: &[u8], value: &[u8]) -> usize {
        VALUE + key.len() + value.len()
    }
}

impl Handler for Meter {
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer {
        let answer = self.handler.handle(caller, request, timeout);
        let noted = Arc::clone(&self.noted);
        Box::pin(async move {
            let reply = answer.await?;
            noted.note(&reply)?;
            Ok(reply)
        })
    }
}

impl Noted {
    fn note(&self, reply: &reply::Body) -> Result<()> {
        let reply::Body::Executed(executed) = reply else { return Ok(()) };
        match &executed.result {
            Some(executed::Result::Value(value)) => self.room.grow(VALUE + value.value.len()),
            Some(executed::Result::Values(many)) => {
                let bytes: usize = many.values.iter().map(|value| value.value.len()).sum();
                let taken = VALUE * many.values.len() + bytes;
                self.room.grow(taken)?;
                let rest = |left: usize| left.checked_sub(bytes);
                let left = self.left.fetch_update(Ordering::AcqRel, Ordering::Acquire, rest);
                left.map(drop).map_err(|left| {
                    drop(self.room.split(taken));
                    Error::new(
                        Kind::TooLarge,
                        "the values exceed the response size limit; request fewer keys",
                    )
                    .with("bytes", bytes)
                    .with("left", left)
                })
            }
            Some(executed::Result::Page(page)) => {
                let bytes = page.pairs.iter().map(|pair| Meter::pair(&pair.key, &pair.value)).sum();
                self.room.grow(bytes)
            }
            _ => Ok(()),
        }
    }
}
