//! Simulated file descriptors and their readiness notifications.

use std::collections::BTreeMap;

use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};

use super::network::Socket;
use super::threads::WaitReason;
use super::{HostId, Machine};

/// An open file, socket, epoll instance or eventfd.
pub(super) struct Resource {
    pub(super) host: HostId,
    pub(super) kind: Kind,
    /// The number of descriptors that refer to it.
    descriptors: usize,
    /// The epoll instances that watch it.
    watched_by: Vec<u64>,
}

pub(super) enum Kind {
    /// A file or directory on the host's disk, and the current offset.
    File {
        inode: u64,
        at: u64,
        locked: bool,
    },
    Socket(Socket),
    Poll(Poll),
    /// An eventfd counter.
    Event(u64),
}

/// An epoll instance.
#[derive(Default)]
pub(super) struct Poll {
    interests: BTreeMap<u64, Interest>,
    /// The resources with unreported events.
    pending: Vec<u64>,
}

struct Interest {
    events: u32,
    data: u64,
}

/// All open resources, by id and by descriptor.
#[derive(Default)]
pub(super) struct Resources {
    resources: BTreeMap<u64, Resource>,
    descriptors: BTreeMap<i32, u64>,
    last_id: u64,
}

impl Resources {
    pub(super) fn add(&mut self, host: HostId, kind: Kind) -> u64 {
        self.last_id += 1;
        let resource = Resource { host, kind, descriptors: 0, watched_by: Vec::new() };
        self.resources.insert(self.last_id, resource);
        self.last_id
    }

    pub(super) fn add_descriptor(&mut self, descriptor: i32, resource: u64) {
        self.descriptors.insert(descriptor, resource);
        if let Some(resource) = self.resources.get_mut(&resource) {
            resource.descriptors += 1;
        }
    }

    pub(super) fn id_of(&self, descriptor: i32) -> Option<u64> {
        self.descriptors.get(&descriptor).copied()
    }

    pub(super) fn get(&mut self, resource: u64) -> Option<&mut Resource> {
        self.resources.get_mut(&resource)
    }

    pub(super) fn by_descriptor(&mut self, descriptor: i32) -> Option<&mut Resource> {
        let resource = self.id_of(descriptor)?;
        self.get(resource)
    }

    pub(super) fn socket(&mut self, resource: u64) -> Option<&mut Socket> {
        match &mut self.get(resource)?.kind {
            Kind::Socket(socket) => Some(socket),
            _ => None,
        }
    }

    pub(super) fn sockets(&self) -> impl Iterator<Item = (u64, HostId, &Socket)> {
        self.resources.iter().filter_map(|(id, resource)| match &resource.kind {
            Kind::Socket(socket) => Some((*id, resource.host, socket)),
            _ => None,
        })
    }

    /// The files that are open on a host's disk.
    pub(super) fn open_files(&self, host: HostId) -> Vec<u64> {
        let on_host = self.resources.values().filter(|resource| resource.host == host);
        on_host
            .filter_map(|resource| match resource.kind {
                Kind::File { inode, .. } => Some(inode),
                _ => None,
            })
            .collect()
    }

    pub(super) fn is_locked(&self, host: HostId, file: u64) -> bool {
        let mut on_host = self.resources.values().filter(|resource| resource.host == host);
        on_host.any(
            |resource| matches!(resource.kind, Kind::File { inode, locked: true, .. } if inode == file),
        )
    }

    /// Removes a closed resource and its epoll registrations.
    pub(super) fn remove(&mut self, resource: u64) -> Option<Resource> {
        let removed = self.resources.remove(&resource)?;
        for poll in &removed.watched_by {
            if let Some(Resource { kind: Kind::Poll(poll), .. }) = self.resources.get_mut(poll) {
                poll.interests.remove(&resource);
            }
        }
        Some(removed)
    }

    fn events(&self, resource: u64) -> u32 {
        let events = match self.resources.get(&resource).map(|resource| &resource.kind) {
            Some(Kind::Event(count)) if *count > 0 => EPOLLIN,
            Some(Kind::Socket(socket)) => {
                let readable = if socket.is_readable() { EPOLLIN } else { 0 };
                let ended = if socket.is_read_closed() { EPOLLRDHUP } else { 0 };
                let broken = if socket.is_broken() { EPOLLERR | EPOLLHUP } else { 0 };
                readable | ended | broken | if socket.is_writable() { EPOLLOUT } else { 0 }
            }
            _ => 0,
        };
        events as u32
    }
}

impl Machine {
    /// Notifies the epoll instances that watch a resource.
    pub(super) fn notify(&mut self, resource: u64) {
        let polls = self.resources.get(resource).map(|resource| resource.watched_by.clone());
        for id in polls.unwrap_or_default() {
            if let Some(Kind::Poll(poll)) =
                self.resources.get(id).map(|resource| &mut resource.kind)
            {
                if !poll.pending.contains(&resource) {
                    poll.pending.push(resource);
                }
                self.wake(WaitReason::Poll(id), 1);
            }
        }
    }

    /// Registers a resource with an epoll instance, or deregisters it.
    pub(super) fn watch(&mut self, id: u64, resource: u64, interest: Option<(u32, u64)>) {
        if let Some(entry) = self.resources.get(resource) {
            entry.watched_by.retain(|poll| *poll != id);
            entry.watched_by.extend(interest.map(|_| id));
        }
        if let Some(Kind::Poll(poll)) = self.resources.get(id).map(|poll| &mut poll.kind) {
            match interest {
                Some((events, data)) => poll.interests.insert(resource, Interest { events, data }),
                None => poll.interests.remove(&resource),
            };
        }
        if interest.is_some() {
            self.notify(resource);
        }
    }

    /// Takes the pending events of an epoll instance. They are edge-triggered.
    pub(super) fn take_events(&mut self, id: u64, limit: usize) -> Vec<(u32, u64)> {
        let Some(Kind::Poll(poll)) = self.resources.get(id).map(|poll| &mut poll.kind) else {
            return Vec::new();
        };
        let pending = std::mem::take(&mut poll.pending);
        let mut ready = Vec::new();
        let mut remaining = Vec::new();
        for resource in pending {
            let readiness = self.resources.events(resource);
            let Some(Kind::Poll(poll)) = self.resources.get(id).map(|poll| &mut poll.kind) else {
                break;
            };
            let Some(interest) = poll.interests.get(&resource) else { continue };
            let events = readiness & (interest.events | (EPOLLERR | EPOLLHUP) as u32);
            match events {
                0 => {}
                _ if ready.len() == limit => remaining.push(resource),
                _ => ready.push((events, interest.data)),
            }
        }
        if let Some(Kind::Poll(poll)) = self.resources.get(id).map(|poll| &mut poll.kind) {
            poll.pending = remaining;
        }
        ready
    }

    /// Closes a descriptor, and its resource if no other descriptor remains.
    pub(super) fn close(&mut self, descriptor: i32) {
        let Some(id) = self.resources.descriptors.remove(&descriptor) else { return };
        let Some(resource) = self.resources.get(id) else { return };
        resource.descriptors -= 1;
        if resource.descriptors == 0 {
            self.close_resource(id, false);
        }
    }

    fn close_resource(&mut self, id: u64, silently: bool) {
        if self.resources.socket(id).is_some() && !silently {
            self.shutdown(id);
        }
        self.resources.remove(id);
    }

    /// Closes all resources of a host and returns their descriptors.
    pub(super) fn close_all(&mut self, host: HostId, silently: bool) -> Vec<i32> {
        let on_host = self.resources.resources.iter().filter(|(_, resource)| resource.host == host);
        for id in on_host.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close_resource(id, silently);
        }
        let Resources { resources, descriptors, .. } = &mut self.resources;
        let closed_fds =
            descriptors.extract_if(.., |_, resource| !resources.contains_key(resource));
        let closed_fds = closed_fds.map(|(descriptor, _)| descriptor).collect();
        if silently {
            self.network.drop_flows_from(host);
        }
        closed_fds
    }
}
