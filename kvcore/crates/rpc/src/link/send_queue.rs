//! The send queue of one link: three priority classes, each bounded in bytes.

use std::collections::VecDeque;

use kvcore_types::MemoryPermit;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use super::activity::ActivityGuard;
use crate::message::{Frame, Packet, reply};
use crate::operation::Priority;

/// The byte limit of the urgent class: enough for an error reply to every call in flight.
const MAX_URGENT_BYTES: usize = 8 * 1024 * 1024;
/// Approximate bytes per queued frame, excluding its encoded size.
const OVERHEAD: usize = 128;
/// Node frames precede client frames. To prevent starvation, a client frame is sent once this multiple of its size
/// has overtaken it.
const NODE_WEIGHT: usize = 4;
/// After this many consecutive single-frame packets, the writer yields only once per this many packets.
const YIELD_INTERVAL: u32 = 16;

/// The priority of a frame, highest first. Frames of one class stay in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PriorityClass {
    /// Elections, pings and errors: small and time-critical.
    Urgent,
    /// All appends, so that a heartbeat never overtakes entries, and other traffic between nodes. Includes snapshots,
    /// which use a separate link.
    Nodes,
    /// Client requests and replies. They can be large and numerous, and no commit waits for them.
    Clients,
}

impl PriorityClass {
    pub(crate) fn of(priority: Priority) -> PriorityClass {
        match priority {
            Priority::Leadership | Priority::Ping => PriorityClass::Urgent,
            Priority::Replication | Priority::Snapshot | Priority::Control => PriorityClass::Nodes,
            Priority::Client | Priority::Waiting | Priority::Poll => PriorityClass::Clients,
        }
    }

    /// A reply takes the class of its request, except that a block of a backup must not delay appends.
    pub(crate) fn for_reply(self, reply: &reply::Body) -> PriorityClass {
        let block = matches!(reply, reply::Body::BackupReply(backup) if !backup.block.is_empty());
        if block { PriorityClass::Clients } else { self }
    }
}

/// Why a link rejects a frame or call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EnqueueError {
    Full,
    Closed,
}

/// Keeps a reply's memory reserved and its connection active until the reply is sent.
#[derive(Debug)]
pub(crate) struct ReplyGuard {
    pub(super) _memory: MemoryPermit,
    pub(super) _active: ActivityGuard,
}

/// A packet and the resources that it holds until it is sent.
#[derive(Default, Debug)]
pub(crate) struct OutgoingPacket {
    pub(crate) packet: Packet,
    pub(crate) guards: Vec<ReplyGuard>,
}

/// Packets to send. The transport polls the queue directly, without an intermediate task.
pub(crate) type PacketStream = futures::stream::BoxStream<'static, OutgoingPacket>;

impl From<Packet> for OutgoingPacket {
    fn from(packet: Packet) -> OutgoingPacket {
        OutgoingPacket { packet, guards: Vec::new() }
    }
}

struct QueuedFrame {
    frame: Frame,
    bytes: usize,
    guard: Option<ReplyGuard>,
}

/// The frames of one priority class, and their total size.
#[derive(Default)]
struct ClassQueue {
    frames: VecDeque<QueuedFrame>,
    bytes: usize,
}

#[derive(Default)]
struct State {
    urgent: ClassQueue,
    nodes: ClassQueue,
    clients: ClassQueue,
    /// Bytes of node frames that have overtaken the next client frame.
    ahead: usize,
    /// The number of consecutive single-frame packets.
    unbatched: u32,
    closed: bool,
}

/// The queue. Any task may push; one task, the writer, takes.
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Notify,
    limit: usize,
}

impl Queue {
    /// `limit` applies separately to node frames and client frames.
    pub(crate) fn new(limit: usize) -> Queue {
        Queue { state: Mutex::new(State::default()), changed: Notify::new(), limit }
    }

    /// The byte limit per class.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Queues a frame, and keeps `guard` until it is sent. An empty class accepts a frame of any size.
    pub(crate) fn push(
        &self,
        class: PriorityClass,
        frame: Frame,
        guard: Option<ReplyGuard>,
    ) -> Result<(), EnqueueError> {
        self.push_sized(class, frame.encoded_len(), frame, guard)
    }

    /// As [`push`](Queue::push), if the frame's size without its header is already known.
    pub(crate) fn push_sized(
        &self,
        class: PriorityClass,
        bytes: usize,
        frame: Frame,
        guard: Option<ReplyGuard>,
    ) -> Result<(), EnqueueError> {
        let bytes = bytes + OVERHEAD;
        let limit = match class {
            PriorityClass::Urgent => MAX_URGENT_BYTES,
            PriorityClass::Nodes | PriorityClass::Clients => self.limit,
        };
        let mut state = self.state.lock();
        if state.closed {
            return Err(EnqueueError::Closed);
        }
        let class_queue = state.class_queue(class);
        if class_queue.bytes > 0 && class_queue.bytes + bytes > limit {
            return Err(EnqueueError::Full);
        }
        class_queue.bytes += bytes;
        class_queue.frames.push_back(QueuedFrame { frame, bytes, guard });
        drop(state);
        self.changed.notify_one();
        Ok(())
    }

    /// Waits for frames and takes up to `max_bytes`, but at least one frame. Drops frames that are no longer `wanted`.
    /// Returns `None` once the queue is closed.
    pub(crate) async fn take(
        &self,
        max_bytes: usize,
        mut wanted: impl FnMut(&Frame) -> bool,
    ) -> Option<OutgoingPacket> {
        loop {
            let unbatched = {
                let mut state = self.state.lock();
                if state.closed {
                    return None;
                }
                let outbound = state.take(max_bytes, &mut wanted);
                if !outbound.packet.frames.is_empty() {
                    let single = outbound.packet.frames.len() == 1;
                    state.unbatched = if single { state.unbatched.wrapping_add(1) } else { 0 };
                    return Some(outbound);
                }
                state.unbatched
            };
            self.changed.notified().await;
            // A woken task runs before the others that are about to push, and a packet costs about the same for many frames.
            if unbatched < YIELD_INTERVAL || unbatched.is_multiple_of(YIELD_INTERVAL) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Drops all queued frames and rejects new ones.
    pub(crate) fn close(&self) {
        let dropped = {
            let mut state = self.state.lock();
            std::mem::replace(&mut *state, State { closed: true, ..State::default() })
        };
        drop(dropped);
        self.changed.notify_one();
    }
}

impl State {
    fn class_queue(&mut self, class: PriorityClass) -> &mut ClassQueue {
        match class {
            PriorityClass::Urgent => &mut self.urgent,
            PriorityClass::Nodes => &mut self.nodes,
            PriorityClass::Clients => &mut self.clients,
        }
    }

    /// The class to send from next.
    fn next(&self) -> PriorityClass {
        if !self.urgent.frames.is_empty() {
            return PriorityClass::Urgent;
        }
        match self.clients.frames.front() {
            Some(_) if self.nodes.frames.is_empty() => PriorityClass::Clients,
            Some(head) if self.ahead >= head.bytes.saturating_mul(NODE_WEIGHT) => {
                PriorityClass::Clients
            }
            _ => PriorityClass::Nodes,
        }
    }

    fn record_sent(&mut self, class: PriorityClass, bytes: usize) {
        match class {
            PriorityClass::Nodes if !self.clients.frames.is_empty() => self.ahead += bytes,
            PriorityClass::Clients => self.ahead = 0,
            PriorityClass::Urgent | PriorityClass::Nodes => {}
        }
    }

    fn take(
        &mut self,
        max_bytes: usize,
        wanted: &mut impl FnMut(&Frame) -> bool,
    ) -> OutgoingPacket {
        let OutgoingPacket { mut packet, mut guards } = OutgoingPacket::default();
        let mut size = 0;
        loop {
            let class = self.next();
            let class_queue = self.class_queue(class);
            let Some(head) = class_queue.frames.front() else { break };
            if !packet.frames.is_empty() && size + head.bytes > max_bytes {
                break;
            }
            let Some(queued) = class_queue.frames.pop_front() else { break };
            class_queue.bytes -= queued.bytes;
            if wanted(&queued.frame) {
                self.record_sent(class, queued.bytes);
                size += queued.bytes;
                packet.frames.push(queued.frame);
                guards.extend(queued.guard);
            }
        }
        OutgoingPacket { packet, guards }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::PriorityClass::{Clients, Nodes, Urgent};
    use super::*;
    use crate::message::{Frame, Ping, Request, SnapshotChunk, frame, request};

    fn frame(call: u64, body: impl Into<request::Body>) -> Frame {
        let request = Request { relay_to: 0, timeout_ms: 1, body: Some(body.into()) };
        Frame { call, body: Some(frame::Body::Request(request)) }
    }

    fn push_chunk(
        queue: &Queue,
        class: PriorityClass,
        call: u64,
        bytes: usize,
    ) -> Result<(), EnqueueError> {
        let data = Bytes::from(vec![7; bytes]);
        queue.push(class, frame(call, SnapshotChunk { data, ..SnapshotChunk::default() }), None)
    }

    async fn calls(queue: &Queue, max_bytes: usize) -> Vec<u64> {
        let packet = queue.take(max_bytes, |_| true).await.unwrap().packet;
        packet.frames.iter().map(|frame| frame.call).collect()
    }

    #[tokio::test]
    async fn frames_are_sent_by_priority_then_in_fifo_order() {
        let queue = Queue::new(1 << 20);
        for (call, class) in [(1, Clients), (2, Nodes), (3, Urgent)] {
            queue.push(class, frame(call, Ping::default()), None).unwrap();
            queue.push(class, frame(call + 10, Ping::default()), None).unwrap();
        }
        assert_eq!(calls(&queue, 1 << 20).await, [3, 13, 2, 12, 1, 11]);
    }

    #[tokio::test]
    async fn packet_size_is_limited_and_a_larger_frame_is_sent_alone() {
        let queue = Queue::new(1 << 20);
        push_chunk(&queue, Nodes, 1, 1000).unwrap();
        push_chunk(&queue, Nodes, 2, 1000).unwrap();
        push_chunk(&queue, Nodes, 3, 9000).unwrap();
        push_chunk(&queue, Nodes, 4, 10).unwrap();
        push_chunk(&queue, Clients, 5, 9000).unwrap();
        assert_eq!(calls(&queue, 3000).await, [1, 2]);
        assert_eq!(calls(&queue, 3000).await, [3]);
        assert_eq!(calls(&queue, 3000).await, [4]);
        assert_eq!(calls(&queue, 3000).await, [5]);
    }

    #[tokio::test]
    async fn each_class_has_its_own_limit() {
        let queue = Queue::new(10_000);
        for (call, class) in [(1, Clients), (2, Nodes)] {
            // A full class does not affect the others.
            push_chunk(&queue, class, call, 8000).unwrap();
            assert_eq!(push_chunk(&queue, class, call, 4000), Err(EnqueueError::Full));
        }
        push_chunk(&queue, Urgent, 3, 4000).unwrap();
        assert_eq!(push_chunk(&queue, Urgent, 4, MAX_URGENT_BYTES), Err(EnqueueError::Full));
        assert_eq!(calls(&queue, 1 << 20).await, [3, 2, 1]);
        // An empty class accepts one frame of any size.
        push_chunk(&queue, Nodes, 5, 50_000).unwrap();
    }

    #[tokio::test]
    async fn node_traffic_does_not_starve_clients() {
        let queue = Queue::new(1 << 20);
        push_chunk(&queue, Clients, 0, 1000).unwrap();
        push_chunk(&queue, Clients, 0, 1000).unwrap();
        let mut order = Vec::new();
        for call in 1..=12 {
            // Keeps the node class non-empty.
            push_chunk(&queue, Nodes, call, 1000).unwrap();
            push_chunk(&queue, Nodes, call, 1000).unwrap();
            order.extend(calls(&queue, 1).await);
        }
        let turns: Vec<_> = (0..order.len()).filter(|at| order[*at] == 0).collect();
        assert_eq!(turns, [4, 9], "{order:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn frames_from_concurrent_senders_share_a_packet() {
        let queue = Arc::new(Queue::new(1 << 20));
        let all = tokio::spawn(async move {
            let taker = queue.clone();
            let taken = tokio::spawn(async move { calls(&taker, 1 << 20).await });
            // With one worker thread, the writer is waiting after this yield.
            tokio::task::yield_now().await;
            for call in 1..=5 {
                let queue = queue.clone();
                tokio::spawn(async move {
                    queue.push(Nodes, frame(call, Ping::default()), None).unwrap();
                });
            }
            taken.await.unwrap()
        });
        assert_eq!(all.await.unwrap().len(), 5);
    }

    #[tokio::test]
    async fn unwanted_frames_are_dropped_and_a_closed_queue_returns_none() {
        let queue = Queue::new(1 << 20);
        push_chunk(&queue, Nodes, 1, 10).unwrap();
        push_chunk(&queue, Nodes, 2, 10).unwrap();
        let packet = queue.take(1000, |frame| frame.call != 1).await.unwrap().packet;
        assert_eq!(packet.frames.len(), 1);
        push_chunk(&queue, Nodes, 3, 10).unwrap();
        queue.close();
        assert!(queue.take(1000, |_| true).await.is_none());
        assert_eq!(push_chunk(&queue, Nodes, 4, 10), Err(EnqueueError::Closed));
    }
}
