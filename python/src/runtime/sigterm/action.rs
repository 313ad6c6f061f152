//! Wraps the action of SIGTERM. Uses `unsafe`.
//!
//! Native code may save a wrapper, and later restore it or call it from its own handler. So each distinct action has its own
//! wrapper function, which stands for that action for the life of the process.

#![allow(unsafe_code, reason = "installs and calls signal handlers")]

use std::ffi::{c_int, c_void};
use std::mem::{transmute, zeroed};
use std::ptr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use libc::{SA_RESETHAND, SA_RESTART, SA_SIGINFO, SIG_DFL, SIG_IGN, SIGTERM, sigaction, siginfo_t};

type Handler = extern "C" fn(c_int, *mut siginfo_t, *mut c_void);

/// All Python handlers are one native function, so few are needed. Further actions stay unwrapped.
const SLOTS: usize = 12;
static WRAPPERS: [Handler; SLOTS] = [
    wrapper::<0>,
    wrapper::<1>,
    wrapper::<2>,
    wrapper::<3>,
    wrapper::<4>,
    wrapper::<5>,
    wrapper::<6>,
    wrapper::<7>,
    wrapper::<8>,
    wrapper::<9>,
    wrapper::<10>,
    wrapper::<11>,
];
static WRAPPED: [OnceLock<sigaction>; SLOTS] = [const { OnceLock::new() }; SLOTS];
static USED: AtomicUsize = AtomicUsize::new(0);

/// The flags that determine how a handler is called.
const CALL_FLAGS: c_int = SA_SIGINFO | SA_RESETHAND;

/// Wraps the current action, unless it is a wrapper.
pub fn wrap() {
    replace(|action| {
        if wrapped_by(&action).is_some() {
            return None;
        }
        let restart = if matches!(action.sa_sigaction, SIG_DFL | SIG_IGN) { SA_RESTART } else { 0 };
        let mut wrapping = action;
        wrapping.sa_sigaction = *WRAPPERS.get(slot_for(action)?)? as usize;
        wrapping.sa_flags = (action.sa_flags & !CALL_FLAGS) | SA_SIGINFO | restart;
        Some(wrapping)
    });
}

/// Removes the wrapper, if it is the current action.
pub fn restore() {
    replace(|mut action| {
        let wrapped = wrapped_by(&action)?;
        action.sa_sigaction = wrapped.sa_sigaction;
        action.sa_flags = (action.sa_flags & !CALL_FLAGS) | (wrapped.sa_flags & CALL_FLAGS);
        Some(action)
    });
}

fn slot_for(action: sigaction) -> Option<usize> {
    let key = |action: &sigaction| (action.sa_sigaction, action.sa_flags & CALL_FLAGS);
    WRAPPED.iter().position(|slot| slot.get().map(key) == Some(key(&action))).or_else(|| {
        let slot = USED.fetch_add(1, Ordering::Relaxed);
        WRAPPED.get(slot)?.set(action).ok().map(|()| slot)
    })
}

fn wrapped_by(action: &sigaction) -> Option<&'static sigaction> {
    WRAPPED
        .get(WRAPPERS.iter().position(|&wrapper| wrapper as usize == action.sa_sigaction)?)?
        .get()
}

/// Changes the action. There is no compare-and-swap, so if that overwrites one that was just set, it starts again from that one.
fn replace(change: impl Fn(sigaction) -> Option<sigaction>) {
    let mut expected = exchange(None);
    let Some(mut new) = change(expected) else { return };
    loop {
        let found = exchange(Some(&new));
        if found.sa_sigaction == expected.sa_sigaction {
            return;
        }
        expected = new;
        new = change(found).unwrap_or(found);
    }
}

/// Returns the action, and optionally sets another.
fn exchange(new: Option<&sigaction>) -> sigaction {
    // SAFETY: zeroes are a valid action. A new handler is a wrapper, whose library is never unloaded, or was the program's.
    unsafe {
        let mut old = zeroed();
        sigaction(SIGTERM, new.map_or(ptr::null(), ptr::from_ref), &mut old);
        old
    }
}

extern "C" fn wrapper<const SLOT: usize>(
    number: c_int,
    info: *mut siginfo_t,
    context: *mut c_void,
) {
    let Some(wrapped) = WRAPPED.get(SLOT).and_then(OnceLock::get) else { return };
    let current = exchange(None);
    // Otherwise another handler calls this one, and may pass only the number.
    let from_kernel = wrapped_by(&current).is_some_and(|action| ptr::eq(action, wrapped));
    let has_info = from_kernel && current.sa_flags & SA_SIGINFO != 0 && !info.is_null();
    // SAFETY: with that flag, the kernel passes a valid record.
    if super::defer(has_info && unsafe { (*info).si_pid() == libc::getpid() }) {
        return;
    }
    // SAFETY: the flags give the handler's signature, and the other calls are async-signal-safe.
    unsafe {
        if from_kernel && wrapped.sa_flags & SA_RESETHAND != 0 {
            libc::signal(SIGTERM, SIG_DFL);
        }
        match wrapped.sa_sigaction {
            SIG_DFL if from_kernel || current.sa_sigaction == SIG_DFL => terminate(),
            // A handler that calls its predecessor would have skipped these.
            SIG_DFL | SIG_IGN => {}
            handler if wrapped.sa_flags & SA_SIGINFO != 0 => {
                transmute::<usize, Handler>(handler)(number, info, context);
            }
            handler => transmute::<usize, extern "C" fn(c_int)>(handler)(number),
        }
    }
}

/// Takes the default action.
fn terminate() -> ! {
    // SAFETY: the set is initialized, and all these calls are async-signal-safe.
    unsafe {
        let mut signals = zeroed();
        libc::sigemptyset(&mut signals);
        libc::sigaddset(&mut signals, SIGTERM);
        libc::signal(SIGTERM, SIG_DFL);
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &signals, ptr::null_mut());
        libc::raise(SIGTERM);
        // The first process of a container ignores the default action.
        libc::_exit(128 + SIGTERM)
    }
}

/// Sends SIGTERM as another process would, so that it interrupts the main thread.
pub fn send_to_process() {
    // SAFETY: the calls take no pointers.
    unsafe { libc::kill(libc::getpid(), SIGTERM) };
}

/// Sends SIGTERM to this thread, and returns after its handler.
pub fn send_to_thread() {
    // SAFETY: the call takes no pointers.
    unsafe { libc::raise(SIGTERM) };
}
