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

use super::threads::{self, Reason};
use super::turns::{self, Lent};
use super::{LOOK, Machine, Time, machine, with};

const SECOND: Time = 1_000_000_000;

thread_local! {
    /// The number of this thread in the machine, plus one.
    static ME: Cell<usize> = const { Cell::new(0) };
}

/// Real threads and their numbers, for those who join them.
static THREADS: Mutex<Vec<(pthread_t, usize)>> = Mutex::new(Vec::new());

/// Whether somebody says what happens, and looks at clocks for that.
static SPEAKING: AtomicBool = AtomicBool::new(false);

/// Has looks at the clock take no time, as long as somebody says what happens.
pub fn speak(speaking: bool) {
    SPEAKING.store(speaking, Ordering::Relaxed);
}

/// The function that this name would have stood for.
macro_rules! real {
    ($name:literal: fn($($kind:ty),*) -> $answer:ty) => {{
        static FOUND: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
        $crate::machine::calls::find(&FOUND, concat!($name, "\0"));
        let found = FOUND.load(std::sync::atomic::Ordering::Relaxed);
        // SAFETY: it is the function of that name, which has this form.
        #[allow(unused_unsafe)]
        unsafe {
            std::mem::transmute::<usize, unsafe extern "C" fn($($kind),*) -> $answer>(found)
        }
    }};
}
pub(super) use real;

pub(super) fn find(place: &AtomicUsize, name: &'static str) {
    if place.load(Ordering::Relaxed) == 0 {
        // SAFETY: the name ends with a zero.
        let found = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast::<c_char>()) };
        assert!(!found.is_null(), "libc has no {name}");
        place.store(found as usize, Ordering::Relaxed);
    }
}

/// Whether this thread is part of the machine.
pub(super) fn is_inside() -> bool {
    ME.get() != 0
}

/// The number of this thread.
pub(super) fn me() -> usize {
    ME.get() - 1
}

/// How C functions fail.
pub(super) fn fail(error: c_int) -> c_int {
    // SAFETY: there is one for each thread, always.
    unsafe { *libc::__errno_location() = error };
    -1
}

/// Switches a machine on, with this thread as its first.
///
/// # Panics
/// If there is one already.
pub fn begin(seed: u64, hosts: usize) {
    let mut new = Machine::new(seed, hosts);
    let first = new.add_thread(0);
    assert!(machine().replace(new).is_none(), "one machine in a process");
    ME.set(first + 1);
}

fn host_clock(clock: c_int, now: Time, machine: &Machine) -> Time {
    let host = &machine.hosts[machine.threads.host(me())];
    if clock == libc::CLOCK_REALTIME || clock == libc::CLOCK_REALTIME_COARSE {
        host.wall(now)
    } else {
        host.monotonic(now)
    }
}

/// When a time on the clock of this thread's host will have come.
fn moment(clock: c_int, absolute: bool, time: &timespec) -> Time {
    let time = time.tv_sec as Time * SECOND + time.tv_nsec as Time;
    with(|machine| {
        let now = machine.now;
        let left =
            if absolute { time.saturating_sub(host_clock(clock, now, machine)) } else { time };
        now + machine.hosts[machine.threads.host(me())].span(left)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut timespec) -> c_int {
    if !is_inside() {
        return unsafe { real!("clock_gettime": fn(c_int, *mut timespec) -> c_int)(clock, time) };
    }
    let told = with(|machine| {
        if !SPEAKING.load(Ordering::Relaxed) {
            machine.now += LOOK;
        }
        host_clock(clock, machine.now, machine)
    });
    // SAFETY: the caller has room for it.
    unsafe {
        (*time).tv_sec = (told / SECOND) as i64;
        (*time).tv_nsec = (told % SECOND) as i64;
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    if !is_inside() {
        let real = real!("getrandom": fn(*mut c_void, size_t, c_uint) -> ssize_t);
        return unsafe { real(buffer, length, flags) };
    }
    if length > 0 {
        // SAFETY: the caller has so much room.
        let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
        with(|machine| machine.threads.random(me()).fill_bytes(buffer));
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
    if is_inside() { libc::pid_t::MAX } else { real_pid() }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gethostname(name: *mut c_char, length: size_t) -> c_int {
    if !is_inside() || length == 0 {
        let real = real!("gethostname": fn(*mut c_char, size_t) -> c_int);
        return unsafe { real(name, length) };
    }
    // SAFETY: the caller has room for at least one byte.
    unsafe { name.write(0) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    if !is_inside() {
        let real = real!("nanosleep": fn(*const timespec, *mut timespec) -> c_int);
        return unsafe { real(time, left) };
    }
    // SAFETY: the caller says how long.
    threads::wait(Reason::Time, Some(moment(libc::CLOCK_MONOTONIC, false, unsafe { &*time })));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: c_int,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    if !is_inside() {
        let real =
            real!("clock_nanosleep": fn(c_int, c_int, *const timespec, *mut timespec) -> c_int);
        return unsafe { real(clock, flags, time, left) };
    }
    let absolute = flags == libc::TIMER_ABSTIME;
    // SAFETY: the caller says how long.
    threads::wait(Reason::Time, Some(moment(clock, absolute, unsafe { &*time })));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn sched_yield() -> c_int {
    if !is_inside() {
        return unsafe { real!("sched_yield": fn() -> c_int)() };
    }
    threads::give_way();
    0
}

/// Two processors, whatever there are.
#[unsafe(no_mangle)]
unsafe extern "C" fn sched_getaffinity(
    process: c_int,
    size: size_t,
    set: *mut libc::cpu_set_t,
) -> c_int {
    if !is_inside() {
        let real = real!("sched_getaffinity": fn(c_int, size_t, *mut libc::cpu_set_t) -> c_int);
        return unsafe { real(process, size, set) };
    }
    // SAFETY: the caller has room for it.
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

/// All locks and waits of Rust end in one call, which libc has no function of its own for. Arguments that the caller
/// does not give hold anything, as they do in C.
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
    if is_inside() && number == libc::SYS_futex {
        return futex(a as usize, b as c_int, c as u32, d as *const timespec).into();
    }
    if is_inside() && number == libc::SYS_getrandom {
        return unsafe { getrandom(a as *mut c_void, b as size_t, 0) as c_long };
    }
    unsafe { real_syscall()(number, a, b, c, d, e, f) }
}

fn futex(address: usize, operation: c_int, value: u32, time: *const timespec) -> c_int {
    let clock = match operation & libc::FUTEX_CLOCK_REALTIME {
        0 => libc::CLOCK_MONOTONIC,
        _ => libc::CLOCK_REALTIME,
    };
    let what = operation & !(libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_CLOCK_REALTIME);
    match what {
        libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET => {
            // SAFETY: whoever waits has the word.
            let word = unsafe { &*(address as *const AtomicU32) };
            if word.load(Ordering::SeqCst) != value {
                return fail(libc::EAGAIN);
            }
            let absolute = what == libc::FUTEX_WAIT_BITSET;
            // SAFETY: the caller says how long, or nothing.
            let until = unsafe { time.as_ref() }.map(|time| moment(clock, absolute, time));
            match threads::wait(Reason::Futex(address), until) {
                true => 0,
                false => fail(libc::ETIMEDOUT),
            }
        }
        libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
            with(|machine| machine.wake(Reason::Futex(address), value as usize)) as c_int
        }
        _ => panic!("a futex is asked for something unknown: {what}"),
    }
}

/// Has the real thread sleep until somebody wakes it there.
pub(super) fn sleep_on(gate: &AtomicU32) {
    let (wait, address) = (libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG, gate.as_ptr() as c_long);
    // SAFETY: the word lives for ever.
    unsafe { real_syscall()(libc::SYS_futex, address, wait.into(), 0, 0, 0, 0) };
}

/// Wakes the real thread that sleeps there.
pub(super) fn wake_from(gate: &AtomicU32) {
    let (wake, address) = (libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG, gate.as_ptr() as c_long);
    // SAFETY: the word lives for ever.
    unsafe { real_syscall()(libc::SYS_futex, address, wake.into(), 1, 0, 0, 0) };
}

/// Waits until a real thread that is about to end has done so.
pub(super) fn await_end(thread: i32) {
    // SAFETY: signal 0 does nothing.
    while unsafe { real_syscall()(libc::SYS_tgkill, real_pid().into(), thread.into(), 0, 0, 0, 0) }
        == 0
    {
        // SAFETY: it lets others run.
        unsafe { real!("sched_yield": fn() -> c_int)() };
    }
}

type Body = extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    id: usize,
    lent: &'static Lent,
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
    if !is_inside() {
        return unsafe { real(thread, attributes, body, argument) };
    }
    let id = with(|machine| {
        let host = machine.threads.host(me());
        machine.add_thread(host)
    });
    let lent = threads::lent(id);
    let start = Box::into_raw(Box::new(Start { id, lent, body, argument }));
    // SAFETY: as the caller's own call, with a function that takes what it is given.
    let failed = unsafe { real(thread, attributes, first_steps, start.cast()) };
    assert_eq!(failed, 0, "a thread cannot be started");
    lent.await_lent();
    let mut known = THREADS.lock().unwrap();
    // SAFETY: it was started.
    let thread = unsafe { *thread };
    known.retain(|(other, _)| *other != thread);
    known.push((thread, id));
    0
}

extern "C" fn first_steps(start: *mut c_void) -> *mut c_void {
    // SAFETY: it was boxed for this call.
    let Start { id, lent, body, argument } = *unsafe { Box::from_raw(start.cast::<Start>()) };
    // SAFETY: it only asks.
    lent.lend(unsafe { libc::gettid() });
    turns::settle();
    ME.set(id + 1);
    // Hash tables draw numbers for each thread when it makes the first. Who says what it does makes some more.
    drop(RandomState::new());
    // SAFETY: the key was made with a destructor that takes this. It is the last that runs of a thread.
    unsafe { libc::pthread_setspecific(last_steps_key(), (id + 1) as *const c_void) };
    body(argument)
}

fn last_steps_key() -> libc::pthread_key_t {
    static KEY: AtomicU32 = AtomicU32::new(u32::MAX);
    if KEY.load(Ordering::Relaxed) == u32::MAX {
        let mut key = 0;
        // SAFETY: there is room for the key.
        unsafe { libc::pthread_key_create(&mut key, Some(last_steps)) };
        KEY.store(key, Ordering::Relaxed);
    }
    KEY.load(Ordering::Relaxed)
}

unsafe extern "C" fn last_steps(id: *mut c_void) {
    ME.set(0);
    threads::leave(id as usize - 1);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(thread: pthread_t, answer: *mut *mut c_void) -> c_int {
    if is_inside() {
        let known = THREADS.lock().unwrap().iter().find(|(other, _)| *other == thread).copied();
        if let Some((_, id)) = known
            && !with(|machine| machine.threads.has_ended(id))
        {
            threads::wait(Reason::End(id), None);
        }
    }
    unsafe { real!("pthread_join": fn(pthread_t, *mut *mut c_void) -> c_int)(thread, answer) }
}

/// Has all that this process starts lie at the same addresses each time, or says that it cannot.
pub fn fix_addresses() {
    // SAFETY: it only asks, and then says how this process is to be laid out from its next start on.
    let refused = unsafe {
        let before = libc::personality(0xFFFF_FFFF);
        libc::personality((before | libc::ADDR_NO_RANDOMIZE) as c_ulong) < 0
    };
    if refused {
        eprintln!("sim: addresses are random here, so two runs of a seed may differ");
    }
}

/// Starts this program anew with everything at the same addresses each time, if it is not so already: who has to wait at a
/// lock may depend on where others lie. It has one heap then, however many processors there are, and that bug.
pub fn have_same_surroundings(planted: Option<&str>) {
    let bug = planted.unwrap_or_default();
    let wanted = [("DISTKV_SIM", "begun"), ("MALLOC_ARENA_MAX", "1"), ("DISTKV_PLANTED", bug)];
    if wanted.iter().any(|(name, value)| std::env::var(name).as_deref() != Ok(*value)) {
        fix_addresses();
        let mut again = Command::new("/proc/self/exe");
        let why = again.args(std::env::args_os().skip(1)).envs(wanted).exec();
        panic!("this program cannot be started anew: {why}");
    }
}

/// Ends the process at once, with all threads that still stand anywhere.
pub fn exit(code: i32) -> ! {
    ME.set(0);
    // SAFETY: it takes any code.
    unsafe { libc::_exit(code) }
}
