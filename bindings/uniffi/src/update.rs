//! The handle of a read-modify-write in progress.

use std::sync::Arc;

use kvcore::api::{self, Update};

use crate::call::{Cancel, call};
use crate::error::CallError;
use crate::number;

/// A read-modify-write whose new value the host language computes. Freeing the handle cancels it.
#[derive(uniffi::Object)]
pub struct UpdateHandle(pub(crate) Update);

/// The next step of an update.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Step {
    /// The caller must compute a new value from the current one.
    Found {
        /// The value; None if the key is absent.
        value: Option<Vec<u8>>,
    },
    /// The update is complete.
    Over {
        /// The new revision; None if the key was left unchanged.
        revision: Option<i64>,
    },
}

impl From<api::Step> for Step {
    fn from(step: api::Step) -> Step {
        match step {
            api::Step::Found(found) => Step::Found { value: found.map(|entry| entry.value.into()) },
            api::Step::Over(revision) => Step::Over { revision: revision.map(number::to_i64) },
        }
    }
}

#[uniffi::export]
impl UpdateHandle {
    /// Submits the new value: None on the first call, or to leave the key unchanged. Returns the current value on the
    /// first call and after a conflict, and otherwise the result.
    #[uniffi::method(default(cancel = None))]
    pub async fn next(
        &self,
        made: Option<Vec<u8>>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Step, CallError> {
        Ok(call(cancel, || Ok(self.0.next(made.map(Into::into)))).await?.into())
    }
}
