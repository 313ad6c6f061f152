//! An increment inside a transaction: a read and a buffered write.

use bytes::Bytes;
use kvcore_types::command::integer;
use kvcore_types::expiry::TtlOptions;
use kvcore_types::{Outcome, Result};

use super::Transaction;
use crate::operations::unexpected;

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
            self.with(|buffer| {
                let refused =
                    |outcome: Outcome| outcome.into_result().err().unwrap_or_else(unexpected);
                let current =
                    buffer.lookup(&key).flatten().map_or(Some(0), |value| integer(&value));
                let current = current.ok_or_else(|| refused(Outcome::NotAnInteger))?;
                let sum = current.checked_add(by).ok_or_else(|| refused(Outcome::Overflow))?;
                buffer.write(key, Some(sum.to_string().into()), expiry).map(|()| sum)
            })
        };
        sum.await.inspect_err(|error| self.fail(error.duplicate()))
    }
}
