use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kvcore_types::{Error, Kind, Result};
use tokio::sync::oneshot;

use crate::api::execution::op::Op;
use crate::api::execution::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(30);

/// An operation that completes when the sender fires.
fn pending_op(runtime: &Runtime) -> (Op<()>, oneshot::Sender<()>) {
    let (complete, signal) = oneshot::channel();
    let work = async move { signal.await.map_err(|_| Error::internal("the sender was dropped")) };
    (Op::spawn(runtime.handle(), work), complete)
}

#[test]
fn a_blocking_callback_delays_only_other_callbacks() {
    // One thread, which must stay free.
    let runtime = Runtime::start("distkv-test", 1).unwrap();
    let (sender, receiver) = mpsc::channel();
    let (unblock, signal) = mpsc::channel::<()>();
    let (first, complete_first) = pending_op(&runtime);
    let (second, complete_second) = pending_op(&runtime);
    let second_sender = sender.clone();
    first.on_ready_apart(move || {
        let wait_result = Op::ready(Ok(())).wait().map_err(|error| error.kind());
        signal.recv_timeout(TIMEOUT).unwrap();
        sender.send((1, wait_result)).unwrap();
    });
    second.on_ready_apart(move || second_sender.send((2, Ok(()))).unwrap());
    complete_first.send(()).unwrap();
    first.wait().unwrap();
    complete_second.send(()).unwrap();
    // The second operation ends while the callback of the first one is stuck.
    second.wait().unwrap();
    assert!(receiver.try_recv().is_err(), "callbacks must run in order");
    unblock.send(()).unwrap();
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok((1, Err(Kind::WouldDeadlock))));
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok((2, Ok(()))));
}

#[test]
fn a_completed_op_runs_its_callback_inline_inside_another_callback() {
    let runtime = Runtime::start("distkv-test", 1).unwrap();
    let (sender, receiver) = mpsc::channel();
    let (first, complete) = pending_op(&runtime);
    first.on_ready_apart(move || {
        let inner = sender.clone();
        Op::ready(Ok(())).on_ready_apart(move || inner.send("inner").unwrap());
        sender.send("outer").unwrap();
    });
    complete.send(()).unwrap();
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("inner"));
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("outer"));
}

#[test]
fn each_callback_runs_once_on_runtime_shutdown() {
    let runtime = Runtime::start("distkv-test", 2).unwrap();
    let (sender, receiver) = mpsc::channel();
    let ops: Vec<_> = (0..100).map(|_| pending_op(&runtime)).collect();
    for (number, (op, _)) in ops.iter().enumerate() {
        let sender = sender.clone();
        op.on_ready_apart(move || sender.send(number).unwrap());
    }
    drop(sender);
    drop(runtime);
    let mut called: Vec<usize> = receiver.iter().collect();
    called.sort_unstable();
    assert_eq!(called, Vec::from_iter(0..100));
    for (op, _) in ops {
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);
    }
}

#[test]
fn a_completed_op_runs_its_callback_on_the_calling_thread() {
    let (sender, receiver) = mpsc::channel();
    let result: Result<()> = Ok(());
    Op::ready(result).on_ready_apart(move || sender.send(thread::current().id()).unwrap());
    assert_eq!(receiver.try_recv(), Ok(thread::current().id()));
}
