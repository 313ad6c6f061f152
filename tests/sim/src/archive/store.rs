//! An S3 server on a simulated host, which delays, drops and refuses requests.
//!
//! It also reads the archive's claims and records as they pass, so that the scenario can aim its faults and choose its checks.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::bucket::{self, Bucket};
use super::http::{Connection, Request, Response};
use crate::machine::{self, HostId};

pub const HOST: HostId = 15;
/// The simulated network finds a host by the last byte of its address. With a loopback address, the endpoint leads nowhere
/// outside the simulation either.
const ADDRESS: &str = "127.0.0.16:9000";

const LATENCY: Range<Duration> = Duration::from_millis(5)..Duration::from_millis(60);
const DELAY: Range<Duration> = Duration::from_millis(300)..Duration::from_secs(5);
/// Longer than any deadline of a small request.
const LONG_DELAY: Range<Duration> = Duration::from_secs(11)..Duration::from_secs(45);

#[derive(Clone, Copy, Debug)]
enum Fault {
    DelayedRequest,
    DelayedReply,
    /// The request is applied long after its sender has given up.
    LateRequest,
    DroppedRequest,
    DroppedReply,
    /// The request is applied, and the connection is closed without a reply.
    ClosedConnection,
    Status503,
    /// The request is applied, and reported as failed.
    AppliedWith503,
    Status429,
}

const FAULTS: [Fault; 9] = [
    Fault::DelayedRequest,
    Fault::DelayedReply,
    Fault::LateRequest,
    Fault::DroppedRequest,
    Fault::DroppedReply,
    Fault::ClosedConnection,
    Fault::Status503,
    Fault::AppliedWith503,
    Fault::Status429,
];
const OUTAGE: &str = "request in an outage";
const CANCELLED_STOP: &str = "(record that cancels a stop)";
const NEW_WRITER: &str = "(final records from two leaders)";
const WRITE_LIMIT: &str = "second write to an object in a second";

/// What the store counts.
pub fn names() -> Vec<String> {
    let faults = FAULTS.iter().map(|fault| format!("{fault:?}"));
    faults.chain([OUTAGE, WRITE_LIMIT, CANCELLED_STOP, NEW_WRITER].map(String::from)).collect()
}

/// The value of the setting `archive`.
pub fn location() -> String {
    format!("s3://{}/service", bucket::NAME)
}

/// The environment with which the nodes reach the store.
pub fn variables() -> [(&'static str, String); 4] {
    [
        ("AWS_ENDPOINT_URL", format!("http://{ADDRESS}")),
        ("AWS_ACCESS_KEY_ID", "simulated".into()),
        ("AWS_SECRET_ACCESS_KEY", "simulated".into()),
        ("AWS_REGION", "simulated".into()),
    ]
}

/// A new cluster's claim on the archive.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub at: Duration,
    pub follows_final_record: bool,
}

#[derive(Clone)]
pub struct Store(Arc<Mutex<State>>);

pub struct State {
    bucket: Bucket,
    random: SmallRng,
    /// The share of the requests that have a fault.
    pub fault_rate: f64,
    /// Every request fails in this period.
    pub outage: Range<Duration>,
    pub claims: Vec<Claim>,
    /// The host that last sent a final record, whatever has become of the request.
    pub final_sender: Option<HostId>,
    /// The number of the stop in the last record of this event, and the writer of that record.
    last_record: Option<(u64, HostId)>,
    pub counts: BTreeMap<String, u64>,
}

impl Store {
    /// With `limits_writes` it accepts one write a second to an object, also while it has no faults.
    pub fn start(seed: u64, limits_writes: bool) -> Store {
        let mut bucket = Bucket::default();
        bucket.write_interval = Duration::from_secs(limits_writes.into());
        let store = Store(Arc::new(Mutex::new(State {
            bucket,
            random: SmallRng::seed_from_u64(!seed),
            fault_rate: 0.0,
            outage: Range::default(),
            claims: Vec::new(),
            final_sender: None,
            last_record: None,
            counts: BTreeMap::new(),
        })));
        let server = store.clone();
        machine::spawn_on(HOST, move || {
            let listener = TcpListener::bind(ADDRESS).unwrap();
            loop {
                let (stream, peer) =
                    machine::block_on_socket(&listener, TcpListener::accept).unwrap();
                let server = server.clone();
                thread::spawn(move || server.serve(Connection::new(stream), peer));
            }
        });
        store
    }

    /// Do not block while holding the result.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn serve(&self, mut connection: Connection, peer: SocketAddr) {
        let SocketAddr::V4(peer) = peer else { panic!("only IPv4 is simulated") };
        let sender = machine::host_at(*peer.ip());
        while let Ok(request) = connection.receive() {
            if request.method == "PUT" && is_final(&request, "/cut/point") {
                self.state().final_sender = Some(sender);
            }
            self.sleep(LATENCY);
            let fault = self.state().draw_fault();
            let response = self.respond(&request, fault, &mut connection);
            let status = response.as_ref().map(|response| response.status);
            if status == Some(200) {
                self.state().note_record(&request, sender);
            }
            let prefix = request.query.get("prefix");
            tracing::debug!(sender, request.method, request.path, prefix, ?fault, status);
            if response.is_none_or(|response| connection.send(&request, &response).is_err()) {
                return;
            }
        }
    }

    /// Returns `None` if the connection ends without a response.
    fn respond(
        &self,
        request: &Request,
        fault: Option<Fault>,
        connection: &mut Connection,
    ) -> Option<Response> {
        match fault {
            Some(Fault::Status503) => return Some(bucket::error(503, "ServiceUnavailable")),
            Some(Fault::Status429) => return Some(bucket::error(429, "SlowDown")),
            Some(Fault::DroppedRequest) => {
                connection.stall();
                return None;
            }
            Some(Fault::DelayedRequest) => self.sleep(DELAY),
            Some(Fault::LateRequest) => self.sleep(LONG_DELAY),
            _ => {}
        }
        let response = self.state().apply(request);
        match fault {
            Some(Fault::AppliedWith503) => return Some(bucket::error(503, "ServiceUnavailable")),
            Some(Fault::ClosedConnection) => return None,
            Some(Fault::DroppedReply) => {
                connection.stall();
                return None;
            }
            Some(Fault::DelayedReply) => self.sleep(DELAY),
            _ => {}
        }
        Some(response)
    }

    fn sleep(&self, range: Range<Duration>) {
        let length = self.state().random.random_range(range);
        thread::sleep(length);
    }
}

impl State {
    pub fn begin_event(&mut self) {
        self.claims.clear();
        self.last_record = None;
    }

    fn note_record(&mut self, request: &Request, writer: HostId) {
        let Some(stop) = field(request, "/cut/point/stop").and_then(|stop| stop.as_u64()) else {
            return;
        };
        match self.last_record.replace((stop, writer)) {
            Some((earlier, _)) if earlier % 2 == 1 && stop == earlier + 1 => {
                self.count(CANCELLED_STOP)
            }
            Some((earlier, other)) if earlier % 2 == 1 && stop == earlier && other != writer => {
                self.count(NEW_WRITER)
            }
            _ => {}
        }
    }

    fn draw_fault(&mut self) -> Option<Fault> {
        if self.outage.contains(&machine::elapsed()) {
            self.count(OUTAGE);
            return [Fault::Status503, Fault::DroppedRequest].choose(&mut self.random).copied();
        }
        if !self.random.random_bool(self.fault_rate) {
            return None;
        }
        let fault = *FAULTS.choose(&mut self.random)?;
        self.count(&format!("{fault:?}"));
        Some(fault)
    }

    fn apply(&mut self, request: &Request) -> Response {
        let response = self.bucket.apply(request);
        let is_claim = request.method == "PUT" && bucket::key(request).contains("/epochs/");
        match response.status {
            429 => self.count(WRITE_LIMIT),
            200 if is_claim => self.claims.push(Claim {
                at: machine::elapsed(),
                follows_final_record: is_final(request, "/predecessor"),
            }),
            _ => {}
        }
        response
    }

    fn count(&mut self, name: &str) {
        *self.counts.entry(name.into()).or_default() += 1;
    }
}

/// Whether the body is an object of the archive with a final state at that place in its JSON.
fn is_final(request: &Request, pointer: &str) -> bool {
    field(request, pointer).is_some_and(|point| point["is_final"] == true)
}

/// A value in the JSON of the request's object (`docs/internals/format.md`).
fn field(request: &Request, pointer: &str) -> Option<Value> {
    let (_, json) = str::from_utf8(&request.body).ok()?.split_once('\n')?;
    serde_json::from_str::<Value>(json).ok()?.pointer(pointer).cloned()
}
