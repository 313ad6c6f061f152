//! Wrappers for fallible exports: they wait for operations, and convert errors and panics to `distkv_error`.

use std::ptr;
use std::time::Duration;

use kvcore::api::{Bytes, Entry, Op, Result, may_wait};

use crate::bytes::distkv_bytes;
use crate::error::distkv_error;
use crate::handles::{self, Out};
use crate::unwind::catch;

/// Runs a fallible export. Returns null on success.
pub(crate) fn call(work: impl FnOnce() -> Result<()>) -> *mut distkv_error {
    catch(work)
        .map_or_else(|error| handles::into_raw(distkv_error::new(error)), |()| ptr::null_mut())
}

/// Runs an export that returns a new handle through the required argument `out`.
pub(crate) fn output<T>(
    out: *mut *mut T,
    name: &'static str,
    create: &dyn Fn() -> Result<T>,
) -> *mut distkv_error {
    nullable_output(out, name, &|| create().map(Some))
}

/// Like [`output`], but the handle is null if `create` returns `None`.
pub(crate) fn nullable_output<T>(
    out: *mut *mut T,
    name: &'static str,
    create: &dyn Fn() -> Result<Option<T>>,
) -> *mut distkv_error {
    call(|| {
        let out = Out::required(out, name, ptr::null_mut())?;
        out.set(create()?.map_or(ptr::null_mut(), handles::into_raw));
        Ok(())
    })
}

/// Runs an export that returns a number or flag through `out`, which may be null. After an error it is 0 or false.
pub(crate) fn scalar_output<T: Default>(
    out: *mut T,
    work: impl FnOnce() -> Result<T>,
) -> *mut distkv_error {
    call(|| {
        let out = Out::optional(out, T::default());
        out.set(work()?);
        Ok(())
    })
}

/// Runs an export that returns a buffer through the required argument `out`.
pub(crate) fn bytes_output<T: Into<Bytes>>(
    out: *mut *mut distkv_bytes,
    name: &'static str,
    work: impl Fn() -> Result<T>,
) -> *mut distkv_error {
    output(out, name, &|| Ok(distkv_bytes::new(work()?.into())))
}

/// Like [`bytes_output`], but a null `out` discards the buffer.
pub(crate) fn optional_bytes_output<T: Into<Bytes>>(
    out: *mut *mut distkv_bytes,
    work: impl FnOnce() -> Result<T>,
) -> *mut distkv_error {
    call(|| {
        let out = Out::optional(out, ptr::null_mut());
        let result = work()?;
        out.set_with(|| handles::into_raw(distkv_bytes::new(result.into())));
        Ok(())
    })
}

/// Runs an export that reads one key. `found` and `revision` may be null.
pub(crate) fn entry_output(
    found: *mut bool,
    value: *mut *mut distkv_bytes,
    revision: *mut u64,
    read: impl FnOnce() -> Result<Option<Entry>>,
) -> *mut distkv_error {
    call(|| {
        let found = Out::optional(found, false);
        let revision = Out::optional(revision, 0);
        let value = Out::required(value, "value", ptr::null_mut())?;
        if let Some(entry) = read()? {
            found.set(true);
            revision.set(entry.revision);
            value.set(handles::into_raw(distkv_bytes::from_entry(entry)));
        }
        Ok(())
    })
}

/// Starts an operation and waits for its result. In a callback, returns `WouldDeadlock` without starting it.
pub(crate) fn wait<T: Send + 'static>(start: impl FnOnce() -> Result<Op<T>>) -> Result<T> {
    may_wait()?;
    start()?.wait()
}

/// Returns whether an operation completed within `timeout_ms` (0 for no limit), and cancels it if not.
pub(crate) fn wait_for(start: impl FnOnce() -> Result<Op<()>>, timeout_ms: u32) -> Result<bool> {
    if timeout_ms == 0 {
        return wait(start).map(|()| true);
    }
    may_wait()?;
    let op = start()?;
    let done = op.wait_for(Duration::from_millis(timeout_ms.into()));
    if done.is_none() {
        op.cancel();
    }
    done.transpose().map(|done| done.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::DISTKV_INTERNAL;
    use crate::outcome::outcome;
    use crate::unwind::catch_or;

    extern "C" fn an_export_that_panics() -> *mut distkv_error {
        call(|| panic!("on purpose"))
    }

    extern "C" fn an_accessor_that_panics() -> i32 {
        catch_or(-1, || panic!("on purpose"))
    }

    #[test]
    fn a_panic_becomes_an_error() {
        let (code, message) = outcome(an_export_that_panics());
        assert_eq!(code, DISTKV_INTERNAL);
        assert_eq!(message, "a call panicked panic=`on purpose`");
        assert_eq!(an_accessor_that_panics(), -1);
    }
}
