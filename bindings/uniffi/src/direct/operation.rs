//! Hides the result type of an operation, and converts its result to numbers and bytes.

use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{Bytes, Entry, Op, Pair, Result, Scan, Transaction};
use uniffi::Handle;

use crate::scan::ScanHandle;
use crate::transaction::TransactionHandle;

/// In a list, the length of a value that is absent.
const ABSENT: i32 = -1;

/// An [`Op`] of any result type.
pub(super) trait Operation {
    /// Takes the result, if it is ready.
    fn outcome(&self) -> Option<Result<Outcome>>;
    fn block(&self, longest: Duration) -> Result<bool>;
    fn call_back(&self, callback: extern "C" fn(u64, i8), context: u64);
    fn cancel(&self);
}

impl<T: IntoOutcome> Operation for Op<T> {
    fn outcome(&self) -> Option<Result<Outcome>> {
        self.take().map(|result| result?.into_outcome())
    }

    fn block(&self, longest: Duration) -> Result<bool> {
        self.is_ready_within(longest)
    }

    fn call_back(&self, callback: extern "C" fn(u64, i8), context: u64) {
        self.on_ready(move || callback(context, 0));
    }

    fn cancel(&self) {
        Op::cancel(self);
    }
}

/// The fields of a successful [`Answer`](super::Answer).
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) number: u64,
    pub(super) consistency: i64,
    pub(super) bytes: Bytes,
}

/// The result of an operation that the host can receive.
pub(super) trait IntoOutcome: Send + 'static {
    fn into_outcome(self) -> Result<Outcome>;
}

impl IntoOutcome for u64 {
    fn into_outcome(self) -> Result<Outcome> {
        Ok(Outcome { number: self, ..Outcome::default() })
    }
}

impl IntoOutcome for bool {
    fn into_outcome(self) -> Result<Outcome> {
        u64::from(self).into_outcome()
    }
}

impl IntoOutcome for Option<Entry> {
    fn into_outcome(self) -> Result<Outcome> {
        Ok(self.map_or_else(Outcome::default, |entry| Outcome {
            number: entry.revision,
            consistency: entry.consistency.number().into(),
            bytes: entry.value,
        }))
    }
}

impl IntoOutcome for Option<Bytes> {
    fn into_outcome(self) -> Result<Outcome> {
        let number = self.is_some().into();
        Ok(Outcome { number, consistency: 0, bytes: self.unwrap_or_default() })
    }
}

/// The number is a handle that the host owns, and frees through uniffi.
impl IntoOutcome for Option<Transaction> {
    fn into_outcome(self) -> Result<Outcome> {
        let handle = |attempt| Handle::from_arc(TransactionHandle::new(attempt)).as_raw();
        self.map_or(0, handle).into_outcome()
    }
}

/// As for a transaction.
impl IntoOutcome for Scan {
    fn into_outcome(self) -> Result<Outcome> {
        Handle::from_arc(Arc::new(ScanHandle(self))).as_raw().into_outcome()
    }
}

/// The number counts the values, and the bytes list them.
impl IntoOutcome for Vec<Result<Option<Entry>>> {
    fn into_outcome(self) -> Result<Outcome> {
        let entries = self.into_iter().collect::<Result<Vec<_>>>()?;
        let values: usize = entries.iter().flatten().map(|entry| entry.value.len()).sum();
        let mut list = Vec::with_capacity(values + entries.len() * size_of::<i32>());
        for entry in &entries {
            match entry {
                Some(entry) => append(&mut list, &entry.value),
                None => list.extend(ABSENT.to_be_bytes()),
            }
        }
        Ok(Outcome { number: entries.len() as u64, consistency: 0, bytes: list.into() })
    }
}

/// The number counts the pairs, and the bytes list the key, the value and the revision of each.
impl IntoOutcome for Vec<Pair> {
    fn into_outcome(self) -> Result<Outcome> {
        const NUMBERS: usize = 2 * size_of::<i32>() + size_of::<u64>();
        let size = self.iter().map(|pair| pair.key.len() + pair.value.len() + NUMBERS).sum();
        let mut list = Vec::with_capacity(size);
        for pair in &self {
            append(&mut list, &pair.key);
            append(&mut list, &pair.value);
            list.extend(pair.revision.to_be_bytes());
        }
        Ok(Outcome { number: self.len() as u64, consistency: 0, bytes: list.into() })
    }
}

/// Appends a key or a value after its length. Numbers are big-endian, as the JVM reads them.
fn append(list: &mut Vec<u8>, bytes: &[u8]) {
    list.extend((bytes.len() as u32).to_be_bytes());
    list.extend_from_slice(bytes);
}
