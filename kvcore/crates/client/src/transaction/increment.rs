//! Sums inside a transaction: an increment is a read and a buffered write, and an add only a write.

use bytes::Bytes;
use kvcore_types::Result;
use kvcore_types::expiry::TtlOptions;

use super::{Transaction, ended};

impl Transaction {
    /// Adds to the integer that a key holds, and returns the sum. By default the key keeps its expiry.
    ///
    /// # Errors
    /// `InvalidArgument` as for [`AsyncClient::increment`](crate::AsyncClient::increment); as
    /// [`get_many`](Transaction::get_many) and [`write`](Transaction::write). Each also fails the commit.
    pub async fn increment(&self, key: Bytes, by: i64, options: TtlOptions) -> Result<i64> {
        let sum = async {
            let expiry = options.for_increment()?;
            self.get_many(std::slice::from_ref(&key)).await?;
            // Under one lock, because other increments of this attempt may run at the same time.
            self.with(|buffer| buffer.increment(key, by, expiry))
        };
        sum.await.inspect_err(|error| self.fail(error.duplicate()))
    }

    /// Adds to the integer that a key holds when the transaction commits. The key keeps its expiry.
    ///
    /// # Errors
    /// As [`write`](Transaction::write).
    pub fn add(&self, key: Bytes, by: i64) -> Result<()> {
        let mut state = self.state.lock();
        let state = state.as_mut().ok_or_else(ended)?;
        (self.client.limits.check_key(&key))
            .and_then(|()| self.before_write(&mut state.calls))
            .and_then(|()| state.buffer.add(key, by))
            .inspect_err(|error| {
                state.refused.get_or_insert_with(|| error.duplicate());
            })
    }
}
