//! The methods of `Client` for key groups.

use bytes::Bytes;
use kvcore_types::key_groups::Colocation;

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Keeps the keys that share `prefix` and their next `segments` segments in one partition. The prefix's last byte
    /// separates segments: after `colocate("user/", 1)`, everything under `user/7/` is a group. A scan, count, watch or
    /// transaction within a group involves only its partition. The rule is permanent, and repeating it succeeds.
    ///
    /// # Errors
    /// `InvalidArgument` if the prefix has keys, is reserved or overlaps another rule; `PermissionDenied` without the admin
    /// role; `Unavailable` and `Timeout`, after which it can be repeated.
    pub fn colocate(&self, prefix: Bytes, segments: u32, options: CallOptions) -> Op<()> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move { client.colocate(prefix, segments, timeout).await })
    }

    /// Returns the rules that [`colocate`](Client::colocate) has declared, oldest first.
    ///
    /// # Errors
    /// As [`ring`](Client::ring).
    pub fn colocations(&self, options: CallOptions) -> Op<Vec<Colocation>> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move { client.colocations(timeout).await })
    }
}
