//! Memory accounting for the responses to one public RPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvcore_rpc::message::{executed, reply, request};
use kvcore_rpc::{Answer, Caller, Handler};
use kvcore_types::{Error, Kind, MemoryPermit, Result};

/// Approximate bytes of overhead per value.
const VALUE_OVERHEAD: usize = 64;

/// Wraps the node's handler for one public RPC, and charges each response to the call's memory permit. A response
/// that does not fit becomes an error, which is retried like any other.
pub(crate) struct ResponseQuota {
    handler: Arc<dyn Handler>,
    account: Arc<Account>,
}

struct Account {
    permit: Arc<MemoryPermit>,
    /// The remaining allowance for values, in bytes.
    remaining: AtomicUsize,
}

impl ResponseQuota {
    /// `max_bytes` limits the total size of the values.
    pub(crate) fn new(
        handler: Arc<dyn Handler>,
        permit: Arc<MemoryPermit>,
        max_bytes: usize,
    ) -> ResponseQuota {
        ResponseQuota {
            handler,
            account: Arc::new(Account { permit, remaining: AtomicUsize::new(max_bytes) }),
        }
    }

    pub(crate) fn permit(&self) -> &MemoryPermit {
        &self.account.permit
    }

    /// The bytes charged for a key-value pair.
    pub(crate) fn pair_bytes(key: &[u8], value: &[u8]) -> usize {
        VALUE_OVERHEAD + key.len() + value.len()
    }
}

impl Handler for ResponseQuota {
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer {
        let answer = self.handler.handle(caller, request, timeout);
        let account = Arc::clone(&self.account);
        Box::pin(async move {
            let reply = answer.await?;
            account.charge(&reply)?;
            Ok(reply)
        })
    }
}

impl Account {
    fn charge(&self, reply: &reply::Body) -> Result<()> {
        let reply::Body::Executed(executed) = reply else { return Ok(()) };
        match &executed.result {
            Some(executed::Result::Value(value)) => {
                self.permit.grow(VALUE_OVERHEAD + value.value.len())
            }
            Some(executed::Result::Values(many)) => {
                let bytes: usize = many.values.iter().map(|value| value.value.len()).sum();
                let taken = VALUE_OVERHEAD * many.values.len() + bytes;
                self.permit.grow(taken)?;
                let rest = |remaining: usize| remaining.checked_sub(bytes);
                let remaining =
                    self.remaining.fetch_update(Ordering::AcqRel, Ordering::Acquire, rest);
                remaining.map(drop).map_err(|remaining| {
                    drop(self.permit.split(taken));
                    Error::new(
                        Kind::TooLarge,
                        "the values exceed the response size limit; request fewer keys",
                    )
                    .with("bytes", bytes)
                    .with("left", remaining)
                })
            }
            Some(executed::Result::Page(page)) => {
                let bytes = page
                    .pairs
                    .iter()
                    .map(|pair| ResponseQuota::pair_bytes(&pair.key, &pair.value))
                    .sum();
                self.permit.grow(bytes)
            }
            _ => Ok(()),
        }
    }
}
