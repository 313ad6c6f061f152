//! Typed values, stored as JSON so that other languages can read them.

use std::any::type_name;

use kvcore::api::{Bytes, Error, Kind, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::value::IntoValue;

/// Stores a value as JSON. [`FromJson`] reads it back.
///
/// ```
/// use distkv::{FromJson, Json};
///
/// #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
/// struct User { name: String }
///
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// let ada = User { name: "Ada".into() };
/// db.put("user/1", Json(&ada)).await?;
/// assert_eq!(db.get("user/1").await?.json::<User>()?, Some(ada));
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Json<T>(pub T);

impl<T: Serialize> IntoValue for Json<T> {
    fn into_value(self) -> Result<Bytes> {
        serde_json::to_vec(&self.0).map(Bytes::from).map_err(|error| {
            Error::new(Kind::InvalidArgument, "the value cannot be written as JSON")
                .with("type", type_name::<T>())
                .because(error)
        })
    }
}

/// Decodes the value of a key, scan, event or job. See [`Json`].
pub trait FromJson {
    /// `T`, or `Option<T>` for a value that may be absent.
    type Decoded<T>;

    /// Decodes the value.
    ///
    /// # Errors
    /// [`Kind::InvalidArgument`] if it is not the JSON of a `T`.
    fn json<T: DeserializeOwned>(&self) -> Result<Self::Decoded<T>>;
}

impl FromJson for Bytes {
    type Decoded<T> = T;

    fn json<T: DeserializeOwned>(&self) -> Result<T> {
        // serde's own message quotes the value, which must not reach logs.
        serde_json::from_slice(self).map_err(|error| {
            let message = match error.is_data() {
                true => "the stored JSON does not match the type; check its fields and their types",
                false => "the stored value is not JSON; read it as bytes",
            };
            Error::new(Kind::InvalidArgument, message)
                .with("type", type_name::<T>())
                .with("line", error.line())
                .with("column", error.column())
        })
    }
}

impl FromJson for Option<Bytes> {
    type Decoded<T> = Option<T>;

    fn json<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        self.as_ref().map(Bytes::json).transpose()
    }
}
