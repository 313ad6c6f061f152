//! The cooperative thread scheduler.

use rand::RngExt;
use rand::rngs::SmallRng;
use std::collections::BTreeMap;

use super::calls::current_thread;
use super::context::Context;
use super::{HostId, Machine, Time, Timer, with};

/// The simulated time of a context switch.
const SWITCH_COST: Time = 1_000;

/// A scenario that takes longer is stuck.
const TIME_LIMIT: Time = 3_600_000_000_000;

/// The reason a thread is blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WaitReason {
    /// A futex at this address.
    Futex(usize),
    /// An event of this epoll instance.
    Poll(u64),
    /// The exit of this thread.
    Join(usize),
    /// A sleep.
    Time,
}

#[derive(Debug)]
enum State {
    Ready,
    Running,
    Waiting(WaitReason),
    /// Exited or killed.
    Exited,
}

struct Thread {
    host: HostId,
    state: State,
    /// Numbers the waits, to detect stale timeouts.
    waits: u64,
    /// False if the last wait timed out.
    woken: bool,
    /// Per thread, so that its draws do not affect other threads.
    random: SmallRng,
    /// Never freed, because a killed thread never gets its stack back.
    context: &'static Context,
}

/// All threads. The first runs the scenario.
#[derive(Default)]
pub(super) struct Threads {
    all: Vec<Thread>,
    ready: Vec<usize>,
    waiting: BTreeMap<WaitReason, Vec<usize>>,
}

impl Threads {
    pub(super) fn host(&self, thread: usize) -> HostId {
        self.all[thread].host
    }

    pub(super) fn move_to(&mut self, thread: usize, host: HostId) -> HostId {
        std::mem::replace(&mut self.all[thread].host, host)
    }

    pub(super) fn random(&mut self, thread: usize) -> &mut SmallRng {
        &mut self.all[thread].random
    }

    pub(super) fn has_ended(&self, thread: usize) -> bool {
        matches!(self.all[thread].state, State::Exited)
    }

    /// The id of the next thread that is added.
    pub(super) fn next_id(&self) -> usize {
        self.all.len()
    }

    /// Adds a thread. The first is already running; the others start in the ready queue.
    pub(super) fn add(&mut self, host: HostId, random: SmallRng) -> usize {
        let id = self.all.len();
        let state = if id == 0 { State::Running } else { State::Ready };
        let context = Box::leak(Box::default());
        self.all.push(Thread { host, state, waits: 0, woken: false, random, context });
        if id != 0 {
            self.ready.push(id);
        }
        id
    }

    /// Removes all threads of a host from the scheduler.
    pub(super) fn kill(&mut self, host: HostId) {
        for thread in self.all.iter_mut().filter(|thread| thread.host == host) {
            thread.state = State::Exited;
        }
        let all = &self.all;
        self.ready.retain(|thread| all[*thread].host != host);
        for waiting in self.waiting.values_mut() {
            waiting.retain(|thread| all[*thread].host != host);
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
    }

    fn make_ready(&mut self, thread: usize, woken: bool) {
        let entry = &mut self.all[thread];
        entry.state = State::Ready;
        entry.woken = woken;
        self.ready.push(thread);
    }
}

impl Machine {
    /// Wakes up to `limit` waiters in FIFO order, and returns their number.
    pub(super) fn wake(&mut self, reason: WaitReason, limit: usize) -> usize {
        let Some(waiting) = self.threads.waiting.get_mut(&reason) else { return 0 };
        let woken: Vec<usize> = waiting.drain(..limit.min(waiting.len())).collect();
        if waiting.is_empty() {
            self.threads.waiting.remove(&reason);
        }
        for thread in &woken {
            self.threads.make_ready(*thread, true);
        }
        woken.len()
    }

    /// Times out a wait, unless it has already ended.
    pub(super) fn time_out(&mut self, thread: usize, wait: u64) {
        let entry = &self.threads.all[thread];
        let State::Waiting(reason) = entry.state else { return };
        if entry.waits != wait {
            return;
        }
        if let Some(waiting) = self.threads.waiting.get_mut(&reason) {
            waiting.retain(|other| *other != thread);
            if waiting.is_empty() {
                self.threads.waiting.remove(&reason);
            }
        }
        self.threads.make_ready(thread, false);
    }

    fn park(&mut self, thread: usize, reason: WaitReason, until: Option<Time>) {
        let entry = &mut self.threads.all[thread];
        entry.waits += 1;
        entry.state = State::Waiting(reason);
        let wait = entry.waits;
        self.threads.waiting.entry(reason).or_default().push(thread);
        if let Some(until) = until {
            self.schedule(until.max(self.now), Timer::Timeout { thread, wait });
        }
    }

    /// Picks the next thread to run. Advances time until one is runnable.
    fn next(&mut self) -> usize {
        self.now += SWITCH_COST;
        assert!(self.now < TIME_LIMIT, "the scenario exceeded the simulated time limit");
        loop {
            self.fire_due_timers();
            let hosts = &self.hosts;
            let all = &self.threads.all;
            let runnable = |thread: &usize| !hosts[all[*thread].host].paused;
            let count = self.threads.ready.iter().filter(|thread| runnable(thread)).count();
            if count > 0 {
                let drawn = self.random.random_range(0..count);
                let mut ready = self.threads.ready.iter().enumerate();
                let position = ready.by_ref().filter(|(_, thread)| runnable(thread)).nth(drawn);
                let position = position.map_or(0, |(position, _)| position);
                let next = self.threads.ready.remove(position);
                self.threads.all[next].state = State::Running;
                self.trace_event(&[self.now, next as u64].map(u64::to_le_bytes).concat());
                return next;
            }
            match self.timers.first_key_value() {
                Some(((at, _), _)) => self.now = self.now.max(*at),
                None => panic!("deadlock: no thread is runnable and no timer is pending"),
            }
        }
    }
}

/// Blocks this thread and runs others. Returns false on timeout.
pub(super) fn wait(reason: WaitReason, until: Option<Time>) -> bool {
    let current = current_thread();
    with(|machine| machine.park(current, reason, until));
    reschedule(current);
    with(|machine| machine.threads.all[current].woken)
}

pub(super) fn yield_now() {
    let current = current_thread();
    with(|machine| machine.threads.make_ready(current, true));
    reschedule(current);
}

fn reschedule(current: usize) {
    let next = with(|machine| machine.next());
    if next != current {
        context(current).switch_to(context(next));
    }
}

/// Marks the current thread as exited and switches to the next.
pub(super) fn exit(current: usize) {
    let next = with(|machine| {
        machine.threads.all[current].state = State::Exited;
        machine.wake(WaitReason::Join(current), usize::MAX);
        machine.next()
    });
    context(current).switch_and_exit(context(next));
}

pub(super) fn context(thread: usize) -> &'static Context {
    with(|machine| machine.threads.all[thread].context)
}
