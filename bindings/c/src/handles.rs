//! Opaque handles, output arguments and closable slots.
//!
//! These functions take raw pointers but are not marked `unsafe`: they are called by exports on behalf of C, and
//! Rust cannot prove their precondition (a pointer is null, or was created here and not yet freed). The header
//! documents that precondition for C callers.
#![allow(unsafe_code, reason = "dereferences handles")]

use std::ffi::c_void;
use std::ptr::NonNull;

use kvcore::api::{Error, Kind, Result, may_wait};
use parking_lot::{Mutex, RwLock};

use crate::process::Process;
use crate::unwind;

/// Boxes a value as a handle. [`from_raw`] reclaims it.
pub(crate) fn into_raw<T>(value: T) -> *mut T {
    Box::into_raw(Box::new(value))
}

/// Reclaims ownership of a handle. Null is `None`.
pub(crate) fn from_raw<T>(handle: *mut T) -> Option<Box<T>> {
    // SAFETY: not null, so by contract it came from `into_raw` and is reclaimed only once.
    NonNull::new(handle).map(|handle| unsafe { Box::from_raw(handle.as_ptr()) })
}

/// Borrows the target of a nullable handle.
pub(crate) fn with_optional<T, R>(handle: *const T, f: impl FnOnce(Option<&T>) -> R) -> R {
    // SAFETY: null, or by contract it came from `into_raw`, is not freed during the call, and is not mutated by
    // another thread (shared handles change only through atomics and locks).
    f(unsafe { handle.as_ref() })
}

/// Runs an accessor export. Returns `default` if the handle is null or `get` panics.
pub(crate) fn read<T, R: Copy>(handle: *const T, default: R, get: impl FnOnce(&T) -> R) -> R {
    unwind::catch_or(default, || with_optional(handle, |value| value.map_or(default, get)))
}

/// Runs a destructor export. Does nothing if the handle is null.
pub(crate) fn free<T>(handle: *mut T, destroy: impl FnOnce(Box<T>)) {
    unwind::catch_or((), || from_raw(handle).map_or((), destroy));
}

/// Borrows the target of a handle. Returns `InvalidArgument` if it is null.
pub(crate) fn with_ref<T, R>(
    handle: *const T,
    name: &'static str,
    f: impl FnOnce(&T) -> Result<R>,
) -> Result<R> {
    with_optional(handle, |value| value.ok_or_else(|| null_argument(name)).and_then(f))
}

/// Like [`with_ref`], but borrows mutably. Only for handles that one thread uses at a time.
pub(crate) fn with_mut<T, R>(
    handle: *mut T,
    name: &'static str,
    f: impl FnOnce(&mut T) -> Result<R>,
) -> Result<R> {
    // SAFETY: as in `with_optional`, and by contract no other thread uses it at the same time.
    unsafe { handle.as_mut() }.ok_or_else(|| null_argument(name)).and_then(f)
}

/// The error for a required argument that is null.
pub(crate) fn null_argument(name: &'static str) -> Error {
    Error::new(Kind::InvalidArgument, "argument is null").with("argument", name)
}

/// An output argument.
pub(crate) struct Out<T>(Option<NonNull<T>>);

impl<T> Out<T> {
    /// Initializes the output to `empty`, so that the caller never reads a stale value after an error. Returns
    /// `InvalidArgument` if the pointer is null.
    pub(crate) fn required(pointer: *mut T, name: &'static str, empty: T) -> Result<Out<T>> {
        if pointer.is_null() {
            return Err(null_argument(name));
        }
        Ok(Out::optional(pointer, empty))
    }

    /// Like `required`, but a null pointer discards the result.
    pub(crate) fn optional(pointer: *mut T, empty: T) -> Out<T> {
        let mut out = Out(NonNull::new(pointer));
        out.write(empty);
        out
    }

    pub(crate) fn set(mut self, value: T) {
        self.write(value);
    }

    /// Like `set`, for a result that the caller must free. It is not created if the pointer is null.
    pub(crate) fn set_with(self, make: impl FnOnce() -> T) {
        if self.0.is_some() {
            self.set(make());
        }
    }

    fn write(&mut self, value: T) {
        if let Some(pointer) = self.0 {
            // SAFETY: by contract it points to a `T` that the caller does not access during the call. The old value
            // may be uninitialized, so it is not dropped.
            unsafe { pointer.write(value) };
        }
    }
}

/// A callback's context pointer. The library never dereferences it.
pub(crate) struct UserData(*mut c_void);

// SAFETY: the library only passes the pointer on. The caller must make its target usable from the callback's thread,
// which the header documents.
unsafe impl Send for UserData {}

impl UserData {
    pub(crate) fn new(user_data: *mut c_void) -> UserData {
        UserData(user_data)
    }

    pub(crate) fn get(&self) -> *mut c_void {
        self.0
    }
}

/// A resource that belongs to one process, and can be closed before it is freed.
pub(crate) struct Slot<T> {
    process: Process,
    name: &'static str,
    resource: RwLock<Option<T>>,
    closing: Mutex<()>,
}

impl<T: Clone> Slot<T> {
    /// Creates an open slot; `name` appears in errors. Returns `Internal` if the fork handler cannot be registered.
    pub(crate) fn new(name: &'static str, value: T) -> Result<Slot<T>> {
        Ok(Slot {
            process: Process::current()?,
            name,
            resource: RwLock::new(Some(value)),
            closing: Mutex::new(()),
        })
    }

    /// Returns a clone of the resource, so that another thread may close the slot concurrently.
    ///
    /// # Errors
    /// `Closed`; `Forked` in a forked child.
    pub(crate) fn get(&self) -> Result<T> {
        self.check_process()?;
        self.resource.read().clone().ok_or_else(|| {
            Error::new(Kind::Closed, "the handle was closed").with("handle", self.name)
        })
    }

    /// Empties the slot and closes the resource. A concurrent close waits for the first and succeeds. A callback must
    /// not wait, because the first close may be waiting for the callback.
    ///
    /// # Errors
    /// `Forked`; the error of `close`; `WouldDeadlock` in a callback during a concurrent close. `WouldDeadlock`
    /// leaves the slot unchanged.
    pub(crate) fn close(&self, close: impl FnOnce(T) -> Result<()>) -> Result<()> {
        self.check_process()?;
        let _closing = match may_wait() {
            Ok(()) => self.closing.lock(),
            Err(would_deadlock) => self.closing.try_lock().ok_or(would_deadlock)?,
        };
        // A separate statement, so that the lock is released before `close`, which may be slow.
        let taken = self.resource.write().take();
        let Some(taken) = taken else { return Ok(()) };
        let closed = close(taken.clone());
        if closed.as_ref().is_err_and(|error| error.kind() == Kind::WouldDeadlock) {
            // The resource is still open.
            *self.resource.write() = Some(taken);
        }
        closed
    }

    /// Like `close`, but in a callback it succeeds without waiting for a concurrent close.
    pub(crate) fn close_callback_safe(&self, close: impl FnOnce(T) -> Result<()>) -> Result<()> {
        match self.close(close) {
            Err(error) if error.kind() == Kind::WouldDeadlock => Ok(()),
            closed => closed,
        }
    }

    /// Closes the resource if it is open. A forked child leaks it instead: its threads are gone, and its locks may be
    /// held forever.
    pub(crate) fn destroy(self, close: impl FnOnce(T) -> Result<()>) {
        if self.process.is_current() {
            // Callers that need the result close explicitly.
            drop(self.close(close));
        } else {
            std::mem::forget(self);
        }
    }

    fn check_process(&self) -> Result<()> {
        // Must precede locking: in a forked child, a lock's holder may no longer exist.
        if self.process.is_current() {
            return Ok(());
        }
        Err(Error::new(
            Kind::Forked,
            "the handle was made before a fork; open a new one in the child",
        )
        .with("handle", self.name))
    }
}

#[cfg(test)]
#[path = "handles_test.rs"]
mod tests;
