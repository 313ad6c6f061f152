//! `distkv_transaction`: exports to run, commit and abort transactions.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_void;
use std::ptr;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Bytes, Consistency, Entry, Error, Expiry, Kind, Op, Pair, Result, Transaction};

use crate::answers::{Answer, distkv_answers};
use crate::bytes::{distkv_bytes, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Slot;
use crate::many::KEYS_TO_READ;
use crate::options::distkv_options;
use crate::{bytes, guard, handles, unwind};

/// One attempt of a strictly serializable transaction. It buffers writes until the commit, and its reads see
/// them. Once it is committed or aborted, calls on it return DISTKV_CLOSED. May be used from any number of threads
/// at once.
pub struct distkv_transaction {
    attempt: Slot<Transaction>,
    /// Whether `distkv_transact` commits it, so that the caller must not.
    borrowed: bool,
}

impl distkv_transaction {
    fn new(attempt: Transaction) -> Result<distkv_transaction> {
        let attempt = Slot::new("transaction", attempt)?;
        Ok(distkv_transaction { attempt, borrowed: false })
    }

    pub(crate) fn get(transaction: *const distkv_transaction) -> Result<Transaction> {
        handles::with_ref(transaction, "transaction", |transaction| transaction.attempt.get())
    }

    /// The attempt, if the caller may end it.
    fn owned(&self) -> Result<Transaction> {
        if self.borrowed {
            let message = "distkv_transact ends this transaction; return from the function instead";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        self.attempt.get()
    }
}

/// The body of a transaction. Returns NULL to commit, or an error to commit nothing: one from a failed call, or
/// its own from distkv_error_new. The library takes ownership of that error. The function may run several times,
/// so it should have no side effects other than setting `user_data`. It must return, and not leave by longjmp or a
/// C++ exception. `transaction` is valid until it returns; do not commit, abort or free it.
pub type distkv_transaction_body = Option<
    extern "C" fn(
        transaction: *const distkv_transaction,
        user_data: *mut c_void,
    ) -> *mut distkv_error,
>;

/// Runs a function in a transaction and commits its writes atomically. After a conflict it runs the function
/// again, until the timeout. For an asynchronous transaction, use distkv_client_begin_transaction.
///
/// @param body      The function. It is called on the calling thread.
/// @param user_data Passed to it. May be NULL.
/// @param options   Call options (timeout, which covers all attempts), NULL for the client's defaults. Read during
///                  the call only.
/// @return NULL if it committed; the error that `body` returned; or as distkv_transaction_commit. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transact(
    client: *const distkv_client,
    body: distkv_transaction_body,
    user_data: *mut c_void,
    options: *const distkv_options,
) -> *mut distkv_error {
    let outcome = unwind::catch(|| {
        let client = distkv_client::get(client)?;
        let body = body.ok_or_else(|| handles::null_argument("body"))?;
        let run = |attempt: &Transaction| -> Result<(), distkv_error> {
            let transaction =
                distkv_transaction { borrowed: true, ..distkv_transaction::new(attempt.clone())? };
            match handles::from_raw(body(&raw const transaction, user_data)) {
                Some(error) => Err(*error),
                None => Ok(()),
            }
        };
        Ok(client.transact(run, distkv_options::for_plain_write(options)?))
    });
    let outcome = outcome.unwrap_or_else(|error| Err(error.into()));
    outcome.map_or_else(handles::into_raw, |()| ptr::null_mut())
}

/// Begins the first attempt of a transaction whose retry loop the caller runs. End it with
/// distkv_transaction_commit or distkv_transaction_abort. Does not block.
///
/// @param options     Call options (timeout, which covers all attempts), NULL for the client's defaults. Read
///                    during the call only.
/// @param transaction Receives the transaction, NULL on failure. Free it with distkv_transaction_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as a condition or a weaker consistency among the options),
/// DISTKV_CLOSED, DISTKV_FORKED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_begin_transaction(
    client: *const distkv_client,
    options: *const distkv_options,
    transaction: *mut *mut distkv_transaction,
) -> *mut distkv_error {
    guard::output(transaction, "transaction", &|| {
        let client = distkv_client::get(client)?;
        let attempt = client.begin_transaction(distkv_options::for_plain_write(options)?)?;
        distkv_transaction::new(attempt)
    })
}

/// Reads a key in a transaction. An absent key is not an error.
///
/// @param key   1 byte to 16 KiB. Borrowed for the call.
/// @param found Receives whether the key has a value, false on failure. May be NULL.
/// @param value Receives the value, NULL if the key is absent and on failure; an empty value is not NULL. Free it
///              with distkv_bytes_free.
/// @return As distkv_client_get; DISTKV_TOO_LARGE also above the limits of a transaction. Return the error from
/// the body, or abort the transaction. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_get(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    found: *mut bool,
    value: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    let read = || guard::wait(|| get(transaction, key)).map(entry);
    guard::entry_output(found, value, ptr::null_mut(), read)
}

/// Asynchronous form of distkv_transaction_get, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_value returns its result, with revision 0. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_get_async(
    transaction: *const distkv_transaction,
    key: distkv_slice,
) -> *mut distkv_future {
    distkv_future::begin(|| get(transaction, key), |value| Ok(entry(value)))
}

fn get(transaction: *const distkv_transaction, key: distkv_slice) -> Result<Op<Option<Bytes>>> {
    Ok(distkv_transaction::get(transaction)?.get(bytes::copy(key, "key", KEY_BYTES)?))
}

/// Reads in a transaction report no revision, because a buffered write has none.
fn entry(value: Option<Bytes>) -> Option<Entry> {
    value.map(|value| Entry { value, revision: 0, consistency: Consistency::Linearizable })
}

/// Reads many keys in a transaction.
///
/// @param keys    `count` keys, each 1 byte to 16 KiB. Borrowed for the call. May be NULL if `count` is 0.
/// @param count   How many keys: 0 to 10,000.
/// @param answers Receives one result per key, in order, NULL on failure. There are no per-key errors, and
///                revisions are 0. Free it with distkv_answers_free.
/// @return As distkv_transaction_get.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_get_many(
    transaction: *const distkv_transaction,
    keys: *const distkv_slice,
    count: usize,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| {
        Ok(values(guard::wait(|| get_many(transaction, keys, count))?))
    })
}

/// Asynchronous form of distkv_transaction_get_many, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_get_many_async(
    transaction: *const distkv_transaction,
    keys: *const distkv_slice,
    count: usize,
) -> *mut distkv_future {
    distkv_future::begin(|| get_many(transaction, keys, count), |found| Ok(values(found)))
}

fn get_many(
    transaction: *const distkv_transaction,
    keys: *const distkv_slice,
    count: usize,
) -> Result<Op<Vec<Option<Bytes>>>> {
    Ok(distkv_transaction::get(transaction)?.get_many(KEYS_TO_READ.copy(keys, count)?))
}

fn values(found: Vec<Option<Bytes>>) -> distkv_answers {
    distkv_answers::new(found.into_iter().map(|value| Ok(entry(value))).collect(), Answer::Read)
}

/// Reads a whole key range in a transaction. The commit conflicts if a key in the part that was read has been
/// added, changed or deleted since.
///
/// @param options The scan's settings (prefix, start, end, after, reverse, limit, keys_only), NULL for all keys.
///                Read during the call only.
/// @param answers Receives all pairs, in order, NULL on failure. distkv_answers_key and distkv_answers_value read
///                them; revisions are 0. Free it with distkv_answers_free.
/// @return As distkv_transaction_get.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_scan(
    transaction: *const distkv_transaction,
    options: *const distkv_options,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| Ok(pairs(guard::wait(|| scan(transaction, options))?)))
}

/// Asynchronous form of distkv_transaction_scan, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_scan_async(
    transaction: *const distkv_transaction,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| scan(transaction, options), |found| Ok(pairs(found)))
}

fn scan(
    transaction: *const distkv_transaction,
    options: *const distkv_options,
) -> Result<Op<Vec<(Bytes, Bytes)>>> {
    Ok(distkv_transaction::get(transaction)?.scan(distkv_options::for_scan(options)))
}

fn pairs(found: Vec<(Bytes, Bytes)>) -> distkv_answers {
    let pairs = found.into_iter().map(|(key, value)| Ok(Pair { key, value, revision: 0 }));
    distkv_answers::new(pairs.collect(), Answer::Scanned)
}

/// Buffers a put until the commit. Does not block.
///
/// @param key   1 byte to 16 KiB. Copied.
/// @param value 0 bytes to 8 MiB. Copied.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE, DISTKV_CLOSED, DISTKV_FORKED. After a failure the
/// commit fails too. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_put(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    value: distkv_slice,
) -> *mut distkv_error {
    write(transaction, |attempt| {
        attempt.put(
            bytes::copy(key, "key", KEY_BYTES)?,
            bytes::copy(value, "value", VALUE_BYTES)?,
            Expiry::Never,
        )
    })
}

/// Buffers a delete until the commit. Does not block.
///
/// @param key 1 byte to 16 KiB. Copied.
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_delete(
    transaction: *const distkv_transaction,
    key: distkv_slice,
) -> *mut distkv_error {
    write(transaction, |attempt| attempt.delete(bytes::copy(key, "key", KEY_BYTES)?))
}

/// Adds to a key's integer at the commit, without reading it, so transactions that only add to a key do not
/// conflict. An absent key counts as 0, and the key keeps its TTL or lease. The commit returns
/// DISTKV_INVALID_ARGUMENT if the value is no integer or the sum overflows. Does not block.
///
/// @param key 1 byte to 16 KiB. Copied.
/// @param by  May be negative.
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_add(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    by: i64,
) -> *mut distkv_error {
    write(transaction, |attempt| attempt.add(bytes::copy(key, "key", KEY_BYTES)?, by))
}

/// Buffers a write. If that fails, so does the commit.
pub(crate) fn write(
    transaction: *const distkv_transaction,
    write: impl FnOnce(Transaction) -> Result<()>,
) -> *mut distkv_error {
    guard::call(|| {
        let attempt = distkv_transaction::get(transaction)?;
        // The core does not see a write whose arguments cannot be copied.
        write(attempt.clone()).inspect_err(|error| attempt.fail(error.duplicate()))
    })
}

/// Commits a transaction from distkv_client_begin_transaction. The handle must still be freed.
///
/// @param next Receives NULL if the transaction committed, and on failure. After a conflict it receives the next
///             attempt: repeat the reads and writes on it, and free it with distkv_transaction_free.
/// @return As distkv_client_put; DISTKV_CONFLICT if conflicts last until the timeout; the error of an earlier failed write. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_commit(
    transaction: *const distkv_transaction,
    next: *mut *mut distkv_transaction,
) -> *mut distkv_error {
    guard::nullable_output(next, "next", &|| next_attempt(guard::wait(|| commit(transaction))?))
}

/// Asynchronous form of distkv_transaction_commit. The transaction may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_get_transaction returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_commit_async(
    transaction: *const distkv_transaction,
) -> *mut distkv_future {
    distkv_future::begin(|| commit(transaction), next_attempt)
}

fn commit(transaction: *const distkv_transaction) -> Result<Op<Option<Transaction>>> {
    handles::with_ref(transaction, "transaction", |transaction| {
        Ok(transaction.owned()?.finish(true))
    })
}

/// Ends a transaction from distkv_client_begin_transaction without writing, and checks that its reads were
/// consistent. Call it before acting on a failure that depends on those reads. The handle must still be freed.
///
/// @param next Receives NULL if the reads were consistent, and on failure. Otherwise it receives the next attempt,
///             as from distkv_transaction_commit.
/// @return As distkv_client_get; DISTKV_CONFLICT if conflicts last until the timeout. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_abort(
    transaction: *const distkv_transaction,
    next: *mut *mut distkv_transaction,
) -> *mut distkv_error {
    guard::nullable_output(next, "next", &|| next_attempt(guard::wait(|| abort(transaction))?))
}

/// Asynchronous form of distkv_transaction_abort. The transaction may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_get_transaction returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_abort_async(
    transaction: *const distkv_transaction,
) -> *mut distkv_future {
    distkv_future::begin(|| abort(transaction), next_attempt)
}

fn abort(transaction: *const distkv_transaction) -> Result<Op<Option<Transaction>>> {
    handles::with_ref(transaction, "transaction", |transaction| Ok(transaction.owned()?.abort()))
}

/// Takes the result of distkv_transaction_commit_async or distkv_transaction_abort_async. Blocks until the future
/// is complete.
///
/// @param next Receives the next attempt after a conflict, otherwise NULL. Free it with distkv_transaction_free.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_transaction(
    future: *const distkv_future,
    next: *mut *mut distkv_transaction,
) -> *mut distkv_error {
    guard::nullable_output(next, "next", &|| distkv_future::take(future))
}

fn next_attempt(next: Option<Transaction>) -> Result<Option<distkv_transaction>> {
    next.map(distkv_transaction::new).transpose()
}

/// Frees a transaction without blocking. If no commit was started, nothing is written. NULL does nothing; neither
/// does a transaction created before a fork, in the child. No other thread may be using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_free(transaction: *mut distkv_transaction) {
    handles::free(transaction, |transaction| transaction.attempt.destroy(|_| Ok(())));
}
