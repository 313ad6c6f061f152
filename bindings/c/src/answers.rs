//! `distkv_answers`: the per-key results of a multi-key call or a scan page.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore::api::{Changed, Entry, Error, Kind, Misuse, Pair, Result};

use crate::bytes::distkv_slice;
use crate::error::distkv_error;
use crate::{guard, handles};

/// The results of a multi-key call: one per key, change or scanned pair, in order and indexed from 0. Owned by
/// the caller, who frees it with distkv_answers_free; it depends on no other handle. May be read from any
/// thread.
pub struct distkv_answers {
    results: Vec<Result<Answer>>,
    writes: bool,
    /// Whether the caller has been given one of the failures.
    reported: AtomicBool,
}

/// The result for one key.
pub(crate) enum Answer {
    Read(Option<Entry>),
    Changed(Changed),
    Scanned(Pair),
}

impl distkv_answers {
    pub(crate) fn new<T>(results: Vec<Result<T>>, answer: impl Fn(T) -> Answer) -> distkv_answers {
        let results = results.into_iter().map(|result| result.map(&answer)).collect();
        distkv_answers { results, writes: false, reported: AtomicBool::new(false) }
    }

    pub(crate) fn of_writes(results: Vec<Result<Changed>>) -> distkv_answers {
        distkv_answers { writes: true, ..distkv_answers::new(results, Answer::Changed) }
    }

    /// Fails if every key has. Only a call by partition can fail for some.
    pub(crate) fn unless_all_failed(self) -> Result<distkv_answers> {
        if self.results.iter().all(Result::is_err) {
            self.check()?;
        }
        Ok(self)
    }

    fn report(&self, error: &Error) -> Error {
        self.reported.store(true, Ordering::Relaxed);
        error.duplicate()
    }

    fn check(&self) -> Result<()> {
        let mut results = self.results.iter().enumerate();
        let Some((index, Err(error))) = results.find(|(_, result)| result.is_err()) else {
            return Ok(());
        };
        let error = self.report(error).with("index", index);
        let applied = |result: &Result<Answer>| match result {
            Ok(_) => true,
            Err(error) => error.kind().maybe_applied(),
        };
        Err(if self.writes && self.results.iter().any(applied) {
            error.partly_applied()
        } else {
            error
        })
    }

    fn has_ignored_failure(&self) -> bool {
        !self.reported.load(Ordering::Relaxed) && self.results.iter().any(Result::is_err)
    }
}

/// Returns the number of results. 0 if `answers` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_len(answers: *const distkv_answers) -> usize {
    handles::read(answers, 0, |answers| answers.results.len())
}

/// Returns the error of one result, as the single-key call would report it. Each call allocates a new error;
/// free it with distkv_error_free.
///
/// @param index Zero-based index of the result.
/// @return NULL if the key was read or the change was made; else what distkv_client_get, distkv_client_put or
/// distkv_client_delete return; DISTKV_INVALID_ARGUMENT also if `answers` is NULL or the index is out of range.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_error(
    answers: *const distkv_answers,
    index: usize,
) -> *mut distkv_error {
    guard::call(|| {
        handles::with_ref(answers, "answers", |answers| match answers.results.get(index) {
            Some(Ok(_)) => Ok(()),
            Some(Err(error)) => Err(answers.report(error)),
            None => Err(Error::new(
                Kind::InvalidArgument,
                "there is no such answer: index out of range",
            )
            .with("index", index)
            .with("answers", answers.results.len())),
        })
    })
}

/// Fails unless every key was read or changed. Only a call with distkv_options_set_by_partition can succeed for
/// some keys and fail for others; it then returns NULL, so call this or distkv_answers_error afterwards.
///
/// @return NULL, or a new error for the first failed result. If other writes may have been applied, it says so, and a
/// retryable one becomes DISTKV_TIMEOUT. DISTKV_INVALID_ARGUMENT if `answers` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_check(answers: *const distkv_answers) -> *mut distkv_error {
    guard::call(|| handles::with_ref(answers, "answers", distkv_answers::check))
}

/// Returns the key of a scan result; empty for other results. Borrowed; do not free it. Valid until
/// distkv_answers_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_key(answers: *const distkv_answers, index: usize) -> distkv_slice {
    read(answers, index, distkv_slice::empty(), |answer| match answer {
        Answer::Scanned(pair) => distkv_slice::borrowed(&pair.key),
        Answer::Read(_) | Answer::Changed(_) => distkv_slice::empty(),
    })
}

/// Returns whether a read found the key; always true for scan results. false for an absent key, a change, an
/// error, and if the index is out of range. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_found(answers: *const distkv_answers, index: usize) -> bool {
    read(answers, index, false, |answer| {
        matches!(answer, Answer::Read(Some(_)) | Answer::Scanned(_))
    })
}

/// The value of a key that was read; empty wherever distkv_answers_found is false, and in a keys-only scan.
/// Borrowed; do not free it. Valid until distkv_answers_free, also when the client or node is gone. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_value(
    answers: *const distkv_answers,
    index: usize,
) -> distkv_slice {
    read(answers, index, distkv_slice::empty(), |answer| match answer {
        Answer::Read(Some(entry)) => distkv_slice::borrowed(&entry.value),
        Answer::Scanned(pair) => distkv_slice::borrowed(&pair.value),
        Answer::Read(None) | Answer::Changed(_) => distkv_slice::empty(),
    })
}

/// The revision of the value that was read or put; 0 for an absent key, a delete, an error, and if the index is
/// out of range. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_revision(answers: *const distkv_answers, index: usize) -> u64 {
    read(answers, index, 0, |answer| match answer {
        Answer::Read(Some(entry)) => entry.revision,
        Answer::Scanned(pair) => pair.revision,
        Answer::Changed(Changed::Put { revision }) => *revision,
        Answer::Read(None) | Answer::Changed(Changed::Deleted { .. }) => 0,
    })
}

/// Returns whether a deleted key existed; false for other results. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_existed(answers: *const distkv_answers, index: usize) -> bool {
    read(answers, index, false, |answer| {
        matches!(answer, Answer::Changed(Changed::Deleted { existed: true }))
    })
}

/// Returns the consistency level of the read, one of the DISTKV_CONSISTENCY_ constants: the requested level or
/// stronger; a newer library may return one that this header does not know. -1 wherever distkv_answers_found is
/// false, and for scan results. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_consistency(
    answers: *const distkv_answers,
    index: usize,
) -> c_int {
    read(answers, index, -1, |answer| match answer {
        Answer::Read(Some(entry)) => entry.consistency.number() as c_int,
        Answer::Read(None) | Answer::Changed(_) | Answer::Scanned(_) => -1,
    })
}

/// Frees the results and invalidates the slices borrowed from them. NULL does nothing. No other thread may be
/// using them. The first time that a process frees results with a failure that it has not asked for, it gets a warning.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_answers_free(answers: *mut distkv_answers) {
    handles::free(answers, |answers| {
        if answers.has_ignored_failure() {
            Misuse::IgnoredFailure.warn();
        }
    });
}

fn read<T: Copy>(
    answers: *const distkv_answers,
    index: usize,
    default: T,
    read: impl FnOnce(&Answer) -> T,
) -> T {
    handles::read(answers, default, |answers| match answers.results.get(index) {
        Some(Ok(answer)) => read(answer),
        Some(Err(_)) | None => default,
    })
}

#[cfg(test)]
mod tests {
    use std::ptr;

    use kvcore::api::{Bytes, Consistency};

    use super::*;
    use crate::bytes;
    use crate::call_options::DISTKV_CONSISTENCY_STALE;
    use crate::error::{
        DISTKV_INVALID_ARGUMENT, DISTKV_OK, DISTKV_PERMISSION_DENIED, DISTKV_STORAGE_FULL,
        DISTKV_TIMEOUT, distkv_error_maybe_applied,
    };
    use crate::outcome::code;

    /// Returns found, value, revision, existed and consistency.
    fn fields(answers: *const distkv_answers, index: usize) -> (bool, Bytes, u64, bool, i32) {
        (
            distkv_answers_found(answers, index),
            bytes::copy(distkv_answers_value(answers, index), "value", 100).unwrap(),
            distkv_answers_revision(answers, index),
            distkv_answers_existed(answers, index),
            distkv_answers_consistency(answers, index),
        )
    }

    fn defaults() -> (bool, Bytes, u64, bool, i32) {
        (false, Bytes::new(), 0, false, -1)
    }

    #[test]
    fn accessors_match_the_result_type() {
        let entry = Entry {
            value: Bytes::from_static(b"Vienna"),
            revision: 7,
            consistency: Consistency::Stale,
        };
        let full = || Error::new(Kind::StorageFull, "on purpose");
        let answers = handles::into_raw(distkv_answers::new(
            vec![
                Ok(Answer::Read(Some(entry))),
                Ok(Answer::Read(None)),
                Ok(Answer::Changed(Changed::Put { revision: 8 })),
                Ok(Answer::Changed(Changed::Deleted { existed: true })),
                Ok(Answer::Changed(Changed::Deleted { existed: false })),
                Err(full()),
            ],
            |answer| answer,
        ));
        assert_eq!(distkv_answers_len(answers), 6);
        let vienna = Bytes::from_static(b"Vienna");
        assert_eq!(fields(answers, 0), (true, vienna, 7, false, DISTKV_CONSISTENCY_STALE));
        assert_eq!(fields(answers, 1), defaults());
        assert_eq!(fields(answers, 2), (false, Bytes::new(), 8, false, -1));
        assert_eq!(fields(answers, 3), (false, Bytes::new(), 0, true, -1));
        assert_eq!(fields(answers, 4), defaults());
        assert_eq!(fields(answers, 5), defaults());
        for index in 0..5 {
            assert_eq!(code(distkv_answers_error(answers, index)), DISTKV_OK);
        }
        // The error can be read repeatedly.
        for _ in 0..2 {
            assert_eq!(code(distkv_answers_error(answers, 5)), DISTKV_STORAGE_FULL);
        }
        distkv_answers_free(answers);
    }

    #[test]
    fn the_check_does_not_deny_the_writes_that_were_applied() {
        let check = |answers: distkv_answers| {
            let ignored = answers.has_ignored_failure();
            let checked = code(distkv_answers_check(&raw const answers));
            assert_eq!((ignored, answers.has_ignored_failure()), (checked != DISTKV_OK, false));
            checked
        };
        let put = Changed::Put { revision: 1 };
        let full = || Error::new(Kind::StorageFull, "on purpose");
        assert_eq!(check(distkv_answers::of_writes(vec![Ok(put)])), DISTKV_OK);
        assert_eq!(check(distkv_answers::of_writes(vec![Err(full())])), DISTKV_STORAGE_FULL);
        assert_eq!(check(distkv_answers::of_writes(vec![Err(full()), Ok(put)])), DISTKV_TIMEOUT);
        let denied = vec![Ok(put), Err(Error::new(Kind::PermissionDenied, "on purpose"))];
        let error = handles::into_raw(distkv_error::new(
            distkv_answers::of_writes(denied).check().unwrap_err(),
        ));
        assert!(distkv_error_maybe_applied(error));
        assert_eq!(code(error), DISTKV_PERMISSION_DENIED);
        let read = distkv_answers::new(vec![Ok(None), Err(full())], Answer::Read);
        assert_eq!(check(read), DISTKV_STORAGE_FULL);
    }

    #[test]
    fn null_handle_or_bad_index_returns_defaults() {
        let answers = handles::into_raw(distkv_answers::new(Vec::new(), Answer::Read));
        for handle in [answers.cast_const(), ptr::null()] {
            assert_eq!(distkv_answers_len(handle), 0);
            for index in [0, usize::MAX] {
                assert_eq!(fields(handle, index), defaults());
                assert_eq!(code(distkv_answers_error(handle, index)), DISTKV_INVALID_ARGUMENT);
            }
        }
        distkv_answers_free(answers);
        distkv_answers_free(ptr::null_mut());
    }
}
