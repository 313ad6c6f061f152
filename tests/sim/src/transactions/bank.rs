//! The bank workload as backups use it: its timing, extra transfers, and the check of its total.

use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{Bytes, Client};
use rand::rngs::SmallRng;

use super::accounts::Accounts;
use super::caller::{Caller, begin, decode, text};
use super::history::{Method, Outcome, Record, Value, Values};
use super::workload::Workload;
use super::{PERIOD, Run, SCHEDULE};

/// The index of the bank in [`WORKLOADS`](super::WORKLOADS).
const BANK: usize = 1;

/// Access to the history of the bank workload from another thread.
pub struct Bank(pub(super) Arc<[Run]>);

impl Bank {
    /// When the first burst of transfers after that time begins.
    pub fn next_burst(after: Duration) -> Duration {
        let mut bursts = (after.as_nanos() / PERIOD.as_nanos()) as usize + 1..;
        PERIOD * bursts.find(|burst| SCHEDULE[burst % SCHEDULE.len()] == BANK).unwrap() as u32
    }

    /// Attempts one transfer, and records it.
    pub fn transfer(&self, client: &Client, random: &mut SmallRng) {
        Caller { client, random, run: &self.0[BANK] }.update();
    }

    /// The values of all accounts among these pairs.
    ///
    /// # Errors
    /// If their total is wrong.
    pub fn balances<'a>(
        pairs: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
    ) -> Result<Values, String> {
        let (prefix, keys) = Accounts::Bank.keys(0);
        let mut values: Values = keys.unwrap().into_iter().map(|key| (key, Value::new())).collect();
        let accounts = pairs.filter(|(key, _)| key.starts_with(prefix.as_bytes()));
        values.extend(accounts.map(|(key, value)| (text(key), decode(value))));
        Accounts::Bank.check_total(&values).map_err(|reason| format!("{reason}: {values:?}"))?;
        Ok(values)
    }

    /// Checks the total of a backup, and records it as a read of all accounts. The check of the history then requires it to
    /// have every write that was acknowledged before `invoked`.
    pub fn audit<'a>(
        &self,
        pairs: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
        invoked: Duration,
    ) -> Result<(), String> {
        let reads = Bank::balances(pairs)?;
        let outcome = Outcome::Committed;
        self.0[BANK].history().push(Record { invoked, reads, outcome, ..begin(Method::Backup) });
        Ok(())
    }
}
