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

use crate::node::Seat;

/// Reads that one direction of a connection holds while they are delayed.
const QUEUED_READS: usize = 256;

/// The relays of a few seats.
#[derive(Clone, Default)]
pub struct Network {
    wires: Arc<Wires>,
}

#[derive(Default)]
struct Wires {
    cut: Mutex<Option<Arc<Target>>>,
    mended: Condvar,
    delay: Mutex<Duration>,
    /// A process whose connections have their own delay.
    distant: Mutex<Option<(Arc<Target>, Duration)>>,
}

/// The process that a fault affects.
struct Target {
    /// Where it listens.
    inside: String,
    /// Its process.
    pid: u32,
    /// Whether the process opened a connection, by its ports. Finding out is too slow to do for every packet.
    opened: Mutex<HashMap<[u16; 2], bool>>,
}

impl Target {
    /// Whether it is at an end of a connection that was opened between those ports, and goes on to that address.
    fn concerns(&self, ports: [u16; 2], to: &str) -> bool {
        if self.inside == to {
            return true;
        }
        let known = self.opened.lock().get(&ports).copied();
        let opened = known.unwrap_or_else(|| owns(self.pid, ports));
        self.opened.lock().insert(ports, opened);
        opened
    }
}

impl Network {
    /// Cuts off the node that sits there.
    ///
    /// # Panics
    /// If the seat is not on this network, nobody sits there, or another one is cut off already.
    #[track_caller]
    pub fn cut(&self, seat: &Seat) {
        let inside = seat.inside.clone().expect("the seat is on a network");
        let cut = Target { inside, pid: seat.pid(), opened: Mutex::default() };
        let before = self.wires.cut.lock().replace(Arc::new(cut));
        assert!(before.is_none(), "one at a time");
    }

    /// Delays everything in each direction by that long.
    pub fn delay(&self, delay: Duration) {
        *self.wires.delay.lock() = delay;
    }

    /// Gives the connections of one process another delay. `inside` is its address behind the relay.
    pub fn delay_process(&self, pid: u32, inside: &str, delay: Duration) {
        let target = Target { inside: inside.into(), pid, opened: Mutex::default() };
        *self.wires.distant.lock() = Some((Arc::new(target), delay));
    }

    /// Mends it. The connections that were cut meanwhile are closed.
    pub fn mend(&self) {
        *self.wires.cut.lock() = None;
        self.wires.mended.notify_all();
    }

    /// Takes connections at one address, and carries what comes to another one.
    ///
    /// # Panics
    /// If `outside` cannot be bound.
    pub fn relay(&self, outside: &str, inside: &str) {
        let listener = TcpListener::bind(outside).unwrap();
        let (wires, to) = (self.wires.clone(), inside.to_owned());
        thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let (wires, to) = (wires.clone(), to.clone());
                thread::spawn(move || wires.connect(near, &to));
            }
        });
    }
}

impl Wires {
    fn connect(self: Arc<Self>, near: TcpStream, to: &str) {
        let Some(ports) = ports(&near) else { return };
        // Who dials has not closed its end yet, so the kernel still knows whose that is.
        if let Some(cut) = &*self.cut.lock() {
            // An earlier connection may have had the same ports.
            cut.opened.lock().remove(&ports);
        }
        if !self.carries(ports, to) {
            return;
        }
        let Ok(far) = TcpStream::connect(to) else { return };
        let (near_too, far_too) = (near.try_clone().unwrap(), far.try_clone().unwrap());
        let (wires, there) = (self.clone(), to.to_owned());
        thread::spawn(move || wires.carry(near_too, far_too, ports, &there));
        self.carry(far, near, ports, to);
    }

    fn carry(&self, mut source: TcpStream, mut sink: TcpStream, ports: [u16; 2], to: &str) {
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
            && self.carries(ports, to)
        {
            let distant = self.distant.lock().clone().filter(|(it, _)| it.concerns(ports, to));
            let delay = distant.map_or_else(|| *self.delay.lock(), |(_, delay)| delay);
            if queue.send((Instant::now() + delay, buffer[..read].to_vec())).is_err() {
                break;
            }
        }
        drop(queue);
        writer.join().unwrap();
        drop(source.shutdown(Shutdown::Both));
    }

    /// Whether that connection is whole. If it is cut, this says so only when it is mended: until then either
    /// end takes the other for silent, and not for closed.
    fn carries(&self, ports: [u16; 2], to: &str) -> bool {
        let cut = self.cut.lock().clone();
        if !cut.is_some_and(|cut| cut.concerns(ports, to)) {
            return true;
        }
        let mut cut = self.cut.lock();
        while cut.is_some() {
            self.mended.wait(&mut cut);
        }
        false
    }
}

/// The port of whoever opened a connection that was taken here, and the one that he called.
pub(crate) fn ports(taken: &TcpStream) -> Option<[u16; 2]> {
    Some([taken.peer_addr().ok()?.port(), taken.local_addr().ok()?.port()])
}

/// Whether a process has opened the TCP connection between those ports, IPv4. One port alone does not tell: the kernel gives it
/// to several connections if they go to different places.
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
