//! Starts the gets that a process's read cache answers or keeps.

use std::time::Duration;

use bytes::Bytes;
use kvcore_client::Lookup;
use kvcore_types::Freshness;

use crate::api::client::{Client, Entry};
use crate::api::execution::op::Op;
use crate::api::execution::runtime::enter;

impl Client {
    /// `None` if the get neither uses nor fills the cache.
    pub(in crate::api) fn get_cached(
        &self,
        key: &Bytes,
        freshness: Freshness,
        timeout: Duration,
    ) -> Option<Op<Option<Entry>>> {
        let client = self.opened().ok()?;
        let missed = match client.get_cached(key, freshness)? {
            Lookup::Hit(found) => return Some(Op::ready(Ok(Entry::of(found)))),
            Lookup::Miss(missed) => missed,
        };
        let _entered = enter(self.runtime())?;
        let fill = client.begin_fill(missed, std::slice::from_ref(key))?;
        let key = key.clone();
        Some(self.start(move |client| async move {
            Ok(Entry::of(client.get_and_cache(fill, key, timeout).await?))
        }))
    }
}
