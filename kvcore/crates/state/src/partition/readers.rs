//! Bounded thread pools for reads that may wait for the disk.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use kvcore_rpc::waits::Wait;
use kvcore_runtime::BlockingPool;
use kvcore_types::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Threads for long reads, which are mostly bound by the CPU.
const THREADS: usize = 2;
/// Threads for point reads, which mostly wait for the disk.
const POINT_THREADS: usize = 16;
/// After this many reads, a worker gives its thread to other work that waits for one.
const TURN: usize = 32;

/// The pools of a node. Each kind of read has its own, so that none starves another. Create them on a thread of the
/// node: a read may be polled on one of the host's.
#[derive(Clone)]
pub struct ReadPools {
    /// For pages of scans.
    pub scans: Readers,
    /// For reads of many keys.
    pub lookups: Readers,
    /// For reads of single keys.
    pub gets: Readers,
    pub(super) apply: Readers,
}

impl Default for ReadPools {
    fn default() -> ReadPools {
        ReadPools {
            scans: Readers::new(THREADS),
            lookups: Readers::new(THREADS),
            gets: Readers::new(POINT_THREADS),
            apply: Readers::new(2 * POINT_THREADS),
        }
    }
}

/// A bounded thread pool with a queue of reads. Cheap to clone.
#[derive(Clone)]
pub struct Readers(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Weak<QueuedRead>>,
    threads: usize,
    limit: usize,
    pool: BlockingPool,
}

/// A queued read. The caller owns it so that cancellation frees it: it may hold much memory and stay queued for long.
type QueuedRead = Mutex<Option<Read>>;
type Read = Box<dyn FnOnce() + Send>;

impl Queue {
    /// Adds a read. Purges cancelled reads before growing, so the queue stays near the peak number of live reads
    /// however long the disk stalls.
    fn push(&mut self, read: Weak<QueuedRead>) {
        if self.waiting.len() == self.waiting.capacity() {
            self.waiting.retain(|read| read.strong_count() > 0);
            self.waiting.reserve(self.waiting.len() + 1);
        }
        self.waiting.push_back(read);
    }
}

impl Readers {
    fn new(limit: usize) -> Readers {
        let queue = Queue { limit, pool: BlockingPool::current(), ..Queue::default() };
        Readers(Arc::new(Mutex::new(queue)))
    }

    /// Runs a blocking read on the pool. Call it inside the runtime.
    ///
    /// # Errors
    /// Those of `read`; `Internal` if it panicked.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (sender, receiver) = oneshot::channel();
        let read: Read = Box::new(move || drop(sender.send(read())));
        let waiting = Arc::new(Mutex::new(Some(read)));
        let idle = {
            let mut queue = self.0.lock();
            queue.push(Arc::downgrade(&waiting));
            let idle = queue.threads < queue.limit;
            queue.threads += usize::from(idle);
            idle.then(|| queue.pool.clone())
        };
        if let Some(pool) = idle {
            self.start_worker(&pool);
        }
        let _waiting = Wait::Disk.begin();
        receiver.await.unwrap_or_else(|_| Err(Error::internal("a read was interrupted")))
    }

    fn start_worker(&self, pool: &BlockingPool) {
        let readers = self.clone();
        let own = pool.clone();
        pool.submit(Box::new(move || readers.work(&own)));
    }

    /// Drains the queue. Waking a thread per read would cost as much as a small read.
    fn work(&self, pool: &BlockingPool) {
        for (done, read) in (1_usize..).zip(std::iter::from_fn(|| self.next())) {
            // A panic drops the sender, so the caller gets an error.
            drop(catch_unwind(AssertUnwindSafe(read)));
            if done.is_multiple_of(TURN) && pool.has_waiting() {
                return self.start_worker(pool);
            }
        }
    }

    fn next(&self) -> Option<Read> {
        let mut queue = self.0.lock();
        while let Some(waiting) = queue.waiting.pop_front() {
            let read = waiting.upgrade().and_then(|waiting| waiting.lock().take());
            if read.is_some() {
                return read;
            }
        }
        queue.threads -= 1;
        None
    }
}

#[cfg(test)]
#[path = "readers_test.rs"]
mod tests;
