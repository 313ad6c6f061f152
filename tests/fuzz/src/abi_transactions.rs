//! The calls of the C ABI for transactions, counters and prefixes.

use std::ptr;

use distkv_abi::calls::*;
use distkv_abi::commit::*;
use distkv_abi::transaction::*;

use super::{Handles, code, keep, pick};
use crate::Input;
use crate::arguments::{Keys, slice};

impl Handles {
    pub(super) fn transact(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let future = match input.byte() % 5 {
            0 => {
                distkv_client_increment_async(client, slice(input), input.number() as i64, options)
            }
            1 => distkv_client_count_async(client, slice(input), options),
            2 => {
                // Blocking, so that it cannot delete the key of the final liveness check.
                let prefix = slice(input);
                let all = input.flag();
                code(distkv_client_delete_prefix(client, prefix, all, options, ptr::null_mut()));
                return;
            }
            3 => {
                let checks = distkv_checks_new();
                code(distkv_checks_revision(checks, slice(input), input.byte().into()));
                code(distkv_checks_range(checks, slice(input), slice(input)));
                let future =
                    distkv_client_commit_async(client, checks, pick(&self.batches, input), options);
                distkv_checks_free(checks);
                future
            }
            _ => {
                let mut transaction = ptr::null_mut();
                code(distkv_client_begin_transaction(client, options, &raw mut transaction));
                for _ in 0..input.byte() % 8 {
                    self.use_transaction(transaction, input);
                }
                return distkv_transaction_free(transaction);
            }
        };
        self.futures.push(future);
    }

    /// One call on a transaction, which may be null or have ended.
    fn use_transaction(&mut self, transaction: *mut distkv_transaction, input: &mut Input<'_>) {
        let mut answers = ptr::null_mut();
        let mut next = ptr::null_mut();
        let error = match input.byte() % 7 {
            0 => return self.futures.push(distkv_transaction_get_async(transaction, slice(input))),
            1 => {
                let keys = Keys::new(input);
                distkv_transaction_get_many(transaction, keys.first(), keys.count, &raw mut answers)
            }
            2 => distkv_transaction_scan(transaction, pick(&self.options, input), &raw mut answers),
            3 => distkv_transaction_put(transaction, slice(input), slice(input)),
            4 => distkv_transaction_delete(transaction, slice(input)),
            5 => distkv_transaction_commit(transaction, &raw mut next),
            _ => distkv_transaction_abort(transaction, &raw mut next),
        };
        keep(&mut self.answers, answers, error);
        distkv_transaction_free(next);
    }
}
