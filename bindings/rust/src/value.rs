//! Converts keys and values to bytes.

use kvcore::api::{Bytes, Result};

/// A storable value: text, bytes, or with the feature `serde` a `Json`. Implement it for another encoding.
pub trait IntoValue {
    /// The stored form.
    ///
    /// # Errors
    /// An error fails the call that was given the value.
    fn into_value(self) -> Result<Bytes>;
}

impl<T: AsRef<[u8]>> IntoValue for T {
    fn into_value(self) -> Result<Bytes> {
        Ok(copy(self))
    }
}

pub(crate) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
