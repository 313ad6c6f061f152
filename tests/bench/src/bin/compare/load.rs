//! Generates load and records throughput and latency.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::thread;
use std::time::{Duration, Instant};

use bench::Latencies;
use futures::StreamExt;
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::operation::{Data, Operation};
use crate::usage::cpu_time;
use crate::work::{Caller, Work};

/// The least time between two looks at who is due.
const LOOK: Duration = Duration::from_micros(100);

/// How a system is called.
pub trait Driver {
    /// Makes a call for one of the callers. The revision of the key by then, 0 if it is absent; of many
    /// keys, how many they are.
    ///
    /// # Errors
    /// What went wrong, in words.
    fn call(
        &self,
        caller: usize,
        operation: Operation,
    ) -> impl Future<Output = Result<u64, String>>;
}

/// How fast callers call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pace {
    /// So many callers take one step after the other.
    InFlight(usize),
    /// Like `InFlight`, but each caller has its own client and connections.
    Clients(usize),
    /// So many steps begin every second, whether or not those before have ended. A late one is counted from when
    /// it was due, or a stall would hide the steps that it held up (Tene, "How not to measure latency").
    Rate(u32),
}

/// A load on a system.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// What the callers do.
    pub work: Work,
    /// How fast.
    pub pace: Pace,
    /// How long they do it before anything counts.
    pub warm_up: Duration,
    /// How long they are watched.
    pub span: Duration,
}

/// What was seen.
#[derive(Default)]
pub struct Seen {
    /// How long the steps took that went well.
    pub latencies: Latencies,
    /// How many did not.
    pub failed: u64,
    /// Why the first one did not.
    pub reason: Option<String>,
    /// How long the callers were watched.
    pub span: Duration,
    /// CPU time of all servers in that time.
    pub servers: Duration,
    /// CPU time of this process.
    pub client: Duration,
    /// All successful steps, including those before and after the measured interval.
    pub total_steps: u64,
    /// Bytes written to the device for `total_steps`. Set by the owner of the cluster.
    pub disk_bytes: u64,
    /// The highest peak RSS of a server. Set by the owner of the cluster.
    pub peak_memory: u64,
}

/// From when on things count, and what had been spent by then.
struct Watch<'a> {
    servers: &'a [u32],
    begun: Instant,
    before: (Duration, Duration),
}

impl<'a> Watch<'a> {
    fn begin(servers: &'a [u32]) -> Watch<'a> {
        let before = (cpu_time(servers), cpu_time(&[std::process::id()]));
        Watch { servers, begun: Instant::now(), before }
    }

    fn end(self, seen: &mut Seen) {
        seen.span = self.begun.elapsed();
        seen.servers = cpu_time(self.servers).saturating_sub(self.before.0);
        seen.client = cpu_time(&[std::process::id()]).saturating_sub(self.before.1);
    }
}

impl Load {
    /// Puts the load on a system with these processes, and watches.
    pub async fn run(self, driver: &impl Driver, data: &Data, servers: &[u32]) -> Seen {
        match self.pace {
            Pace::InFlight(callers) | Pace::Clients(callers) => {
                self.keep(callers, driver, data, servers).await
            }
            Pace::Rate(rate) => self.follow(rate, driver, data, servers).await,
        }
    }

    async fn keep(
        self,
        callers: usize,
        driver: &impl Driver,
        data: &Data,
        servers: &[u32],
    ) -> Seen {
        let (counts, ends) = (Cell::new(false), Cell::new(false));
        let seen = RefCell::new(Seen::default());
        let work = async |number| {
            let mut caller = Caller::new(number, data);
            while !ends.get() {
                let begun = Instant::now();
                let outcome = caller.step(self.work, data, driver).await;
                seen.borrow_mut().total_steps += u64::from(outcome.is_ok());
                if counts.get() {
                    seen.borrow_mut().note(begun, outcome);
                }
                // What is answered at once would leave nobody else a turn.
                tokio::task::consume_budget().await;
            }
        };
        let watch = async {
            tokio::time::sleep(self.warm_up).await;
            let watch = Watch::begin(servers);
            counts.set(true);
            tokio::time::sleep(self.span).await;
            counts.set(false);
            watch.end(&mut seen.borrow_mut());
            ends.set(true);
        };
        // The watch first: what callers use up of their turn it would lack, and see no end.
        join(watch, join_all((0..callers).map(work))).await;
        seen.into_inner()
    }

    async fn follow(self, rate: u32, driver: &impl Driver, data: &Data, servers: &[u32]) -> Seen {
        let seen = RefCell::new(Seen::default());
        let callers = RefCell::new((Vec::new(), 0));
        let counted_from = Instant::now() + self.warm_up;
        let work = async |due| {
            let mut caller = hire(&mut callers.borrow_mut(), data);
            let outcome = caller.step(self.work, data, driver).await;
            seen.borrow_mut().total_steps += u64::from(outcome.is_ok());
            if due >= counted_from {
                seen.borrow_mut().note(due, outcome);
            }
            callers.borrow_mut().0.push(caller);
        };
        let (mut due, mut under_way) =
            (steps(rate, self.warm_up + self.span), FuturesUnordered::new());
        let mut watch = None;
        loop {
            tokio::select! {
                Some(due) = due.recv() => {
                    if due >= counted_from && watch.is_none() {
                        watch = Some(Watch::begin(servers));
                    }
                    under_way.push(work(due));
                }
                Some(()) = under_way.next() => {}
                else => break,
            }
        }
        drop(under_way);
        let mut seen = seen.into_inner();
        watch.expect("the load outlasts its warm-up").end(&mut seen);
        seen
    }
}

/// Somebody who has nothing to do, or somebody new.
fn hire((idle, hired): &mut (Vec<Caller>, usize), data: &Data) -> Caller {
    idle.pop().unwrap_or_else(|| {
        *hired += 1;
        Caller::new(*hired, data)
    })
}

/// When steps are due. They are told by a thread of their own, because the runtime's timers tick by milliseconds.
fn steps(rate: u32, span: Duration) -> UnboundedReceiver<Instant> {
    let (tell, told) = unbounded_channel();
    thread::spawn(move || {
        let begun = Instant::now();
        for nth in 0.. {
            let due = Duration::from_secs(nth) / rate;
            let early = due.saturating_sub(begun.elapsed());
            if !early.is_zero() {
                thread::sleep(early.max(LOOK));
            }
            if due >= span || tell.send(begun + due).is_err() {
                break;
            }
        }
    });
    told
}

impl Seen {
    fn note(&mut self, begun: Instant, outcome: Result<(), String>) {
        match outcome {
            Ok(()) => self.latencies.note(begun.elapsed()),
            Err(reason) => {
                self.failed += 1;
                self.reason.get_or_insert(reason);
            }
        }
    }

    /// Adds what was seen of the same load another time.
    pub fn add(&mut self, other: Seen) {
        self.latencies.add(&other.latencies);
        self.failed += other.failed;
        self.reason = self.reason.take().or(other.reason);
        self.span += other.span;
        self.servers += other.servers;
        self.client += other.client;
        self.total_steps += other.total_steps;
        self.disk_bytes += other.disk_bytes;
        self.peak_memory = self.peak_memory.max(other.peak_memory);
    }

    /// Steps a second.
    pub fn rate(&self) -> f64 {
        self.latencies.count() as f64 / self.span.as_secs_f64()
    }
}
