//! The handle of a read-modify-write in progress.

use std::sync::Arc;

use kvcore::api::{self, Update};

use crate::call::{Cancel, call};
use crate::error::CallError;
use crate::number;

/// A value read, made into another one by the other language, and put in its place. It is given up with its handle.
#[derive(uniffi::Object)]
pub struct UpdateHandle(Update);

impl UpdateHandle {
    pub(crate) fn new(update: Update) -> UpdateHandle {
        UpdateHandle(update)
    }
}

/// What an update comes to next.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Step {
    /// A value to make another one of.
    Found {
        /// The value; None if the key is absent.
        value: Option<Vec<u8>>,
    },
    /// It is over.
    Over {
        /// The new revision; None if nothing was to be changed.
        revision: Option<i64>,
    },
}

impl From<api::Step> for Step {
    fn from(step: api::Step) -> Step {
        match step {
            api::Step::Found(found) => Step::Found { value: found.map(|entry| entry.value.into()) },
            api::Step::Over(revision) => Step::Over { revision: revision.map(number::shown) },
        }
    }
}

#[uniffi::export]
impl UpdateHandle {
    /// Hands in what was made of the value that was found last, None for nothing, and goes on: to the next value, if
    /// somebody else has changed the key meanwhile, or to the end. The first time there is nothing to hand in.
    #[uniffi::method(default(cancel = None))]
    pub async fn next(
        &self,
        made: Option<Vec<u8>>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Step, CallError> {
        Ok(call(cancel, || Ok(self.0.next(made.map(Into::into)))).await?.into())
    }
}
