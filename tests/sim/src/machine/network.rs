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

use super::resources::Kind;
use super::{HostId, Machine, Time, Timer};

/// The limit on in-flight bytes per direction.
const WINDOW: usize = 1 << 20;
/// The initial and the maximum retransmission timeout.
const RETRANSMIT_TIMEOUT: [Time; 2] = [200_000_000, 6_400_000_000];
/// The initial retry interval of a connection request.
const CONNECT_RETRY: Time = 1_000_000_000;
const LOOPBACK_DELAY: Range<Duration> = Duration::from_micros(10)..Duration::from_micros(30);

type SysResult<T> = Result<T, i32>;

/// One direction of the link between two hosts.
#[derive(Clone, Debug)]
pub struct Link {
    /// The one-way latency.
    pub delay: Range<Duration>,
    /// Losses per 1000 packets.
    pub lost: u32,
}

impl Link {
    /// A link that drops every packet.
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

/// One end of a connection, or a listener.
#[derive(Default)]
pub(super) struct Socket {
    pub(super) local: Option<SocketAddrV4>,
    pub(super) remote: Option<SocketAddrV4>,
    peer: Option<u64>,
    /// The accept queue, if this is a listener.
    backlog: Option<VecDeque<u64>>,
    receive_buffer: VecDeque<u8>,
    open: bool,
    eof: bool,
    error: i32,
    /// Whether a sender is waiting for window space.
    send_blocked: bool,
}

impl Socket {
    pub(super) fn is_readable(&self) -> bool {
        let waiting = self.backlog.as_ref().is_some_and(|backlog| !backlog.is_empty());
        waiting || !self.receive_buffer.is_empty() || self.is_read_closed()
    }

    pub(super) fn is_writable(&self) -> bool {
        (self.open && !self.send_blocked) || self.error != 0
    }

    pub(super) fn is_read_closed(&self) -> bool {
        self.eof || self.error != 0
    }

    pub(super) fn is_broken(&self) -> bool {
        self.error != 0
    }

    /// Returns the pending error, and clears it if the socket is connected.
    pub(super) fn take_error(&mut self) -> i32 {
        if self.open { std::mem::take(&mut self.error) } else { self.error }
    }
}

/// The packets in flight to one socket.
struct Flow {
    from: HostId,
    to: HostId,
    sender: u64,
    packets: VecDeque<(Time, Packet)>,
    bytes: usize,
    retry_after: Time,
}

enum Packet {
    Bytes(Vec<u8>),
    End,
}

/// The links, and the packets in flight by destination socket.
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
            return Link { delay: LOOPBACK_DELAY, lost: 0 };
        }
        self.links.get(&(from, to)).cloned().unwrap_or_default()
    }

    /// Drops the packets in flight from a host that lost power.
    pub(super) fn drop_flows_from(&mut self, host: HostId) {
        self.flows.retain(|_, flow| flow.from != host);
    }
}

fn address(host: HostId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, host as u8 + 1)
}

/// The host that has an address.
pub fn host_at(address: Ipv4Addr) -> HostId {
    usize::from(address.octets()[3]) - 1
}

impl Machine {
    /// Decides at random whether the link drops a packet.
    fn drops_packet(&mut self, from: HostId, to: HostId) -> bool {
        let lost = self.network.link(from, to).lost;
        lost > 0 && self.random.random_range(0..1000) < lost
    }

    fn delay(&mut self, from: HostId, to: HostId) -> Time {
        let delay = self.network.link(from, to).delay;
        let added = self.network.added.as_ref();
        let added = added.filter(|delay| {
            (delay.from, delay.to) == (from, to) && delay.during.contains(&self.now)
        });
        added.map_or(0, |added| added.delay) + self.draw(&delay)
    }

    fn ephemeral_address(&mut self, host: HostId) -> SocketAddrV4 {
        self.network.ports = self.network.ports.wrapping_add(1) % 20_000;
        SocketAddrV4::new(address(host), 40_000 + self.network.ports)
    }

    pub(super) fn bind(&mut self, socket: u64, requested: SocketAddrV4) -> SysResult<()> {
        let host = self.resources.get(socket).map_or(0, |resource| resource.host);
        let in_use = self.resources.sockets().any(|(_, _, other)| {
            other.local == Some(requested) && other.backlog.is_some() && requested.port() != 0
        });
        if in_use {
            return Err(EADDRINUSE);
        }
        let local = if requested.port() == 0 { self.ephemeral_address(host) } else { requested };
        let socket = self.resources.socket(socket).ok_or(ENOTCONN)?;
        socket.local = Some(local);
        Ok(())
    }

    pub(super) fn listen(&mut self, socket: u64) {
        if let Some(socket) = self.resources.socket(socket) {
            socket.backlog = Some(VecDeque::new());
        }
    }

    pub(super) fn connect(&mut self, socket: u64, to: SocketAddrV4) {
        let from = self.resources.get(socket).map_or(0, |resource| resource.host);
        let local = self.ephemeral_address(from);
        if let Some(socket) = self.resources.socket(socket) {
            socket.local = socket.local.or(Some(local));
            socket.remote = Some(to);
        }
        let at = self.now + self.delay(from, host_at(to.ip().to_owned()));
        self.schedule(at, Timer::Dial { socket, tries: 0 });
    }

    /// Delivers a connection request, or schedules a retry if it is lost.
    pub(super) fn dial(&mut self, socket: u64, tries: u32) {
        let Some(from) = self.resources.get(socket).map(|resource| resource.host) else { return };
        let Some((local, to)) =
            self.resources.socket(socket).and_then(|socket| socket.local.zip(socket.remote))
        else {
            return;
        };
        let host = host_at(to.ip().to_owned());
        if self.drops_packet(from, host) || self.drops_packet(host, from) {
            let retry_after = self.now + (CONNECT_RETRY << tries.min(5));
            return self.schedule(retry_after, Timer::Dial { socket, tries: tries + 1 });
        }
        let mut listening = self.resources.sockets();
        let listener =
            listening.find(|(_, _, other)| other.local == Some(to) && other.backlog.is_some());
        let listener = listener.map(|(listener, _, _)| listener);
        drop(listening);
        match listener {
            Some(listener) => {
                let accepted = Socket {
                    local: Some(to),
                    remote: Some(local),
                    peer: Some(socket),
                    open: true,
                    ..Socket::default()
                };
                let accepted = self.resources.add(host, Kind::Socket(accepted));
                for (from, to, sender, target) in
                    [(from, host, socket, accepted), (host, from, accepted, socket)]
                {
                    let packets = VecDeque::new();
                    let retry_after = RETRANSMIT_TIMEOUT[0];
                    let flow = Flow { from, to, sender, packets, bytes: 0, retry_after };
                    self.network.flows.insert(target, flow);
                }
                if let Some(backlog) =
                    self.resources.socket(listener).and_then(|listener| listener.backlog.as_mut())
                {
                    backlog.push_back(accepted);
                }
                if let Some(socket) = self.resources.socket(socket) {
                    socket.peer = Some(accepted);
                    socket.open = true;
                }
                self.notify(listener);
            }
            None => {
                if let Some(socket) = self.resources.socket(socket) {
                    socket.error = ECONNREFUSED;
                }
            }
        }
        self.notify(socket);
    }

    pub(super) fn accept(&mut self, listener: u64) -> SysResult<u64> {
        let listener = self.resources.socket(listener).ok_or(ENOTCONN)?;
        let backlog = listener.backlog.as_mut().ok_or(ENOTCONN)?;
        backlog.pop_front().ok_or(EAGAIN)
    }

    pub(super) fn send(&mut self, id: u64, bytes: &[u8]) -> SysResult<usize> {
        let socket = self.resources.socket(id).ok_or(ENOTCONN)?;
        if socket.error != 0 {
            return Err(EPIPE);
        }
        let peer = socket.peer.ok_or(if socket.remote.is_some() { EAGAIN } else { ENOTCONN })?;
        let unread = self.resources.socket(peer).map_or(0, |peer| peer.receive_buffer.len());
        let Some(flow) = self.network.flows.get(&peer) else { return Err(EPIPE) };
        let length = bytes.len().min(WINDOW.saturating_sub(flow.bytes + unread));
        if length < bytes.len()
            && let Some(socket) = self.resources.socket(id)
        {
            socket.send_blocked = true;
        }
        if length == 0 {
            return Err(EAGAIN);
        }
        self.trace_event(&bytes[..length]);
        self.enqueue(peer, Packet::Bytes(bytes[..length].to_vec()));
        Ok(length)
    }

    fn enqueue(&mut self, to: u64, packet: Packet) {
        let Some(flow) = self.network.flows.get(&to) else { return };
        let from = flow.from;
        let host = flow.to;
        let at = self.now + self.delay(from, host);
        let Some(flow) = self.network.flows.get_mut(&to) else { return };
        let at = at.max(flow.packets.back().map_or(0, |(at, _)| *at));
        if let Packet::Bytes(bytes) = &packet {
            flow.bytes += bytes.len();
        }
        flow.packets.push_back((at, packet));
        if flow.packets.len() == 1 {
            self.schedule(at, Timer::Delivery { socket: to });
        }
    }

    /// Delivers the packets that are due, or schedules a retransmission.
    pub(super) fn deliver(&mut self, to: u64) {
        let Some(flow) = self.network.flows.get(&to) else { return };
        let from = flow.from;
        let host = flow.to;
        let sender = flow.sender;
        let retry_after = flow.retry_after;
        if self.drops_packet(from, host) {
            let at = self.now + retry_after;
            if let Some(flow) = self.network.flows.get_mut(&to) {
                flow.retry_after = (retry_after * 2).min(RETRANSMIT_TIMEOUT[1]);
            }
            return self.schedule(at, Timer::Delivery { socket: to });
        }
        let now = self.now;
        let Some(flow) = self.network.flows.get_mut(&to) else { return };
        flow.retry_after = RETRANSMIT_TIMEOUT[0];
        let Some(socket) = self.resources.socket(to) else {
            // The receiving socket is gone, so reset the connection.
            self.network.flows.remove(&to);
            return self.reset(sender);
        };
        while let Some((at, _)) = flow.packets.front()
            && *at <= now
        {
            match flow.packets.pop_front() {
                Some((_, Packet::Bytes(bytes))) => {
                    flow.bytes -= bytes.len();
                    socket.receive_buffer.extend(bytes);
                }
                _ => socket.eof = true,
            }
        }
        let next = flow.packets.front().map(|(at, _)| *at);
        if let Some(at) = next {
            self.schedule(at, Timer::Delivery { socket: to });
        }
        self.notify(to);
    }

    fn reset(&mut self, id: u64) {
        if let Some(socket) = self.resources.socket(id) {
            socket.error = ECONNRESET;
            self.notify(id);
        }
    }

    pub(super) fn receive(&mut self, id: u64, buffer: &mut [u8]) -> SysResult<usize> {
        let socket = self.resources.socket(id).ok_or(ENOTCONN)?;
        let length = buffer.len().min(socket.receive_buffer.len());
        if length == 0 {
            return match socket {
                Socket { error, .. } if *error != 0 => Err(*error),
                Socket { eof: true, .. } => Ok(0),
                _ => Err(EAGAIN),
            };
        }
        let (front, back) = socket.receive_buffer.as_slices();
        let middle = front.len().min(length);
        buffer[..middle].copy_from_slice(&front[..middle]);
        buffer[middle..length].copy_from_slice(&back[..length - middle]);
        socket.receive_buffer.drain(..length);
        let peer = socket.peer.unwrap_or_default();
        if let Some(sender) = self.resources.socket(peer)
            && std::mem::take(&mut sender.send_blocked)
        {
            self.notify(peer);
        }
        Ok(length)
    }

    /// Sends EOF. Data in flight is still delivered.
    pub(super) fn shutdown(&mut self, id: u64) {
        let Some(socket) = self.resources.socket(id) else { return };
        let peer = socket.peer;
        let backlog = socket.backlog.take();
        if let Some(peer) = peer {
            self.enqueue(peer, Packet::End);
        }
        for waiting in backlog.into_iter().flatten() {
            self.shutdown(waiting);
            self.resources.remove(waiting);
        }
    }
}
