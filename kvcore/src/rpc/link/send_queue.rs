//! The send queue of one link: three priority classes, each bounded in bytes.

use std::collections::VecDeque;

use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use super::inbound::Held;
use crate::rpc::message::{Frame, Packet, reply};
use crate::rpc::operation::Priority;

/// The most urgent frames that may wait, in bytes: room for the failure of every call that may be open.
const URGENT: usize = 8 * 1024 * 1024;
/// About what a waiting frame takes in memory besides its encoded bytes.
const OVERHEAD: usize = 128;
/// Nodes go before clients. Where there is no end of them, a client's frame goes when so many times its bytes have gone
/// ahead of it: also then somebody is served.
const AHEAD: usize = 4;
/// After this many packets of one frame, the writer yields to other senders only once in as many packets.
const LONE: u32 = 16;

/// How urgent a frame is. Frames of one lane stay in order; a lane goes before the ones after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    /// Elections, signs of life and failures: small, and of no use when late.
    Urgent,
    /// Appends (all of them, so that an empty one never overtakes a filled one) and what else nodes need from each
    /// other. Snapshots as well, which have a link of their own.
    Nodes,
    /// What clients ask, and their answers: large, as many as they like, and nothing that a commit waits for.
    Clients,
}

impl Lane {
    /// The lane of a request.
    pub(crate) fn of(priority: Priority) -> Lane {
        match priority {
            Priority::Leadership | Priority::Ping => Lane::Urgent,
            Priority::Replication | Priority::Snapshot | Priority::Control => Lane::Nodes,
            Priority::Client | Priority::Waiting | Priority::Poll => Lane::Clients,
        }
    }

    /// A reply takes the lane of its request, except that a block of a backup must not delay appends.
    pub(crate) fn for_reply(self, reply: &reply::Body) -> Lane {
        let block = matches!(reply, reply::Body::BackupReply(it) if !it.block.is_empty());
        if block { Lane::Clients } else { self }
    }
}

/// Why a link takes no more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// It holds too much already.
    Full,
    /// It has ended.
    Closed,
}

/// What is sent at once, and what it holds until it has left this process.
#[derive(Default, Debug)]
pub(crate) struct Parcel {
    pub(crate) packet: Packet,
    pub(crate) held: Vec<Held>,
}

/// Packets to send. The transport pulls each when it can take it, so no task stands between it and the queue.
pub(crate) type Parcels = futures::stream::BoxStream<'static, Parcel>;

impl From<Packet> for Parcel {
    fn from(packet: Packet) -> Parcel {
        Parcel { packet, held: Vec::new() }
    }
}

struct Waiting {
    frame: Frame,
    bytes: usize,
    held: Option<Held>,
}

/// The frames of one lane, and their bytes.
#[derive(Default)]
struct Row {
    frames: VecDeque<Waiting>,
    bytes: usize,
}

#[derive(Default)]
struct State {
    urgent: Row,
    nodes: Row,
    clients: Row,
    /// Bytes of nodes that went ahead of the client's frame that is next.
    ahead: usize,
    /// How many packets in a row had one frame.
    lone: u32,
    closed: bool,
}

/// The queue. Any task may push; one task, the writer, takes.
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Notify,
    limit: usize,
}

impl Queue {
    /// An empty queue for up to `limit` bytes of nodes, and as many of clients.
    pub(crate) fn new(limit: usize) -> Queue {
        Queue { state: Mutex::new(State::default()), changed: Notify::new(), limit }
    }

    /// The most bytes that may wait in one lane.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Puts a frame at the end of its lane, with what it holds until it is sent. An empty lane takes any
    /// frame.
    pub(crate) fn push(&self, lane: Lane, frame: Frame, held: Option<Held>) -> Result<(), Refusal> {
        self.push_sized(lane, frame.encoded_len(), frame, held)
    }

    /// The same if the frame's size is known, apart from its header.
    pub(crate) fn push_sized(
        &self,
        lane: Lane,
        bytes: usize,
        frame: Frame,
        held: Option<Held>,
    ) -> Result<(), Refusal> {
        let bytes = bytes + OVERHEAD;
        let limit = match lane {
            Lane::Urgent => URGENT,
            Lane::Nodes | Lane::Clients => self.limit,
        };
        let mut state = self.state.lock();
        if state.closed {
            return Err(Refusal::Closed);
        }
        let row = state.row(lane);
        if row.bytes > 0 && row.bytes + bytes > limit {
            return Err(Refusal::Full);
        }
        row.bytes += bytes;
        row.frames.push_back(Waiting { frame, bytes, held });
        drop(state);
        self.changed.notify_one();
        Ok(())
    }

    /// Takes what is there, up to `most` bytes or one frame, as soon as there is something. Frames
    /// that are no longer `wanted` are dropped. Nothing once the queue is closed.
    pub(crate) async fn take(
        &self,
        most: usize,
        mut wanted: impl FnMut(&Frame) -> bool,
    ) -> Option<Parcel> {
        loop {
            let lone = {
                let mut state = self.state.lock();
                if state.closed {
                    return None;
                }
                let parcel = state.take(most, &mut wanted);
                if !parcel.packet.frames.is_empty() {
                    state.lone = if parcel.packet.frames.len() == 1 {
                        state.lone.wrapping_add(1)
                    } else {
                        0
                    };
                    return Some(parcel);
                }
                state.lone
            };
            self.changed.notified().await;
            // A woken task runs before the others that are about to push, and a packet costs about the same for many frames.
            if lone < LONE || lone.is_multiple_of(LONE) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Drops all that waits and refuses what comes.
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
    fn row(&mut self, lane: Lane) -> &mut Row {
        match lane {
            Lane::Urgent => &mut self.urgent,
            Lane::Nodes => &mut self.nodes,
            Lane::Clients => &mut self.clients,
        }
    }

    /// Whose turn it is.
    fn next(&self) -> Lane {
        if !self.urgent.frames.is_empty() {
            return Lane::Urgent;
        }
        match self.clients.frames.front() {
            Some(_) if self.nodes.frames.is_empty() => Lane::Clients,
            Some(front) if self.ahead >= front.bytes.saturating_mul(AHEAD) => Lane::Clients,
            _ => Lane::Nodes,
        }
    }

    /// Notes what a lane has sent.
    fn sent(&mut self, lane: Lane, bytes: usize) {
        match lane {
            Lane::Nodes if !self.clients.frames.is_empty() => self.ahead += bytes,
            Lane::Clients => self.ahead = 0,
            Lane::Urgent | Lane::Nodes => {}
        }
    }

    fn take(&mut self, most: usize, wanted: &mut impl FnMut(&Frame) -> bool) -> Parcel {
        let Parcel { mut packet, mut held } = Parcel::default();
        let mut size = 0;
        loop {
            let lane = self.next();
            let row = self.row(lane);
            let Some(front) = row.frames.front() else { break };
            if !packet.frames.is_empty() && size + front.bytes > most {
                break;
            }
            let Some(waiting) = row.frames.pop_front() else { break };
            row.bytes -= waiting.bytes;
            if wanted(&waiting.frame) {
                self.sent(lane, waiting.bytes);
                size += waiting.bytes;
                packet.frames.push(waiting.frame);
                held.extend(waiting.held);
            }
        }
        Parcel { packet, held }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::rpc::message::{Frame, Ping, Request, SnapshotChunk, frame, request};

    fn frame(call: u64, body: impl Into<request::Body>) -> Frame {
        let request = Request { relay_to: 0, timeout_ms: 1, body: Some(body.into()) };
        Frame { call, body: Some(frame::Body::Request(request)) }
    }

    fn part(call: u64, bytes: usize) -> Frame {
        let data = Bytes::from(vec![7; bytes]);
        frame(call, SnapshotChunk { data, ..SnapshotChunk::default() })
    }

    async fn calls(queue: &Queue, most: usize) -> Vec<u64> {
        let packet = queue.take(most, |_| true).await.unwrap().packet;
        packet.frames.iter().map(|frame| frame.call).collect()
    }

    #[tokio::test]
    async fn lanes_go_in_their_order_and_frames_of_a_lane_in_theirs() {
        let queue = Queue::new(1 << 20);
        for (call, lane) in [(1, Lane::Clients), (2, Lane::Nodes), (3, Lane::Urgent)] {
            queue.push(lane, frame(call, Ping::default()), None).unwrap();
            queue.push(lane, frame(call + 10, Ping::default()), None).unwrap();
        }
        assert_eq!(calls(&queue, 1 << 20).await, [3, 13, 2, 12, 1, 11]);
    }

    #[tokio::test]
    async fn a_packet_ends_at_its_size_and_a_larger_frame_goes_alone() {
        let queue = Queue::new(1 << 20);
        queue.push(Lane::Nodes, part(1, 1000), None).unwrap();
        queue.push(Lane::Nodes, part(2, 1000), None).unwrap();
        queue.push(Lane::Nodes, part(3, 9000), None).unwrap();
        queue.push(Lane::Nodes, part(4, 10), None).unwrap();
        queue.push(Lane::Clients, part(5, 9000), None).unwrap();
        assert_eq!(calls(&queue, 3000).await, [1, 2]);
        assert_eq!(calls(&queue, 3000).await, [3]);
        assert_eq!(calls(&queue, 3000).await, [4]);
        assert_eq!(calls(&queue, 3000).await, [5]);
    }

    #[tokio::test]
    async fn each_lane_has_its_ceiling() {
        let queue = Queue::new(10_000);
        for (call, lane) in [(1, Lane::Clients), (2, Lane::Nodes)] {
            // What waits in one takes nothing from the others.
            queue.push(lane, part(call, 8000), None).unwrap();
            assert_eq!(queue.push(lane, part(call, 4000), None), Err(Refusal::Full));
        }
        queue.push(Lane::Urgent, part(3, 4000), None).unwrap();
        assert_eq!(queue.push(Lane::Urgent, part(4, URGENT), None), Err(Refusal::Full));
        assert_eq!(calls(&queue, 1 << 20).await, [3, 2, 1]);
        // All room is back, and an empty lane takes one frame of any size.
        queue.push(Lane::Nodes, part(5, 50_000), None).unwrap();
    }

    #[tokio::test]
    async fn clients_have_a_share_however_much_nodes_say() {
        let queue = Queue::new(1 << 20);
        queue.push(Lane::Clients, part(0, 1000), None).unwrap();
        queue.push(Lane::Clients, part(0, 1000), None).unwrap();
        let mut order = Vec::new();
        for call in 1..=12 {
            // The next one is there before this one has left.
            queue.push(Lane::Nodes, part(call, 1000), None).unwrap();
            queue.push(Lane::Nodes, part(call, 1000), None).unwrap();
            order.extend(calls(&queue, 1).await);
        }
        let turns: Vec<_> = (0..order.len()).filter(|at| order[*at] == 0).collect();
        assert_eq!(turns, [4, 9], "{order:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn frames_of_all_who_are_about_to_push_go_together() {
        let queue = Arc::new(Queue::new(1 << 20));
        let all = tokio::spawn(async move {
            let taker = queue.clone();
            let taken = tokio::spawn(async move { calls(&taker, 1 << 20).await });
            // On the one thread there is, it waits by then.
            tokio::task::yield_now().await;
            for call in 1..=5 {
                let queue = queue.clone();
                tokio::spawn(async move {
                    queue.push(Lane::Nodes, frame(call, Ping::default()), None).unwrap();
                });
            }
            taken.await.unwrap()
        });
        assert_eq!(all.await.unwrap().len(), 5);
    }

    #[tokio::test]
    async fn unwanted_frames_are_dropped_and_a_closed_queue_gives_nothing() {
        let queue = Queue::new(1 << 20);
        queue.push(Lane::Nodes, part(1, 10), None).unwrap();
        queue.push(Lane::Nodes, part(2, 10), None).unwrap();
        let packet = queue.take(1000, |frame| frame.call != 1).await.unwrap().packet;
        assert_eq!(packet.frames.len(), 1);
        queue.push(Lane::Nodes, part(3, 10), None).unwrap();
        queue.close();
        assert!(queue.take(1000, |_| true).await.is_none());
        assert_eq!(queue.push(Lane::Nodes, part(4, 10), None), Err(Refusal::Closed));
    }
}
