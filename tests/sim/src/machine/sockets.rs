//! Overrides libc's socket and polling functions. Uses `unsafe`.

use std::ffi::{c_int, c_uint, c_ulong, c_void};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd;

use libc::{
    EBADF, EINPROGRESS, ENOTCONN, epoll_event, iovec, size_t, sockaddr, sockaddr_in, socklen_t,
    ssize_t,
};

use super::calls::{fail, in_simulation, real};
use super::files::{allocate_fd, is_simulated, thread_host};
use super::network::Socket;
use super::resources::{Kind, Poll};
use super::threads::{self, WaitReason};
use super::{Machine, with};

/// # Safety
/// `from` must point to a `sockaddr_in`.
unsafe fn address(from: *const sockaddr) -> SocketAddrV4 {
    let from = unsafe { &*from.cast::<sockaddr_in>() };
    assert_eq!(c_int::from(from.sin_family), libc::AF_INET, "only IPv4 is supported");
    let ip = Ipv4Addr::from(from.sin_addr.s_addr.to_ne_bytes());
    SocketAddrV4::new(ip, u16::from_be(from.sin_port))
}

/// # Safety
/// Unless `to` is null, it must point to a writable `sockaddr_in`, and `length` must be writable.
unsafe fn write_address(address: Option<SocketAddrV4>, to: *mut sockaddr, length: *mut socklen_t) {
    let Some(address) = address.filter(|_| !to.is_null()) else { return };
    unsafe {
        let to = &mut *to.cast::<sockaddr_in>();
        to.sin_family = libc::AF_INET as u16;
        to.sin_addr.s_addr = u32::from_ne_bytes(address.ip().octets());
        to.sin_port = address.port().to_be();
        *length = size_of::<sockaddr_in>() as socklen_t;
    }
}

fn resource_id(descriptor: c_int) -> Option<u64> {
    with(|machine| machine.resources.id_of(descriptor))
}

/// Runs `action` with the resource id of a descriptor.
fn with_resource<T>(
    descriptor: c_int,
    action: impl FnOnce(&mut Machine, u64) -> Result<T, c_int>,
) -> Result<T, c_int> {
    let id = resource_id(descriptor).ok_or(EBADF)?;
    with(|machine| action(machine, id))
}

fn add(kind: Kind) -> c_int {
    allocate_fd(with(|machine| {
        let host = thread_host(machine);
        machine.resources.add(host, kind)
    }))
}

fn to_byte_count(result: Result<usize, c_int>) -> ssize_t {
    result.map_or_else(|error| fail(error) as ssize_t, |bytes| bytes as ssize_t)
}

/// Repeats a call on a socket until it would not block. Simulated sockets never block by themselves.
pub fn block_on_socket<S: AsRawFd, T>(
    socket: &S,
    mut call: impl FnMut(&S) -> io::Result<T>,
) -> io::Result<T> {
    let watched = resource_id(socket.as_raw_fd()).expect("the socket is simulated");
    let poll = with(|machine| {
        let host = thread_host(machine);
        let poll = machine.resources.add(host, Kind::Poll(Poll::default()));
        machine.watch(poll, watched, Some(((libc::EPOLLIN | libc::EPOLLOUT) as u32, 0)));
        poll
    });
    let result = loop {
        match call(socket) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                threads::wait(WaitReason::Poll(poll), None);
            }
            result => break result,
        }
    };
    with(|machine| {
        machine.watch(poll, watched, None);
        machine.resources.remove(poll);
    });
    result
}

#[unsafe(no_mangle)]
unsafe extern "C" fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
    if !in_simulation() {
        return unsafe {
            real!("socket": fn(c_int, c_int, c_int) -> c_int)(domain, kind, protocol)
        };
    }
    add(Kind::Socket(Socket::default()))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn bind(descriptor: c_int, to: *const sockaddr, length: socklen_t) -> c_int {
    if !is_simulated(descriptor) {
        let real = real!("bind": fn(c_int, *const sockaddr, socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    // SAFETY: the caller passes a valid address.
    let to = unsafe { address(to) };
    with_resource(descriptor, |machine, id| machine.bind(id, to)).map_or_else(fail, |()| 0)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn listen(descriptor: c_int, backlog: c_int) -> c_int {
    if !is_simulated(descriptor) {
        return unsafe { real!("listen": fn(c_int, c_int) -> c_int)(descriptor, backlog) };
    }
    resource_id(descriptor).into_iter().for_each(|id| with(|machine| machine.listen(id)));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn connect(descriptor: c_int, to: *const sockaddr, length: socklen_t) -> c_int {
    if !is_simulated(descriptor) {
        let real = real!("connect": fn(c_int, *const sockaddr, socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    // SAFETY: the caller passes a valid address.
    let to = unsafe { address(to) };
    resource_id(descriptor).into_iter().for_each(|id| with(|machine| machine.connect(id, to)));
    fail(EINPROGRESS)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(
    descriptor: c_int,
    from: *mut sockaddr,
    length: *mut socklen_t,
    flags: c_int,
) -> c_int {
    if !is_simulated(descriptor) {
        let real = real!("accept4": fn(c_int, *mut sockaddr, *mut socklen_t, c_int) -> c_int);
        return unsafe { real(descriptor, from, length, flags) };
    }
    match with_resource(descriptor, Machine::accept) {
        Ok(accepted) => {
            let peer = with(|machine| machine.resources.socket(accepted)?.remote);
            // SAFETY: the caller passes a writable address buffer or null.
            unsafe { write_address(peer, from, length) };
            allocate_fd(accepted)
        }
        Err(error) => fail(error),
    }
}

/// Writes the local or peer address of a socket.
///
/// # Safety
/// See [`write_address`].
unsafe fn name_of(
    descriptor: c_int,
    which: fn(&Socket) -> Option<SocketAddrV4>,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    let id = resource_id(descriptor).unwrap_or_default();
    let name = with(|machine| machine.resources.socket(id).and_then(|socket| which(socket)));
    if name.is_none() {
        return fail(ENOTCONN);
    }
    unsafe { write_address(name, to, length) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockname(
    descriptor: c_int,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    if !is_simulated(descriptor) {
        let real = real!("getsockname": fn(c_int, *mut sockaddr, *mut socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    unsafe { name_of(descriptor, |socket| socket.local, to, length) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpeername(
    descriptor: c_int,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    if !is_simulated(descriptor) {
        let real = real!("getpeername": fn(c_int, *mut sockaddr, *mut socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    unsafe { name_of(descriptor, |socket| socket.remote, to, length) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn setsockopt(
    descriptor: c_int,
    level: c_int,
    name: c_int,
    value: *const c_void,
    length: socklen_t,
) -> c_int {
    if is_simulated(descriptor) {
        return 0;
    }
    let real = real!("setsockopt": fn(c_int, c_int, c_int, *const c_void, socklen_t) -> c_int);
    unsafe { real(descriptor, level, name, value, length) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockopt(
    descriptor: c_int,
    level: c_int,
    name: c_int,
    value: *mut c_void,
    length: *mut socklen_t,
) -> c_int {
    if !is_simulated(descriptor) {
        let real =
            real!("getsockopt": fn(c_int, c_int, c_int, *mut c_void, *mut socklen_t) -> c_int);
        return unsafe { real(descriptor, level, name, value, length) };
    }
    let id = resource_id(descriptor).unwrap_or_default();
    let error = with(|machine| machine.resources.socket(id).map(Socket::take_error));
    let option_value = if name == libc::SO_ERROR { error.unwrap_or_default() } else { 0 };
    // SAFETY: every queried option is a `c_int`.
    unsafe { *value.cast::<c_int>() = option_value };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ioctl(descriptor: c_int, request: c_ulong, argument: usize) -> c_int {
    if is_simulated(descriptor) {
        return 0;
    }
    unsafe { real!("ioctl": fn(c_int, c_ulong, usize) -> c_int)(descriptor, request, argument) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn shutdown(descriptor: c_int, how: c_int) -> c_int {
    if !is_simulated(descriptor) {
        return unsafe { real!("shutdown": fn(c_int, c_int) -> c_int)(descriptor, how) };
    }
    if how != libc::SHUT_RD {
        resource_id(descriptor).into_iter().for_each(|id| with(|machine| machine.shutdown(id)));
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn recv(
    descriptor: c_int,
    buffer: *mut c_void,
    length: size_t,
    flags: c_int,
) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("recv": fn(c_int, *mut c_void, size_t, c_int) -> ssize_t);
        return unsafe { real(descriptor, buffer, length, flags) };
    }
    // SAFETY: the caller passes `length` writable bytes.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    to_byte_count(with_resource(descriptor, |machine, id| machine.receive(id, buffer)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn send(
    descriptor: c_int,
    bytes: *const c_void,
    length: size_t,
    flags: c_int,
) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("send": fn(c_int, *const c_void, size_t, c_int) -> ssize_t);
        return unsafe { real(descriptor, bytes, length, flags) };
    }
    // SAFETY: the caller passes `length` readable bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), length) };
    to_byte_count(with_resource(descriptor, |machine, id| machine.send(id, bytes)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn writev(descriptor: c_int, parts: *const iovec, count: c_int) -> ssize_t {
    if !is_simulated(descriptor) {
        let real = real!("writev": fn(c_int, *const iovec, c_int) -> ssize_t);
        return unsafe { real(descriptor, parts, count) };
    }
    // SAFETY: the caller passes `count` entries, each with `iov_len` readable bytes.
    let parts = unsafe { std::slice::from_raw_parts(parts, count as usize) };
    let part = |part: &iovec| unsafe {
        std::slice::from_raw_parts(part.iov_base.cast::<u8>(), part.iov_len)
    };
    let bytes = parts.iter().map(part).collect::<Vec<_>>().concat();
    to_byte_count(with_resource(descriptor, |machine, id| machine.send(id, &bytes)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn eventfd(value: c_uint, flags: c_int) -> c_int {
    if !in_simulation() {
        return unsafe { real!("eventfd": fn(c_uint, c_int) -> c_int)(value, flags) };
    }
    add(Kind::Event(value.into()))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_create1(flags: c_int) -> c_int {
    if !in_simulation() {
        return unsafe { real!("epoll_create1": fn(c_int) -> c_int)(flags) };
    }
    add(Kind::Poll(Poll::default()))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_ctl(
    poll: c_int,
    operation: c_int,
    descriptor: c_int,
    event: *mut epoll_event,
) -> c_int {
    if !is_simulated(poll) {
        let real = real!("epoll_ctl": fn(c_int, c_int, c_int, *mut epoll_event) -> c_int);
        return unsafe { real(poll, operation, descriptor, event) };
    }
    let (Some(poll), Some(resource)) = (resource_id(poll), resource_id(descriptor)) else {
        return fail(EBADF);
    };
    let interest = match operation {
        libc::EPOLL_CTL_DEL => None,
        // SAFETY: the caller passes a valid `epoll_event`.
        _ => Some(unsafe { ((*event).events, (*event).u64) }),
    };
    with(|machine| machine.watch(poll, resource, interest));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    poll: c_int,
    events: *mut epoll_event,
    max_events: c_int,
    timeout_ms: c_int,
) -> c_int {
    if !is_simulated(poll) {
        let real = real!("epoll_wait": fn(c_int, *mut epoll_event, c_int, c_int) -> c_int);
        return unsafe { real(poll, events, max_events, timeout_ms) };
    }
    let Some(id) = resource_id(poll) else { return fail(EBADF) };
    let poll_events = |machine: &mut Machine| {
        machine.fire_due_timers();
        machine.take_events(id, max_events as usize)
    };
    let until =
        (timeout_ms >= 0).then(|| with(|machine| machine.now + timeout_ms as u64 * 1_000_000));
    if timeout_ms == 0 {
        // A thread that polls without blocking may be busy-waiting for another.
        threads::yield_now();
    }
    let mut ready = with(poll_events);
    while ready.is_empty() && timeout_ms != 0 {
        let woken = threads::wait(WaitReason::Poll(id), until);
        ready = with(poll_events);
        if !woken {
            break;
        }
    }
    for (at, (found, data)) in ready.iter().enumerate() {
        // SAFETY: the number of events is limited to the capacity of the caller's buffer.
        unsafe { *events.add(at) = epoll_event { events: *found, u64: *data } };
    }
    ready.len() as c_int
}
