//! Simulated file descriptors and their readiness notifications.

use std::collections::BTreeMap;

use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};

use super::network::Socket;
use super::threads::Reason;
use super::{HostId, Machine};

/// Something that is open.
pub(super) struct Thing {
    pub(super) host: HostId,
    pub(super) kind: Kind,
    /// How many descriptors there are of it.
    descriptors: usize,
    /// The polls that watch it.
    watched_by: Vec<u64>,
}

pub(super) enum Kind {
    /// A file or a folder on the host's disk, and where the next read or write begins.
    File {
        node: u64,
        at: u64,
        locked: bool,
    },
    Socket(Socket),
    Poll(Poll),
    /// A number that wakes whoever polls it.
    Event(u64),
}

/// What somebody waits for in many places.
#[derive(Default)]
pub(super) struct Poll {
    wanted: BTreeMap<u64, Wanted>,
    /// To which something has happened since it was last told of.
    happened: Vec<u64>,
}

struct Wanted {
    events: u32,
    data: u64,
}

/// All that is open, by its number and by its descriptors.
#[derive(Default)]
pub(super) struct Things {
    things: BTreeMap<u64, Thing>,
    descriptors: BTreeMap<i32, u64>,
    made: u64,
}

impl Things {
    pub(super) fn add(&mut self, host: HostId, kind: Kind) -> u64 {
        self.made += 1;
        let thing = Thing { host, kind, descriptors: 0, watched_by: Vec::new() };
        self.things.insert(self.made, thing);
        self.made
    }

    /// Gives a thing one more descriptor.
    pub(super) fn name(&mut self, descriptor: i32, thing: u64) {
        self.descriptors.insert(descriptor, thing);
        if let Some(thing) = self.things.get_mut(&thing) {
            thing.descriptors += 1;
        }
    }

    pub(super) fn of(&self, descriptor: i32) -> Option<u64> {
        self.descriptors.get(&descriptor).copied()
    }

    pub(super) fn get(&mut self, thing: u64) -> Option<&mut Thing> {
        self.things.get_mut(&thing)
    }

    pub(super) fn at(&mut self, descriptor: i32) -> Option<&mut Thing> {
        let thing = self.of(descriptor)?;
        self.get(thing)
    }

    pub(super) fn socket(&mut self, thing: u64) -> Option<&mut Socket> {
        match &mut self.get(thing)?.kind {
            Kind::Socket(socket) => Some(socket),
            _ => None,
        }
    }

    pub(super) fn sockets(&self) -> impl Iterator<Item = (u64, HostId, &Socket)> {
        self.things.iter().filter_map(|(id, thing)| match &thing.kind {
            Kind::Socket(socket) => Some((*id, thing.host, socket)),
            _ => None,
        })
    }

    /// The files that are open on a host's disk.
    pub(super) fn open_files(&self, host: HostId) -> Vec<u64> {
        let here = self.things.values().filter(|thing| thing.host == host);
        here.filter_map(|thing| match thing.kind {
            Kind::File { node, .. } => Some(node),
            _ => None,
        })
        .collect()
    }

    /// Whether somebody has locked that file.
    pub(super) fn is_locked(&self, host: HostId, file: u64) -> bool {
        let mut here = self.things.values().filter(|thing| thing.host == host);
        here.any(
            |thing| matches!(thing.kind, Kind::File { node, locked: true, .. } if node == file),
        )
    }

    /// Takes away a thing that is not open any more.
    pub(super) fn remove(&mut self, thing: u64) -> Option<Thing> {
        let removed = self.things.remove(&thing)?;
        for poll in &removed.watched_by {
            if let Some(Thing { kind: Kind::Poll(poll), .. }) = self.things.get_mut(poll) {
                poll.wanted.remove(&thing);
            }
        }
        Some(removed)
    }

    fn events(&self, thing: u64) -> u32 {
        let events = match self.things.get(&thing).map(|thing| &thing.kind) {
            Some(Kind::Event(count)) if *count > 0 => EPOLLIN,
            Some(Kind::Socket(socket)) => {
                let readable = if socket.is_readable() { EPOLLIN } else { 0 };
                let ended = if socket.has_ended() { EPOLLRDHUP } else { 0 };
                let broken = if socket.is_broken() { EPOLLERR | EPOLLHUP } else { 0 };
                readable | ended | broken | if socket.is_writable() { EPOLLOUT } else { 0 }
            }
            _ => 0,
        };
        events as u32
    }
}

impl Machine {
    /// Something has happened to a thing: whoever watches it is told.
    pub(super) fn tell(&mut self, thing: u64) {
        let polls = self.things.get(thing).map(|thing| thing.watched_by.clone());
        for number in polls.unwrap_or_default() {
            if let Some(Kind::Poll(poll)) = self.things.get(number).map(|thing| &mut thing.kind) {
                if !poll.happened.contains(&thing) {
                    poll.happened.push(thing);
                }
                self.wake(Reason::Poll(number), 1);
            }
        }
    }

    /// Has a poll watch a thing, or not any more.
    pub(super) fn watch(&mut self, number: u64, thing: u64, wanted: Option<(u32, u64)>) {
        if let Some(known) = self.things.get(thing) {
            known.watched_by.retain(|poll| *poll != number);
            known.watched_by.extend(wanted.map(|_| number));
        }
        if let Some(Kind::Poll(poll)) = self.things.get(number).map(|poll| &mut poll.kind) {
            match wanted {
                Some((events, data)) => drop(poll.wanted.insert(thing, Wanted { events, data })),
                None => drop(poll.wanted.remove(&thing)),
            }
        }
        if wanted.is_some() {
            self.tell(thing);
        }
    }

    /// What has happened to what a poll watches: each is told once.
    pub(super) fn happened(&mut self, number: u64, most: usize) -> Vec<(u32, u64)> {
        let Some(Kind::Poll(poll)) = self.things.get(number).map(|poll| &mut poll.kind) else {
            return Vec::new();
        };
        let happened = std::mem::take(&mut poll.happened);
        let mut told = Vec::new();
        let mut left = Vec::new();
        for thing in happened {
            let now = self.things.events(thing);
            let Some(Kind::Poll(poll)) = self.things.get(number).map(|poll| &mut poll.kind) else {
                break;
            };
            let Some(wanted) = poll.wanted.get(&thing) else { continue };
            let events = now & (wanted.events | (EPOLLERR | EPOLLHUP) as u32);
            match events {
                0 => {}
                _ if told.len() == most => left.push(thing),
                _ => told.push((events, wanted.data)),
            }
        }
        if let Some(Kind::Poll(poll)) = self.things.get(number).map(|poll| &mut poll.kind) {
            poll.happened = left;
        }
        told
    }

    /// A descriptor is closed; with the last one the thing is.
    pub(super) fn close(&mut self, descriptor: i32) {
        let Some(number) = self.things.descriptors.remove(&descriptor) else { return };
        let Some(thing) = self.things.get(number) else { return };
        thing.descriptors -= 1;
        if thing.descriptors == 0 {
            self.end(number, false);
        }
    }

    fn end(&mut self, number: u64, silently: bool) {
        if self.things.socket(number).is_some() && !silently {
            self.hang_up(number);
        }
        self.things.remove(number);
    }

    /// All that a host has open is gone; the descriptors that it had.
    pub(super) fn forget_things(&mut self, host: HostId, silently: bool) -> Vec<i32> {
        let here = self.things.things.iter().filter(|(_, thing)| thing.host == host);
        for number in here.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end(number, silently);
        }
        let Things { things, descriptors, .. } = &mut self.things;
        let gone = descriptors.extract_if(.., |_, thing| !things.contains_key(thing));
        let gone = gone.map(|(descriptor, _)| descriptor).collect();
        if silently {
            self.network.forget(host);
        }
        gone
    }
}
