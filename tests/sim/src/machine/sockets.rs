//! Overrides libc's socket and polling functions. Uses `unsafe`.

use std::ffi::{c_int, c_uint, c_ulong, c_void};
use std::net::{Ipv4Addr, SocketAddrV4};

use libc::{
    EBADF, EINPROGRESS, ENOTCONN, epoll_event, iovec, size_t, sockaddr, sockaddr_in, socklen_t,
    ssize_t,
};

use super::calls::{fail, is_inside, real};
use super::files::{describe, here, is_ours};
use super::network::Socket;
use super::things::{Kind, Poll};
use super::threads::{self, Reason};
use super::{Machine, with};

/// # Safety
/// There must be an address of the internet there.
unsafe fn address(from: *const sockaddr) -> SocketAddrV4 {
    let from = unsafe { &*from.cast::<sockaddr_in>() };
    assert_eq!(c_int::from(from.sin_family), libc::AF_INET, "only this kind is known here");
    let ip = Ipv4Addr::from(from.sin_addr.s_addr.to_ne_bytes());
    SocketAddrV4::new(ip, u16::from_be(from.sin_port))
}

/// # Safety
/// There must be room for it, or nobody asks.
unsafe fn tell_address(address: Option<SocketAddrV4>, to: *mut sockaddr, length: *mut socklen_t) {
    let Some(address) = address.filter(|_| !to.is_null()) else { return };
    unsafe {
        let to = &mut *to.cast::<sockaddr_in>();
        to.sin_family = libc::AF_INET as u16;
        to.sin_addr.s_addr = u32::from_ne_bytes(address.ip().octets());
        to.sin_port = address.port().to_be();
        *length = size_of::<sockaddr_in>() as socklen_t;
    }
}

fn number(descriptor: c_int) -> Option<u64> {
    with(|machine| machine.things.of(descriptor))
}

fn add(kind: Kind) -> c_int {
    describe(with(|machine| {
        let host = here(machine);
        machine.things.add(host, kind)
    }))
}

fn done(result: Result<(), c_int>) -> c_int {
    result.map_or_else(fail, |()| 0)
}

fn moved(result: Result<usize, c_int>) -> ssize_t {
    result.map_or_else(|error| fail(error) as ssize_t, |bytes| bytes as ssize_t)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
    if !is_inside() {
        return unsafe {
            real!("socket": fn(c_int, c_int, c_int) -> c_int)(domain, kind, protocol)
        };
    }
    add(Kind::Socket(Socket::default()))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn bind(descriptor: c_int, to: *const sockaddr, length: socklen_t) -> c_int {
    if !is_ours(descriptor) {
        let real = real!("bind": fn(c_int, *const sockaddr, socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    // SAFETY: the caller says where.
    let to = unsafe { address(to) };
    done(number(descriptor).ok_or(EBADF).and_then(|number| with(|m| m.bind(number, to))))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn listen(descriptor: c_int, backlog: c_int) -> c_int {
    if !is_ours(descriptor) {
        return unsafe { real!("listen": fn(c_int, c_int) -> c_int)(descriptor, backlog) };
    }
    number(descriptor).into_iter().for_each(|number| with(|machine| machine.listen(number)));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn connect(descriptor: c_int, to: *const sockaddr, length: socklen_t) -> c_int {
    if !is_ours(descriptor) {
        let real = real!("connect": fn(c_int, *const sockaddr, socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    // SAFETY: the caller says where.
    let to = unsafe { address(to) };
    number(descriptor).into_iter().for_each(|number| with(|machine| machine.connect(number, to)));
    fail(EINPROGRESS)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(
    descriptor: c_int,
    from: *mut sockaddr,
    length: *mut socklen_t,
    flags: c_int,
) -> c_int {
    if !is_ours(descriptor) {
        let real = real!("accept4": fn(c_int, *mut sockaddr, *mut socklen_t, c_int) -> c_int);
        return unsafe { real(descriptor, from, length, flags) };
    }
    let accepted = number(descriptor).ok_or(EBADF).and_then(|door| with(|m| m.accept(door)));
    match accepted {
        Ok(accepted) => {
            let other = with(|machine| machine.things.socket(accepted).and_then(|one| one.other));
            // SAFETY: as the caller has it.
            unsafe { tell_address(other, from, length) };
            describe(accepted)
        }
        Err(error) => fail(error),
    }
}

/// Tells one of the two addresses of a socket.
///
/// # Safety
/// As [`tell_address`].
unsafe fn name_of(
    descriptor: c_int,
    which: fn(&Socket) -> Option<SocketAddrV4>,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    let number = number(descriptor).unwrap_or_default();
    let name = with(|machine| machine.things.socket(number).and_then(|socket| which(socket)));
    if name.is_none() {
        return fail(ENOTCONN);
    }
    unsafe { tell_address(name, to, length) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockname(
    descriptor: c_int,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    if !is_ours(descriptor) {
        let real = real!("getsockname": fn(c_int, *mut sockaddr, *mut socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    unsafe { name_of(descriptor, |socket| socket.own, to, length) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpeername(
    descriptor: c_int,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    if !is_ours(descriptor) {
        let real = real!("getpeername": fn(c_int, *mut sockaddr, *mut socklen_t) -> c_int);
        return unsafe { real(descriptor, to, length) };
    }
    unsafe { name_of(descriptor, |socket| socket.other, to, length) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn setsockopt(
    descriptor: c_int,
    level: c_int,
    name: c_int,
    value: *const c_void,
    length: socklen_t,
) -> c_int {
    if is_ours(descriptor) {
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
    if !is_ours(descriptor) {
        let real =
            real!("getsockopt": fn(c_int, c_int, c_int, *mut c_void, *mut socklen_t) -> c_int);
        return unsafe { real(descriptor, level, name, value, length) };
    }
    let number = number(descriptor).unwrap_or_default();
    let error = with(|machine| machine.things.socket(number).map(Socket::take_error));
    let told = if name == libc::SO_ERROR { error.unwrap_or_default() } else { 0 };
    // SAFETY: every option that is asked for has the size of a number.
    unsafe { *value.cast::<c_int>() = told };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ioctl(descriptor: c_int, request: c_ulong, argument: usize) -> c_int {
    if is_ours(descriptor) {
        return 0;
    }
    unsafe { real!("ioctl": fn(c_int, c_ulong, usize) -> c_int)(descriptor, request, argument) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn shutdown(descriptor: c_int, how: c_int) -> c_int {
    if !is_ours(descriptor) {
        return unsafe { real!("shutdown": fn(c_int, c_int) -> c_int)(descriptor, how) };
    }
    if how != libc::SHUT_RD {
        number(descriptor).into_iter().for_each(|number| with(|machine| machine.hang_up(number)));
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
    if !is_ours(descriptor) {
        let real = real!("recv": fn(c_int, *mut c_void, size_t, c_int) -> ssize_t);
        return unsafe { real(descriptor, buffer, length, flags) };
    }
    // SAFETY: the caller has so much room.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    moved(number(descriptor).ok_or(EBADF).and_then(|number| with(|m| m.receive(number, buffer))))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn send(
    descriptor: c_int,
    bytes: *const c_void,
    length: size_t,
    flags: c_int,
) -> ssize_t {
    if !is_ours(descriptor) {
        let real = real!("send": fn(c_int, *const c_void, size_t, c_int) -> ssize_t);
        return unsafe { real(descriptor, bytes, length, flags) };
    }
    // SAFETY: the caller has so many bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), length) };
    moved(number(descriptor).ok_or(EBADF).and_then(|number| with(|m| m.send(number, bytes))))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn writev(descriptor: c_int, parts: *const iovec, count: c_int) -> ssize_t {
    if !is_ours(descriptor) {
        let real = real!("writev": fn(c_int, *const iovec, c_int) -> ssize_t);
        return unsafe { real(descriptor, parts, count) };
    }
    // SAFETY: the caller has so many parts, each of so many bytes.
    let parts = unsafe { std::slice::from_raw_parts(parts, count as usize) };
    let part = |part: &iovec| unsafe {
        std::slice::from_raw_parts(part.iov_base.cast::<u8>(), part.iov_len)
    };
    let bytes = parts.iter().map(part).collect::<Vec<_>>().concat();
    moved(number(descriptor).ok_or(EBADF).and_then(|number| with(|m| m.send(number, &bytes))))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn eventfd(value: c_uint, flags: c_int) -> c_int {
    if !is_inside() {
        return unsafe { real!("eventfd": fn(c_uint, c_int) -> c_int)(value, flags) };
    }
    add(Kind::Event(value.into()))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_create1(flags: c_int) -> c_int {
    if !is_inside() {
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
    if !is_ours(poll) {
        let real = real!("epoll_ctl": fn(c_int, c_int, c_int, *mut epoll_event) -> c_int);
        return unsafe { real(poll, operation, descriptor, event) };
    }
    let (Some(poll), Some(thing)) = (number(poll), number(descriptor)) else { return fail(EBADF) };
    let wanted = match operation {
        libc::EPOLL_CTL_DEL => None,
        // SAFETY: the caller says what is wanted.
        _ => Some(unsafe { ((*event).events, (*event).u64) }),
    };
    with(|machine| machine.watch(poll, thing, wanted));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    poll: c_int,
    events: *mut epoll_event,
    most: c_int,
    patience: c_int,
) -> c_int {
    if !is_ours(poll) {
        let real = real!("epoll_wait": fn(c_int, *mut epoll_event, c_int, c_int) -> c_int);
        return unsafe { real(poll, events, most, patience) };
    }
    let Some(number) = number(poll) else { return fail(EBADF) };
    let look = |machine: &mut Machine| {
        machine.ring();
        machine.happened(number, most as usize)
    };
    let until = (patience >= 0).then(|| with(|machine| machine.now + patience as u64 * 1_000_000));
    if patience == 0 {
        // Whoever only looks has something else to do, and may be waiting for somebody all the same.
        threads::give_way();
    }
    let mut happened = with(look);
    while happened.is_empty() && patience != 0 {
        let woken = threads::wait(Reason::Poll(number), until);
        happened = with(look);
        if !woken {
            break;
        }
    }
    for (at, (found, data)) in happened.iter().enumerate() {
        // SAFETY: the caller has room for so many.
        unsafe { *events.add(at) = epoll_event { events: *found, u64: *data } };
    }
    happened.len() as c_int
}
