//! For programs that write the keys of jobs directly, as `distkv load` does.

use bytes::Bytes;
use kvcore_types::key_groups::QUEUES;
use kvcore_types::queue::{JobId, queue_prefix};

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// The name of the queue, if this is one of its keys.
    #[doc(hidden)]
    pub fn queue_of_key(key: &[u8]) -> Option<Bytes> {
        let name = JobId::queue_of(key)?.strip_prefix(QUEUES)?.strip_suffix(b"/")?;
        queue_prefix(name).is_ok().then(|| Bytes::copy_from_slice(name))
    }

    /// Declares the rule for all queues, with the caller's permission on this one. Without the rule, the keys of jobs
    /// are ordinary ones.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    #[doc(hidden)]
    pub fn declare_queues(&self, queue: Bytes, options: CallOptions) -> Op<()> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            client.declare_queues(queue_prefix(&queue)?, timeout).await
        })
    }
}
