//! Requests that wait at the leader for a lock, oldest first.
//!
//! A release proposes the first waiter's command right after its own, so the handoff normally takes one log entry. The
//! queue affects only speed and fairness: every acquisition is a put-if-absent, deduplicated by its session.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore_types::coordination::Coordination;
use kvcore_types::transaction::Priority;
use kvcore_types::{Command, Consistency, Mutation, Outcome, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::partition::replica::Replica;

/// The longest that a request waits. The client then retries with the same priority.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// A waiter's command. Dropping the sender makes the waiter propose it itself.
type Waiter = (Command, oneshot::Sender<Outcome>);

/// The waiters of one replica.
#[derive(Default)]
pub(in crate::partition) struct Waiters {
    queues: Mutex<BTreeMap<(Bytes, Priority), Waiter>>,
    /// Their number, so that other deletes need not take the mutex.
    count: AtomicUsize,
}

/// Removes a waiter whose request ends.
struct Queued<'a>(&'a Waiters, (Bytes, Priority));

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.change(|queues| queues.remove(&self.1));
    }
}

impl Waiters {
    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<(Bytes, Priority), Waiter>) -> T) -> T {
        let mut queues = self.queues.lock();
        let result = change(&mut queues);
        self.count.store(queues.len(), Ordering::SeqCst);
        result
    }

    fn take_first(&self, key: &Bytes) -> Option<Waiter> {
        if self.count.load(Ordering::SeqCst) == 0 {
            return None;
        }
        self.change(|queues| {
            let oldest = (key.clone(), Priority { began_ms: 0, nonce: 0 });
            let (first, _) =
                queues.range(oldest..).next().filter(|((lock_key, _), _)| lock_key == key)?;
            queues.remove(&first.clone())
        })
    }

    /// Lets the first waiter try, because the key may be gone.
    pub(in crate::partition) fn wake(&self, key: &Bytes) {
        drop(self.take_first(key));
    }
}

impl Replica {
    /// Applies a command; an `Acquire` only when its key is absent or its wait is over.
    ///
    /// # Errors
    /// As [`write`](Replica::write); `Conflict` if the lock is held.
    pub async fn write_or_acquire(
        &self,
        command: Command,
        guard: Box<dyn Send>,
        timeout: Duration,
    ) -> Result<Outcome> {
        if let Mutation::Coordinate(Coordination::Acquire { key, wait: Some(wait), .. }) =
            &command.mutation
        {
            let (priority, wait) = **wait;
            let (sender, receiver) = oneshot::channel();
            let queued = Queued(&self.waiters, (key.clone(), priority));
            self.waiters
                .change(|queues| queues.insert(queued.1.clone(), (command.clone(), sender)));
            if self.read(key, Consistency::Stale.into()).await?.0.is_some() {
                let wait = wait.min(MAX_WAIT).min(timeout / 2);
                if let Ok(Ok(outcome)) = tokio::time::timeout(wait, receiver).await {
                    return outcome.into_result();
                }
            }
        }
        self.sweeper.admit_ttls(&command.mutation).await?;
        // An acquisition may have waited for half of the timeout already.
        let is_acquire =
            matches!(command.mutation, Mutation::Coordinate(Coordination::Acquire { .. }));
        self.write_in_turn(command, guard, if is_acquire { timeout / 2 } else { timeout }).await
    }

    /// Applies a conditional delete, which may release a lock.
    ///
    /// # Errors
    /// As [`write`](Replica::write).
    pub async fn release(
        &self,
        command: Command,
        guard: Box<dyn Send>,
        timeout: Duration,
    ) -> Result<Outcome> {
        let key = command.mutation.key().cloned().unwrap_or_default();
        let release = self.write_in_turn(command, guard, timeout);
        let Some((next, sender)) = self.waiters.take_first(&key) else {
            // Also after a conflict: an earlier, cancelled request may have released it.
            let released = release.await;
            self.waiters.wake(&key);
            return released;
        };
        let acquire = async {
            match self.proposer.submit(next, Box::new(())).await {
                Ok(Outcome::Contended) | Err(_) => false,
                Ok(outcome) => {
                    let acquired = matches!(outcome, Outcome::Put { .. });
                    drop(sender.send(outcome));
                    acquired
                }
            }
        };
        let (released, acquired) = futures::future::join(release, acquire).await;
        if !acquired {
            self.waiters.wake(&key);
        }
        released
    }

    /// The number of requests that wait here for the lock with this key.
    pub fn waiters_of(&self, key: &Bytes) -> usize {
        let oldest = (key.clone(), Priority { began_ms: 0, nonce: 0 });
        self.waiters
            .queues
            .lock()
            .range(oldest..)
            .take_while(|((lock_key, _), _)| lock_key == key)
            .count()
    }

    /// The number of requests that wait for a lock here.
    pub fn lock_waiters(&self) -> usize {
        self.waiters.count.load(Ordering::SeqCst)
    }
}
