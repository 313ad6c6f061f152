//! Converts the core's results and records to the exported types.
//!
//! `uniffi::remote` needs identical field types, but Kotlin and Swift get every integer as `i64`.

use std::time::Duration;

use kvcore::api::{self, Bytes};

use crate::number::{milliseconds, to_i64};
use crate::options::Consistency;

/// Converts a value of the core to its exported type.
pub(crate) trait Export<T> {
    fn export(self) -> T;
}

macro_rules! export {
    ($convert:path: $($source:ty => $target:ty),*) => {$(
        impl Export<$target> for $source {
            fn export(self) -> $target {
                $convert(self)
            }
        }
    )*};
}

export!(to_i64: u8 => i64, u16 => i64, u32 => i64, u64 => i64, usize => i64);
export!(Into::into: () => (), bool => bool, u8 => u8, i64 => i64, f64 => f64, String => String);
export!(Vec::from: Bytes => Vec<u8>);
export!(milliseconds: Duration => i64);

impl<T, S: Export<T>> Export<Vec<T>> for Vec<S> {
    fn export(self) -> Vec<T> {
        self.into_iter().map(S::export).collect()
    }
}

impl<T, S: Export<T>> Export<Option<T>> for Option<S> {
    fn export(self) -> Option<T> {
        self.map(S::export)
    }
}

/// A value, and the revision that wrote it.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Entry {
    /// The value.
    pub value: Vec<u8>,
    /// The revision of its partition when it was written.
    pub revision: i64,
    /// The consistency level of the read; at least the requested one.
    pub consistency: Consistency,
}

impl From<api::Entry> for Entry {
    fn from(entry: api::Entry) -> Entry {
        Entry {
            value: entry.value.into(),
            revision: to_i64(entry.revision),
            consistency: entry.consistency.into(),
        }
    }
}
