use std::ptr;
use std::sync::Arc;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kvcore::api::Op;

use super::*;

#[test]
fn handle_round_trips_and_null_is_none() {
    let handle = into_raw(7_u32);
    assert_eq!(with_ref(handle, "seven", |seven| Ok(*seven)).unwrap(), 7);
    with_mut(handle, "seven", |seven| {
        *seven = 8;
        Ok(())
    })
    .unwrap();
    assert_eq!(from_raw(handle).as_deref(), Some(&8));
    assert!(from_raw(ptr::null_mut::<u32>()).is_none());
}

#[test]
fn errors_name_the_null_argument() {
    let error = with_ref(ptr::null::<u32>(), "client", |_| Ok(())).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert_eq!(error.message(), "argument is null argument=`client`");
    let error = with_mut(ptr::null_mut::<u32>(), "options", |_| Ok(())).unwrap_err();
    assert!(error.message().contains("`options`"));
    assert!(Out::required(ptr::null_mut::<u32>(), "value", 0).is_err());
}

#[test]
fn output_is_cleared_before_it_is_set() {
    let mut value = 5;
    let out = Out::required(&raw mut value, "place", 0).unwrap();
    assert_eq!(value, 0);
    out.set(9);
    assert_eq!(value, 9);
    Out::optional(ptr::null_mut(), 0).set(1);
}

#[test]
fn slot_closes_once_and_then_returns_closed() {
    let slot = Slot::new("client", 1).unwrap();
    assert_eq!(slot.get().unwrap(), 1);
    slot.close(|_| Err(Error::internal("on purpose"))).unwrap_err();
    let error = slot.get().unwrap_err();
    assert_eq!(error.kind(), Kind::Closed);
    assert_eq!(error.message(), "the handle was closed handle=`client`");
    slot.close(|_| Err(Error::internal("closed twice"))).unwrap();
    slot.destroy(|_| panic!("closed twice"));
}

#[test]
fn would_deadlock_leaves_the_slot_open() {
    let slot = Slot::new("node", 1).unwrap();
    let refuse = |_| Err(Error::new(Kind::WouldDeadlock, "on purpose"));
    assert_eq!(slot.close(refuse).unwrap_err().kind(), Kind::WouldDeadlock);
    assert_eq!(slot.get().unwrap(), 1);
}

#[test]
fn callback_does_not_wait_for_a_concurrent_close() {
    let slot = Arc::new(Slot::new("node", 1).unwrap());
    let closing = slot.closing.lock();
    let (sender, receiver) = mpsc::channel();
    let shared = slot.clone();
    Op::ready(Ok(())).on_ready(move || {
        sender.send((shared.close(|_| Ok(())), shared.close_callback_safe(|_| Ok(())))).unwrap();
    });
    let (closed, skipped) = receiver.recv_timeout(Duration::from_secs(30)).unwrap();
    assert_eq!(closed.unwrap_err().kind(), Kind::WouldDeadlock);
    skipped.unwrap();
    drop(closing);
    assert_eq!(slot.get().unwrap(), 1);
}

#[test]
fn destroy_closes_an_open_slot() {
    let (sender, receiver) = mpsc::channel();
    let slot = Slot::new("node", sender).unwrap();
    slot.destroy(|sender| sender.send(()).map_err(|_| Error::internal("receiver dropped")));
    receiver.try_recv().unwrap();
}

#[test]
fn slot_in_a_forked_child_returns_forked_and_leaks() {
    let resource = Arc::new(());
    let mut slot = Slot::new("node", resource.clone()).unwrap();
    slot.process = Process::other();
    // Simulates a lock held by a thread of the parent.
    std::mem::forget(slot.resource.write());
    assert_eq!(slot.get().unwrap_err().kind(), Kind::Forked);
    assert_eq!(slot.close(|_| Ok(())).unwrap_err().kind(), Kind::Forked);
    slot.destroy(|_| panic!("a child must not close"));
    assert_eq!(Arc::strong_count(&resource), 2);
}

#[test]
fn close_blocks_a_second_close_but_not_get() {
    let slot = Arc::new(Slot::new("node", ()).unwrap());
    let (started, has_started) = mpsc::channel();
    let (resume, resumed) = mpsc::channel::<()>();
    let closer = slot.clone();
    let first = thread::spawn(move || {
        closer.close(|()| {
            started.send(()).unwrap();
            resumed.recv().map_err(|_| Error::internal("sender dropped"))
        })
    });
    has_started.recv_timeout(Duration::from_secs(30)).unwrap();
    assert_eq!(slot.get().unwrap_err().kind(), Kind::Closed);

    let closer = slot.clone();
    let (done, is_done) = mpsc::channel();
    let second = thread::spawn(move || {
        closer.close(|()| Ok(())).unwrap();
        done.send(()).unwrap();
    });
    assert!(is_done.recv_timeout(Duration::from_millis(50)).is_err());
    resume.send(()).unwrap();
    first.join().unwrap().unwrap();
    is_done.recv_timeout(Duration::from_secs(30)).unwrap();
    second.join().unwrap();
}
