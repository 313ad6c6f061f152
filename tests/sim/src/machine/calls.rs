//! Overrides libc's thread, time, identity and randomness functions. Uses `unsafe`.
//!
//! Each function has the name and signature of the libc original. Calls from outside the simulation, or before
//! it starts, are forwarded to libc.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_long, c_uint, c_ulong, c_void};
use std::hash::RandomState;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use libc::{pthread_attr_t, pthread_t, size_t, ssize_t, timespec};
use rand::Rng;

use super::context::{self, Context};
use super::threads::{self, WaitReason};
use super::{CLOCK_READ_COST, Machine, Time, machine, with};

const SECOND: Time = 1_000_000_000;

thread_local! {
    /// This thread's simulated id plus one; 0 outside the simulation.
    static THREAD_ID: Cell<usize> = const { Cell::new(0) };
}

/// Maps pthread handles to simulated ids, for `pthread_join`.
static THREADS: Mutex<Vec<(pthread_t, usize)>> = Mutex::new(Vec::new());

/// Whether a log line is being formatted.
static LOGGING: AtomicBool = AtomicBool::new(false);

/// While set, clock reads take no simulated time, so that logging does not change the run.
pub fn set_logging(logging: bool) {
    LOGGING.store(logging, Ordering::Relaxed);
}

/// The original libc function of this name.
macro_rules! real {
    ($name:literal: fn($($kind:ty),*) -> $output:ty) => {{
        static ADDRESS: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
        let address = $crate::machine::calls::find(&ADDRESS, concat!($name, "\0"));
        // SAFETY: the address is that of the named function, which has this signature.
        #[allow(unused_unsafe)]
        unsafe {
            std::mem::transmute::<usize, unsafe extern "C" fn($($kind),*) -> $output>(address)
        }
    }};
}
pub(super) use real;

pub(super) fn find(cache: &AtomicUsize, name: &'static str) -> usize {
    if cache.load(Ordering::Relaxed) == 0 {
        // SAFETY: `name` is NUL-terminated.
        let found = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast::<c_char>()) };
        assert!(!found.is_null(), "libc has no {name}");
        cache.store(found as usize, Ordering::Relaxed);
    }
    cache.load(Ordering::Relaxed)
}

pub(super) fn in_simulation() -> bool {
    THREAD_ID.get() != 0
}

/// This thread's simulated id.
pub(super) fn current_thread() -> usize {
    THREAD_ID.get() - 1
}

/// Sets `errno` and returns -1.
pub(super) fn fail(error: c_int) -> c_int {
    // SAFETY: every thread has a valid `errno` location.
    unsafe { *libc::__errno_location() = error };
    -1
}

/// Starts the simulation, with the caller as its first thread.
///
/// # Panics
/// If it has already started.
pub fn begin(seed: u64, hosts: usize) {
    let mut new = Machine::new(seed, hosts);
    let first = new.add_thread(0);
    assert!(machine().replace(new).is_none(), "the simulation has already started");
    THREAD_ID.set(first + 1);
}

fn host_clock(clock: c_int, now: Time, machine: &Machine) -> Time {
    let host = &machine.hosts[machine.threads.host(current_thread())];
    if clock == libc::CLOCK_REALTIME || clock == libc::CLOCK_REALTIME_COARSE {
        host.wall(now)
    } else {
        host.monotonic(now)
    }
}

/// Converts a timeout or deadline on the current host's clock to simulated time.
fn to_deadline(clock: c_int, absolute: bool, time: &timespec) -> Time {
    let time = time.tv_sec as Time * SECOND + time.tv_nsec as Time;
    with(|machine| {
        let now = machine.now;
        let left =
            if absolute { time.saturating_sub(host_clock(clock, now, machine)) } else { time };
        now + machine.hosts[machine.threads.host(current_thread())].to_simulated(left)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut timespec) -> c_int {
    if !in_simulation() {
        return unsafe { real!("clock_gettime": fn(c_int, *mut timespec) -> c_int)(clock, time) };
    }
    let nanos = with(|machine| {
        if !LOGGING.load(Ordering::Relaxed) {
            machine.now += CLOCK_READ_COST;
        }
        host_clock(clock, machine.now, machine)
    });
    // SAFETY: the caller passes a writable `timespec`.
    unsafe {
        (*time).tv_sec = (nanos / SECOND) as i64;
        (*time).tv_nsec = (nanos % SECOND) as i64;
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    if !in_simulation() {
        let real = real!("getrandom": fn(*mut c_void, size_t, c_uint) -> ssize_t);
        return unsafe { real(buffer, length, flags) };
    }
    if length > 0 {
        // SAFETY: the caller passes `length` writable bytes.
        let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
        with(|machine| machine.threads.random(current_thread()).fill_bytes(buffer));
    }
    length as ssize_t
}

fn real_pid() -> libc::pid_t {
    let real = real!("getpid": fn() -> libc::pid_t);
    // SAFETY: it has no preconditions.
    unsafe { real() }
}

/// Locks store the process id and the host name, which must be the same in every run of a seed.
#[unsafe(no_mangle)]
extern "C" fn getpid() -> libc::pid_t {
    // No real process has this id.
    if in_simulation() { libc::pid_t::MAX } else { real_pid() }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gethostname(name: *mut c_char, length: size_t) -> c_int {
    if !in_simulation() || length == 0 {
        let real = real!("gethostname": fn(*mut c_char, size_t) -> c_int);
        return unsafe { real(name, length) };
    }
    // SAFETY: the caller passes at least one writable byte.
    unsafe { name.write(0) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    if !in_simulation() {
        let real = real!("nanosleep": fn(*const timespec, *mut timespec) -> c_int);
        return unsafe { real(time, left) };
    }
    // SAFETY: the caller passes a valid `timespec`.
    threads::wait(
        WaitReason::Time,
        Some(to_deadline(libc::CLOCK_MONOTONIC, false, unsafe { &*time })),
    );
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: c_int,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    if !in_simulation() {
        let real =
            real!("clock_nanosleep": fn(c_int, c_int, *const timespec, *mut timespec) -> c_int);
        return unsafe { real(clock, flags, time, left) };
    }
    let absolute = flags == libc::TIMER_ABSTIME;
    // SAFETY: the caller passes a valid `timespec`.
    threads::wait(WaitReason::Time, Some(to_deadline(clock, absolute, unsafe { &*time })));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn sched_yield() -> c_int {
    if !in_simulation() {
        return unsafe { real!("sched_yield": fn() -> c_int)() };
    }
    threads::yield_now();
    0
}

/// Always reports two CPUs.
#[unsafe(no_mangle)]
unsafe extern "C" fn sched_getaffinity(
    process: c_int,
    size: size_t,
    set: *mut libc::cpu_set_t,
) -> c_int {
    if !in_simulation() {
        let real = real!("sched_getaffinity": fn(c_int, size_t, *mut libc::cpu_set_t) -> c_int);
        return unsafe { real(process, size, set) };
    }
    // SAFETY: the caller passes a writable `cpu_set_t`.
    unsafe {
        libc::CPU_ZERO(&mut *set);
        libc::CPU_SET(0, &mut *set);
        libc::CPU_SET(1, &mut *set);
    }
    0
}

type Syscall =
    unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

fn real_syscall() -> Syscall {
    real!("syscall": fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long)
}

/// Rust's locks and waits all use `futex`, which has no libc wrapper. Omitted arguments are indeterminate, as in C.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    if in_simulation() && number == libc::SYS_futex {
        return futex(a as usize, b as c_int, c as u32, d as *const timespec).into();
    }
    if in_simulation() && number == libc::SYS_getrandom {
        return unsafe { getrandom(a as *mut c_void, b as size_t, 0) as c_long };
    }
    unsafe { real_syscall()(number, a, b, c, d, e, f) }
}

fn futex(address: usize, operation: c_int, value: u32, time: *const timespec) -> c_int {
    let clock = match operation & libc::FUTEX_CLOCK_REALTIME {
        0 => libc::CLOCK_MONOTONIC,
        _ => libc::CLOCK_REALTIME,
    };
    let command = operation & !(libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_CLOCK_REALTIME);
    match command {
        libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET => {
            // SAFETY: the waiter keeps the futex word alive.
            let word = unsafe { &*(address as *const AtomicU32) };
            if word.load(Ordering::SeqCst) != value {
                return fail(libc::EAGAIN);
            }
            let absolute = command == libc::FUTEX_WAIT_BITSET;
            // SAFETY: the caller passes a valid `timespec` or null.
            let until = unsafe { time.as_ref() }.map(|time| to_deadline(clock, absolute, time));
            match threads::wait(WaitReason::Futex(address), until) {
                true => 0,
                false => fail(libc::ETIMEDOUT),
            }
        }
        libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
            with(|machine| machine.wake(WaitReason::Futex(address), value as usize)) as c_int
        }
        _ => panic!("unsupported futex operation: {command}"),
    }
}

/// Blocks the OS thread on a real futex if `word` is 0.
pub(super) fn futex_wait(word: &AtomicU32) {
    let wait = libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG;
    let address = word.as_ptr() as c_long;
    // SAFETY: the futex word is never freed.
    unsafe { real_syscall()(libc::SYS_futex, address, wait.into(), 0, 0, 0, 0) };
}

/// Wakes the OS thread that is blocked on `word`.
pub(super) fn futex_wake(word: &AtomicU32) {
    let wake = libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG;
    let address = word.as_ptr() as c_long;
    // SAFETY: the futex word is never freed.
    unsafe { real_syscall()(libc::SYS_futex, address, wake.into(), 1, 0, 0, 0) };
}

/// Spins until an exiting OS thread is gone.
pub(super) fn await_exit(thread: i32) {
    // SAFETY: signal 0 does nothing.
    while unsafe { real_syscall()(libc::SYS_tgkill, real_pid().into(), thread.into(), 0, 0, 0, 0) }
        == 0
    {
        // SAFETY: `sched_yield` has no preconditions.
        unsafe { real!("sched_yield": fn() -> c_int)() };
    }
}

type Body = extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    id: usize,
    thread_context: &'static Context,
    body: Body,
    argument: *mut c_void,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    thread: *mut pthread_t,
    attributes: *const pthread_attr_t,
    body: Body,
    argument: *mut c_void,
) -> c_int {
    let real = real!("pthread_create": fn(*mut pthread_t, *const pthread_attr_t, Body, *mut c_void) -> c_int);
    if !in_simulation() {
        return unsafe { real(thread, attributes, body, argument) };
    }
    let id = with(|machine| {
        let host = machine.threads.host(current_thread());
        machine.add_thread(host)
    });
    let thread_context = threads::context(id);
    let start = Box::into_raw(Box::new(Start { id, thread_context, body, argument }));
    // SAFETY: forwards the caller's arguments, with an entry point that expects a `Start`.
    let failed = unsafe { real(thread, attributes, thread_start, start.cast()) };
    assert_eq!(failed, 0, "a thread cannot be started");
    thread_context.await_parked();
    let mut known = THREADS.lock().unwrap();
    // SAFETY: `pthread_create` succeeded and wrote the handle.
    let thread = unsafe { *thread };
    known.retain(|(other, _)| *other != thread);
    known.push((thread, id));
    0
}

extern "C" fn thread_start(start: *mut c_void) -> *mut c_void {
    // SAFETY: `start` was boxed for this call.
    let Start { id, thread_context, body, argument } =
        *unsafe { Box::from_raw(start.cast::<Start>()) };
    // SAFETY: `gettid` has no preconditions.
    thread_context.park(unsafe { libc::gettid() });
    context::reap_finished();
    THREAD_ID.set(id + 1);
    // A thread's first hash map draws random keys. Draw them now, because logging creates additional maps.
    drop(RandomState::new());
    // SAFETY: the key's destructor expects this value. It is the last code that the thread runs.
    unsafe { libc::pthread_setspecific(exit_key(), (id + 1) as *const c_void) };
    body(argument)
}

fn exit_key() -> libc::pthread_key_t {
    static KEY: AtomicU32 = AtomicU32::new(u32::MAX);
    if KEY.load(Ordering::Relaxed) == u32::MAX {
        let mut key = 0;
        // SAFETY: `key` is writable.
        unsafe { libc::pthread_key_create(&mut key, Some(thread_exit)) };
        KEY.store(key, Ordering::Relaxed);
    }
    KEY.load(Ordering::Relaxed)
}

unsafe extern "C" fn thread_exit(id: *mut c_void) {
    THREAD_ID.set(0);
    threads::exit(id as usize - 1);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(thread: pthread_t, result: *mut *mut c_void) -> c_int {
    if in_simulation() {
        let known = THREADS.lock().unwrap().iter().find(|(other, _)| *other == thread).copied();
        if let Some((_, id)) = known
            && !with(|machine| machine.threads.has_ended(id))
        {
            threads::wait(WaitReason::Join(id), None);
        }
    }
    unsafe { real!("pthread_join": fn(pthread_t, *mut *mut c_void) -> c_int)(thread, result) }
}

/// Disables address space randomization for programs that this process executes, or prints a warning.
pub fn disable_aslr() {
    // SAFETY: only reads the personality and sets a flag that takes effect at the next `exec`.
    let refused = unsafe {
        let before = libc::personality(0xFFFF_FFFF);
        libc::personality((before | libc::ADDR_NO_RANDOMIZE) as c_ulong) < 0
    };
    if refused {
        eprintln!("sim: cannot disable address randomization, so two runs of a seed may differ");
    }
}

/// Re-executes this program, unless already done, with the injected bug, one malloc arena regardless of the CPU count,
/// and no address randomization, because lock contention may depend on addresses. The variables of the `store` replace
/// the user's own for S3 and for certificates.
pub fn reexec_deterministically(injected: Option<&str>, store: &[(&str, String)]) {
    let bug = injected.unwrap_or_default();
    let vars = [("DISTKV_SIM", "begun"), ("MALLOC_ARENA_MAX", "1"), ("DISTKV_PLANTED", bug)];
    let store = store.iter().map(|(name, value)| (*name, value.as_str()));
    let vars = Vec::from_iter(vars.into_iter().chain(store));
    if vars.iter().any(|(name, value)| std::env::var(name).as_deref() != Ok(*value)) {
        disable_aslr();
        let mut command = Command::new("/proc/self/exe");
        for (name, _) in std::env::vars_os() {
            if ["AWS_", "SSL_CERT_"].iter().any(|start| name.to_string_lossy().starts_with(start)) {
                command.env_remove(name);
            }
        }
        let reason = command.args(std::env::args_os().skip(1)).envs(vars).exec();
        panic!("cannot re-execute the simulator: {reason}");
    }
}

/// Exits immediately, without waiting for other threads.
pub fn exit(code: i32) -> ! {
    THREAD_ID.set(0);
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(code) }
}
