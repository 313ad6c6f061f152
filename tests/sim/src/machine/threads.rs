//! The cooperative thread scheduler.

use rand::RngExt;
use rand::rngs::SmallRng;
use std::collections::BTreeMap;

use super::calls::me;
use super::turns::Lent;
use super::{Alarm, HostId, Machine, Time, with};

/// What it costs to change from one thread to another.
const SWITCH: Time = 1_000;

/// No story takes longer, unless somebody waits for what never comes.
const LONGEST: Time = 3_600_000_000_000;

/// What a thread may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// That somebody wakes those who wait at that address.
    Futex(usize),
    /// That something happens to what a poll watches.
    Poll(u64),
    /// The end of another thread.
    End(usize),
    /// Only that time goes by.
    Time,
}

#[derive(Debug)]
enum State {
    Ready,
    Running,
    Waiting(Reason),
    /// Ended, or killed.
    Gone,
}

struct Thread {
    host: HostId,
    state: State,
    /// Counts what it has waited for.
    waits: u64,
    /// Whether the last wait ended because of what it was for.
    woken: bool,
    /// Its own, so that nobody else's luck depends on what it asks for.
    random: SmallRng,
    /// What it runs on. Never freed: a killed one never gets it back.
    lent: &'static Lent,
}

/// All threads; the first is the story's.
#[derive(Default)]
pub(super) struct Threads {
    all: Vec<Thread>,
    ready: Vec<usize>,
    waiting: BTreeMap<Reason, Vec<usize>>,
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
        matches!(self.all[thread].state, State::Gone)
    }

    /// The id of the next thread that is added.
    pub(super) fn next_id(&self) -> usize {
        self.all.len()
    }

    /// One more thread. The first one runs already, all others wait for their turn.
    pub(super) fn add(&mut self, host: HostId, random: SmallRng) -> usize {
        let id = self.all.len();
        let state = if id == 0 { State::Running } else { State::Ready };
        let lent = Box::leak(Box::default());
        self.all.push(Thread { host, state, waits: 0, woken: false, random, lent });
        if id != 0 {
            self.ready.push(id);
        }
        id
    }

    /// Takes all threads of a host out of the world.
    pub(super) fn kill(&mut self, host: HostId) {
        for thread in self.all.iter_mut().filter(|thread| thread.host == host) {
            thread.state = State::Gone;
        }
        let all = &self.all;
        self.ready.retain(|thread| all[*thread].host != host);
        for waiting in self.waiting.values_mut() {
            waiting.retain(|thread| all[*thread].host != host);
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
    }

    fn make_ready(&mut self, thread: usize, woken: bool) {
        let known = &mut self.all[thread];
        known.state = State::Ready;
        known.woken = woken;
        self.ready.push(thread);
    }
}

impl Machine {
    /// Wakes so many of those who wait for that, the longest waiting first. How many there were.
    pub(super) fn wake(&mut self, reason: Reason, most: usize) -> usize {
        let Some(waiting) = self.threads.waiting.get_mut(&reason) else { return 0 };
        let woken: Vec<usize> = waiting.drain(..most.min(waiting.len())).collect();
        if waiting.is_empty() {
            self.threads.waiting.remove(&reason);
        }
        for thread in &woken {
            self.threads.make_ready(*thread, true);
        }
        woken.len()
    }

    /// A thread has waited long enough.
    pub(super) fn enough(&mut self, thread: usize, wait: u64) {
        let known = &self.threads.all[thread];
        let State::Waiting(reason) = known.state else { return };
        if known.waits != wait {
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

    fn park(&mut self, thread: usize, reason: Reason, until: Option<Time>) {
        let known = &mut self.threads.all[thread];
        known.waits += 1;
        known.state = State::Waiting(reason);
        let wait = known.waits;
        self.threads.waiting.entry(reason).or_default().push(thread);
        if let Some(until) = until {
            self.alarm(until.max(self.now), Alarm::Enough { thread, wait });
        }
    }

    /// Whose turn it is. When nobody can do anything, time goes on until somebody can.
    fn next(&mut self) -> usize {
        self.now += SWITCH;
        assert!(self.now < LONGEST, "this story does not end");
        loop {
            self.ring();
            let hosts = &self.hosts;
            let all = &self.threads.all;
            let awake = |thread: &usize| !hosts[all[*thread].host].paused;
            let count = self.threads.ready.iter().filter(|thread| awake(thread)).count();
            if count > 0 {
                let drawn = self.random.random_range(0..count);
                let mut ready = self.threads.ready.iter().enumerate();
                let place = ready.by_ref().filter(|(_, thread)| awake(thread)).nth(drawn);
                let place = place.map_or(0, |(place, _)| place);
                let next = self.threads.ready.remove(place);
                self.threads.all[next].state = State::Running;
                self.note(&[self.now, next as u64].map(u64::to_le_bytes).concat());
                return next;
            }
            match self.alarms.first_key_value() {
                Some(((at, _), _)) => self.now = self.now.max(*at),
                None => panic!("everybody waits, and nothing will ever happen"),
            }
        }
    }
}

/// Waits for something, until that time at most; whether it has happened. Others run meanwhile.
pub(super) fn wait(reason: Reason, until: Option<Time>) -> bool {
    let me = me();
    with(|machine| machine.park(me, reason, until));
    pass_on(me);
    with(|machine| machine.threads.all[me].woken)
}

/// Lets others run who can.
pub(super) fn give_way() {
    let me = me();
    with(|machine| machine.threads.make_ready(me, true));
    pass_on(me);
}

fn pass_on(me: usize) {
    let next = with(|machine| machine.next());
    if next != me {
        lent(me).pass_on(lent(next));
    }
}

/// The end of a thread.
pub(super) fn leave(me: usize) {
    let next = with(|machine| {
        machine.threads.all[me].state = State::Gone;
        machine.wake(Reason::End(me), usize::MAX);
        machine.next()
    });
    lent(me).give_back(lent(next));
}

/// What a thread runs on.
pub(super) fn lent(thread: usize) -> &'static Lent {
    with(|machine| machine.threads.all[thread].lent)
}
