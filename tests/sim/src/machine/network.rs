//! Simulated TCP connections between hosts.
//!
//! Data arrives intact and in order, after an arbitrary delay: lost data is retransmitted with backoff. A cut
//! link is silent until it heals or a timeout expires.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::time::Duration;

use libc::{EADDRINUSE, EAGAIN, ECONNREFUSED, ECONNRESET, ENOTCONN, EPIPE};
use rand::RngExt;

use super::things::Kind;
use super::{Alarm, HostId, Machine, Time};

/// What may be under way in one direction, in bytes.
const WINDOW: usize = 1 << 20;
/// After how long what was lost is sent again, at first and at last.
const AGAIN: [Time; 2] = [200_000_000, 6_400_000_000];
/// After how long a connection is asked for again.
const DIAL_AGAIN: Time = 1_000_000_000;
/// How long a way within one host is.
const INSIDE: Range<Duration> = Duration::from_micros(10)..Duration::from_micros(30);

type Answer<T> = Result<T, i32>;

/// How the way from one host to another is.
#[derive(Clone, Debug)]
pub struct Link {
    /// How long it takes.
    pub delay: Range<Duration>,
    /// How many of a thousand packets are lost; with 1000 nothing arrives.
    pub lost: u32,
}

impl Link {
    /// Nothing arrives.
    pub fn cut() -> Link {
        Link { lost: 1000, ..Link::default() }
    }
}

impl Default for Link {
    fn default() -> Link {
        Link { delay: Duration::from_micros(100)..Duration::from_micros(500), lost: 0 }
    }
}

/// A temporary delay on top of that of a link.
pub(super) struct AddedDelay {
    pub(super) from: HostId,
    pub(super) to: HostId,
    pub(super) delay: Time,
    pub(super) during: Range<Time>,
}

/// One end of a connection, or where connections are taken.
#[derive(Default)]
pub(super) struct Socket {
    pub(super) own: Option<SocketAddrV4>,
    pub(super) other: Option<SocketAddrV4>,
    peer: Option<u64>,
    /// Connections that nobody has taken yet, if any are taken here.
    backlog: Option<VecDeque<u64>>,
    arrived: VecDeque<u8>,
    open: bool,
    /// Whether nothing more will arrive.
    ended: bool,
    error: i32,
    /// Whether somebody waits for room to send.
    stuck: bool,
}

impl Socket {
    pub(super) fn is_readable(&self) -> bool {
        let waiting = self.backlog.as_ref().is_some_and(|backlog| !backlog.is_empty());
        waiting || !self.arrived.is_empty() || self.has_ended()
    }

    pub(super) fn is_writable(&self) -> bool {
        (self.open && !self.stuck) || self.error != 0
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended || self.error != 0
    }

    pub(super) fn is_broken(&self) -> bool {
        self.error != 0
    }

    /// What went wrong, told once.
    pub(super) fn take_error(&mut self) -> i32 {
        if self.open { std::mem::take(&mut self.error) } else { self.error }
    }
}

/// What is on its way to one socket.
struct Flow {
    from: HostId,
    to: HostId,
    sender: u64,
    packets: VecDeque<(Time, Packet)>,
    bytes: usize,
    /// After how long what was lost is sent again.
    again: Time,
}

enum Packet {
    Bytes(Vec<u8>),
    End,
}

/// All that is under way, by where it goes.
#[derive(Default)]
pub(super) struct Network {
    flows: BTreeMap<u64, Flow>,
    links: BTreeMap<(HostId, HostId), Link>,
    pub(super) added: Option<AddedDelay>,
    ports: u16,
}

impl Network {
    pub(super) fn set_link(&mut self, from: HostId, to: HostId, link: Link) {
        self.links.insert((from, to), link);
    }

    pub(super) fn heal(&mut self) {
        self.links.clear();
    }

    fn link(&self, from: HostId, to: HostId) -> Link {
        if from == to {
            return Link { delay: INSIDE, lost: 0 };
        }
        self.links.get(&(from, to)).cloned().unwrap_or_default()
    }

    /// What a host without power had sent, or had not taken yet.
    pub(super) fn forget(&mut self, host: HostId) {
        self.flows.retain(|_, flow| flow.from != host);
    }
}

/// The address of a host.
fn address(host: HostId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, host as u8 + 1)
}

fn host_at(address: Ipv4Addr) -> HostId {
    usize::from(address.octets()[3]) - 1
}

impl Machine {
    /// Whether something is lost between two hosts just now.
    fn loses(&mut self, from: HostId, to: HostId) -> bool {
        let lost = self.network.link(from, to).lost;
        lost > 0 && self.random.random_range(0..1000) < lost
    }

    fn delay(&mut self, from: HostId, to: HostId) -> Time {
        let delay = self.network.link(from, to).delay;
        let added = self.network.added.as_ref();
        let added =
            added.filter(|it| (it.from, it.to) == (from, to) && it.during.contains(&self.now));
        added.map_or(0, |added| added.delay) + self.draw(&delay)
    }

    fn own_address(&mut self, host: HostId) -> SocketAddrV4 {
        self.network.ports = self.network.ports.wrapping_add(1) % 20_000;
        SocketAddrV4::new(address(host), 40_000 + self.network.ports)
    }

    pub(super) fn bind(&mut self, socket: u64, wanted: SocketAddrV4) -> Answer<()> {
        let host = self.things.get(socket).map_or(0, |thing| thing.host);
        let taken = self.things.sockets().any(|(_, _, other)| {
            other.own == Some(wanted) && other.backlog.is_some() && wanted.port() != 0
        });
        if taken {
            return Err(EADDRINUSE);
        }
        let own = if wanted.port() == 0 { self.own_address(host) } else { wanted };
        let socket = self.things.socket(socket).ok_or(ENOTCONN)?;
        socket.own = Some(own);
        Ok(())
    }

    pub(super) fn listen(&mut self, socket: u64) {
        if let Some(socket) = self.things.socket(socket) {
            socket.backlog = Some(VecDeque::new());
        }
    }

    pub(super) fn connect(&mut self, socket: u64, to: SocketAddrV4) {
        let from = self.things.get(socket).map_or(0, |thing| thing.host);
        let own = self.own_address(from);
        if let Some(socket) = self.things.socket(socket) {
            (socket.own, socket.other) = (socket.own.or(Some(own)), Some(to));
        }
        let at = self.now + self.delay(from, host_at(to.ip().to_owned()));
        self.alarm(at, Alarm::Dial { socket, tries: 0 });
    }

    /// A connection is asked for where it leads to.
    pub(super) fn dial(&mut self, socket: u64, tries: u32) {
        let Some(from) = self.things.get(socket).map(|thing| thing.host) else { return };
        let Some((own, to)) =
            self.things.socket(socket).and_then(|socket| socket.own.zip(socket.other))
        else {
            return;
        };
        let host = host_at(to.ip().to_owned());
        if self.loses(from, host) || self.loses(host, from) {
            let again = self.now + (DIAL_AGAIN << tries.min(5));
            return self.alarm(again, Alarm::Dial { socket, tries: tries + 1 });
        }
        let mut listening = self.things.sockets();
        let door = listening.find(|(_, _, other)| other.own == Some(to) && other.backlog.is_some());
        let door = door.map(|(door, _, _)| door);
        drop(listening);
        match door {
            Some(door) => {
                let accepted = Socket {
                    own: Some(to),
                    other: Some(own),
                    peer: Some(socket),
                    open: true,
                    ..Socket::default()
                };
                let accepted = self.things.add(host, Kind::Socket(accepted));
                for (from, to, sender, target) in
                    [(from, host, socket, accepted), (host, from, accepted, socket)]
                {
                    let (packets, again) = (VecDeque::new(), AGAIN[0]);
                    let flow = Flow { from, to, sender, packets, bytes: 0, again };
                    self.network.flows.insert(target, flow);
                }
                if let Some(backlog) =
                    self.things.socket(door).and_then(|door| door.backlog.as_mut())
                {
                    backlog.push_back(accepted);
                }
                if let Some(socket) = self.things.socket(socket) {
                    (socket.peer, socket.open) = (Some(accepted), true);
                }
                self.tell(door);
            }
            None => {
                if let Some(socket) = self.things.socket(socket) {
                    socket.error = ECONNREFUSED;
                }
            }
        }
        self.tell(socket);
    }

    /// The next connection that somebody has asked for.
    pub(super) fn accept(&mut self, door: u64) -> Answer<u64> {
        let door = self.things.socket(door).ok_or(ENOTCONN)?;
        let backlog = door.backlog.as_mut().ok_or(ENOTCONN)?;
        backlog.pop_front().ok_or(EAGAIN)
    }

    pub(super) fn send(&mut self, number: u64, bytes: &[u8]) -> Answer<usize> {
        let socket = self.things.socket(number).ok_or(ENOTCONN)?;
        if socket.error != 0 {
            return Err(EPIPE);
        }
        let peer = socket.peer.ok_or(if socket.other.is_some() { EAGAIN } else { ENOTCONN })?;
        let unread = self.things.socket(peer).map_or(0, |peer| peer.arrived.len());
        let Some(flow) = self.network.flows.get(&peer) else { return Err(EPIPE) };
        let length = bytes.len().min(WINDOW.saturating_sub(flow.bytes + unread));
        if length < bytes.len()
            && let Some(socket) = self.things.socket(number)
        {
            socket.stuck = true;
        }
        if length == 0 {
            return Err(EAGAIN);
        }
        self.note(&bytes[..length]);
        self.put(peer, Packet::Bytes(bytes[..length].to_vec()));
        Ok(length)
    }

    fn put(&mut self, to: u64, packet: Packet) {
        let Some(flow) = self.network.flows.get(&to) else { return };
        let (from, host) = (flow.from, flow.to);
        let at = self.now + self.delay(from, host);
        let Some(flow) = self.network.flows.get_mut(&to) else { return };
        let at = at.max(flow.packets.back().map_or(0, |(at, _)| *at));
        if let Packet::Bytes(bytes) = &packet {
            flow.bytes += bytes.len();
        }
        flow.packets.push_back((at, packet));
        if flow.packets.len() == 1 {
            self.alarm(at, Alarm::Arrival { socket: to });
        }
    }

    /// Something arrives, if it is not lost.
    pub(super) fn arrive(&mut self, to: u64) {
        let Some(flow) = self.network.flows.get(&to) else { return };
        let (from, host, sender, again) = (flow.from, flow.to, flow.sender, flow.again);
        if self.loses(from, host) {
            let at = self.now + again;
            if let Some(flow) = self.network.flows.get_mut(&to) {
                flow.again = (again * 2).min(AGAIN[1]);
            }
            return self.alarm(at, Alarm::Arrival { socket: to });
        }
        let now = self.now;
        let Some(flow) = self.network.flows.get_mut(&to) else { return };
        flow.again = AGAIN[0];
        let Some(socket) = self.things.socket(to) else {
            // Nobody is there any more, and says so.
            self.network.flows.remove(&to);
            return self.reset(sender);
        };
        while let Some((at, _)) = flow.packets.front()
            && *at <= now
        {
            match flow.packets.pop_front() {
                Some((_, Packet::Bytes(bytes))) => {
                    flow.bytes -= bytes.len();
                    socket.arrived.extend(bytes);
                }
                _ => socket.ended = true,
            }
        }
        let next = flow.packets.front().map(|(at, _)| *at);
        if let Some(at) = next {
            self.alarm(at, Alarm::Arrival { socket: to });
        }
        self.tell(to);
    }

    fn reset(&mut self, number: u64) {
        if let Some(socket) = self.things.socket(number) {
            socket.error = ECONNRESET;
            self.tell(number);
        }
    }

    pub(super) fn receive(&mut self, number: u64, buffer: &mut [u8]) -> Answer<usize> {
        let socket = self.things.socket(number).ok_or(ENOTCONN)?;
        let length = buffer.len().min(socket.arrived.len());
        if length == 0 {
            return match socket {
                Socket { error, .. } if *error != 0 => Err(*error),
                Socket { ended: true, .. } => Ok(0),
                _ => Err(EAGAIN),
            };
        }
        let (front, back) = socket.arrived.as_slices();
        let middle = front.len().min(length);
        buffer[..middle].copy_from_slice(&front[..middle]);
        buffer[middle..length].copy_from_slice(&back[..length - middle]);
        socket.arrived.drain(..length);
        let peer = socket.peer.unwrap_or_default();
        if let Some(sender) = self.things.socket(peer)
            && std::mem::take(&mut sender.stuck)
        {
            self.tell(peer);
        }
        Ok(length)
    }

    /// This end says nothing more. What it has said still arrives.
    pub(super) fn hang_up(&mut self, number: u64) {
        let Some(socket) = self.things.socket(number) else { return };
        let (peer, backlog) = (socket.peer, socket.backlog.take());
        if let Some(peer) = peer {
            self.put(peer, Packet::End);
        }
        for waiting in backlog.into_iter().flatten() {
            self.hang_up(waiting);
            self.things.remove(waiting);
        }
    }
}
