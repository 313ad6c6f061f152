//! Injects network delay, and partitions that isolate one node.
//!
//! Each node advertises the address of a relay in front of it. To isolate a node, all relays stop forwarding its
//! traffic in both directions. All connections come from one address, so their owners are looked up in the
//! kernel.

use std::collections::HashMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::node::TestNode;

/// Reads that one direction of a connection holds while they are delayed.
const QUEUED_READS: usize = 256;

/// The relays in front of a set of nodes.
#[derive(Clone, Default)]
pub struct Network {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    isolated: Mutex<Option<Arc<Target>>>,
    healed: Condvar,
    delay: Mutex<Duration>,
    /// A process whose connections have their own delay.
    distant: Mutex<Option<(Arc<Target>, Duration)>>,
}

/// The process that a fault affects.
struct Target {
    /// Its address behind the relay.
    backend: String,
    pid: u32,
    /// Whether the process opened a connection, by its ports. Finding out is too slow to do for every packet.
    opened: Mutex<HashMap<[u16; 2], bool>>,
}

impl Target {
    /// Whether the process is an endpoint of the connection with these ports that is relayed to `to`.
    fn is_endpoint(&self, ports: [u16; 2], to: &str) -> bool {
        if self.backend == to {
            return true;
        }
        let known = self.opened.lock().get(&ports).copied();
        let opened = known.unwrap_or_else(|| owns(self.pid, ports));
        self.opened.lock().insert(ports, opened);
        opened
    }
}

impl Network {
    /// Isolates a node.
    ///
    /// # Panics
    /// If the node is not on this network or not running, or another one is already isolated.
    #[track_caller]
    pub fn isolate(&self, node: &TestNode) {
        let backend = node.backend.clone().expect("the node is on a network");
        let isolated = Target { backend, pid: node.pid(), opened: Mutex::default() };
        let before = self.shared.isolated.lock().replace(Arc::new(isolated));
        assert!(before.is_none(), "one at a time");
    }

    /// Delays everything in each direction by that long.
    pub fn delay(&self, delay: Duration) {
        *self.shared.delay.lock() = delay;
    }

    /// Gives the connections of one process another delay. `backend` is its address behind the relay.
    pub fn delay_process(&self, pid: u32, backend: &str, delay: Duration) {
        let target = Target { backend: backend.into(), pid, opened: Mutex::default() };
        *self.shared.distant.lock() = Some((Arc::new(target), delay));
    }

    /// Heals the partition and closes the connections that it blocked.
    pub fn heal(&self) {
        *self.shared.isolated.lock() = None;
        self.shared.healed.notify_all();
    }

    /// Relays connections from `frontend` to `backend`.
    ///
    /// # Panics
    /// If `frontend` cannot be bound.
    pub fn relay(&self, frontend: &str, backend: &str) {
        let listener = TcpListener::bind(frontend).unwrap();
        let shared = self.shared.clone();
        let to = backend.to_owned();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let shared = shared.clone();
                let to = to.clone();
                thread::spawn(move || shared.connect(client, &to));
            }
        });
    }
}

impl Shared {
    fn connect(self: Arc<Self>, client: TcpStream, to: &str) {
        let Some(ports) = ports(&client) else { return };
        // The dialer's socket is still open, so its owner can be looked up.
        if let Some(isolated) = &*self.isolated.lock() {
            // An earlier connection may have had the same ports.
            isolated.opened.lock().remove(&ports);
        }
        if !self.may_forward(ports, to) {
            return;
        }
        let Ok(server) = TcpStream::connect(to) else { return };
        let client_clone = client.try_clone().unwrap();
        let server_clone = server.try_clone().unwrap();
        let shared = self.clone();
        let target = to.to_owned();
        thread::spawn(move || shared.forward(client_clone, server_clone, ports, &target));
        self.forward(server, client, ports, to);
    }

    fn forward(&self, mut source: TcpStream, mut sink: TcpStream, ports: [u16; 2], to: &str) {
        drop(sink.set_nodelay(true));
        let (queue, delayed) = mpsc::sync_channel::<(Instant, Vec<u8>)>(QUEUED_READS);
        let writer = thread::spawn(move || {
            for (due, bytes) in delayed {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if sink.write_all(&bytes).is_err() {
                    break;
                }
            }
            drop(sink.shutdown(Shutdown::Both));
        });
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(read) = source.read(&mut buffer)
            && read > 0
            && self.may_forward(ports, to)
        {
            let distant =
                self.distant.lock().clone().filter(|(node, _)| node.is_endpoint(ports, to));
            let delay = distant.map_or_else(|| *self.delay.lock(), |(_, delay)| delay);
            if queue.send((Instant::now() + delay, buffer[..read].to_vec())).is_err() {
                break;
            }
        }
        drop(queue);
        writer.join().unwrap();
        drop(source.shutdown(Shutdown::Both));
    }

    /// Whether the connection may forward data. If it is partitioned, this blocks until the partition heals, so
    /// that both ends see a hang instead of a close.
    fn may_forward(&self, ports: [u16; 2], to: &str) -> bool {
        let isolated = self.isolated.lock().clone();
        if !isolated.is_some_and(|isolated| isolated.is_endpoint(ports, to)) {
            return true;
        }
        let mut isolated = self.isolated.lock();
        while isolated.is_some() {
            self.healed.wait(&mut isolated);
        }
        false
    }
}

/// The source and destination ports of an accepted connection.
pub(crate) fn ports(accepted: &TcpStream) -> Option<[u16; 2]> {
    Some([accepted.peer_addr().ok()?.port(), accepted.local_addr().ok()?.port()])
}

/// Whether a process opened the IPv4 TCP connection with these ports. Both are needed, because connections to
/// different destinations can share a source port.
pub(crate) fn owns(pid: u32, [from, to]: [u16; 2]) -> bool {
    let sockets = fs::read_to_string("/proc/net/tcp").unwrap();
    let ends = [from, to].map(|port| format!(":{port:04X}"));
    let at = |line: &str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let both = fields.iter().skip(1).zip(&ends).all(|(address, end)| address.ends_with(end));
        both.then(|| fields[9].to_owned())
    };
    let inodes: Vec<_> = sockets.lines().skip(1).filter_map(at).collect();
    let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    let mut links = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    links.any(|link| inodes.iter().any(|inode| link.to_str() == Some(&format!("socket:[{inode}]"))))
}
