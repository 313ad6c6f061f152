//! Deliberate panics, used to test that both packages report them as `Internal`.

use std::sync::Arc;

use kvcore::api::{self, Bytes, CallOptions, Op};

use crate::call::call;
use crate::client::ClientHandle;
use crate::error::CallError;

/// Where to panic.
#[derive(Clone, Copy, Debug, uniffi::Enum)]
pub enum Place {
    /// At the FFI boundary, where only uniffi catches it.
    Border,
    /// While starting an operation.
    Start,
    /// Inside the core.
    Core,
}

/// Panics. For tests only.
#[uniffi::export]
#[expect(clippy::panic, reason = "tests panic handling")]
pub async fn panic(client: Arc<ClientHandle>, place: Place) -> Result<(), CallError> {
    match place {
        Place::Border => panic!("on purpose"),
        Place::Start => call(None, || -> api::Result<Op<()>> { panic!("on purpose") }).await,
        Place::Core => {
            let key = Bytes::from_static(b"panic");
            let options = CallOptions::default();
            let update = || Ok(client.client.update(key, |_| panic!("on purpose"), options));
            call(None, update).await.map(drop)
        }
    }
}
