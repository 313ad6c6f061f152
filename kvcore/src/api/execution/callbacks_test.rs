use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::api::execution::op::Op;
use crate::api::execution::runtime::Runtime;
use crate::types::{Error, Kind, Result};

/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(30);

/// An operation that is over when it is told.
fn waiting(runtime: &Runtime) -> (Op<()>, oneshot::Sender<()>) {
    let (open, gate) = oneshot::channel();
    let work = async move { gate.await.map_err(|_| Error::internal("gate")) };
    (Op::spawn(runtime.handle(), work), open)
}

#[test]
fn a_callback_that_blocks_holds_up_nothing_but_callbacks() {
    // One thread, which must stay free.
    let runtime = Runtime::start("distkv-test", 1).unwrap();
    let (say, heard) = mpsc::channel();
    let (go, gate) = mpsc::channel::<()>();
    let (first, open_first) = waiting(&runtime);
    let (second, open_second) = waiting(&runtime);
    let third = say.clone();
    first.on_ready_apart(move || {
        let waits = Op::ready(Ok(())).wait().map_err(|error| error.kind());
        gate.recv_timeout(PATIENCE).unwrap();
        say.send((1, waits)).unwrap();
    });
    second.on_ready_apart(move || third.send((2, Ok(()))).unwrap());
    open_first.send(()).unwrap();
    first.wait().unwrap();
    open_second.send(()).unwrap();
    // The second operation ends while the callback of the first one is stuck.
    second.wait().unwrap();
    assert!(heard.try_recv().is_err(), "nobody overtakes");
    go.send(()).unwrap();
    assert_eq!(heard.recv_timeout(PATIENCE), Ok((1, Err(Kind::WouldDeadlock))));
    assert_eq!(heard.recv_timeout(PATIENCE), Ok((2, Ok(()))));
}

#[test]
fn what_is_over_calls_back_before_it_returns_in_a_callback_too() {
    let runtime = Runtime::start("distkv-test", 1).unwrap();
    let (say, heard) = mpsc::channel();
    let (first, open) = waiting(&runtime);
    first.on_ready_apart(move || {
        let inner = say.clone();
        Op::ready(Ok(())).on_ready_apart(move || inner.send("inner").unwrap());
        say.send("outer").unwrap();
    });
    open.send(()).unwrap();
    assert_eq!(heard.recv_timeout(PATIENCE), Ok("inner"));
    assert_eq!(heard.recv_timeout(PATIENCE), Ok("outer"));
}

#[test]
fn each_runs_once_also_when_the_runtime_ends() {
    let runtime = Runtime::start("distkv-test", 2).unwrap();
    let (say, heard) = mpsc::channel();
    let ops: Vec<_> = (0..100).map(|_| waiting(&runtime)).collect();
    for (number, (op, _)) in ops.iter().enumerate() {
        let say = say.clone();
        op.on_ready_apart(move || say.send(number).unwrap());
    }
    drop(say);
    drop(runtime);
    let mut called: Vec<usize> = heard.iter().collect();
    called.sort_unstable();
    assert_eq!(called, Vec::from_iter(0..100));
    for (op, _) in ops {
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);
    }
}

#[test]
fn what_is_over_already_calls_back_on_this_thread() {
    let (say, heard) = mpsc::channel();
    let over: Result<()> = Ok(());
    Op::ready(over).on_ready_apart(move || say.send(thread::current().id()).unwrap());
    assert_eq!(heard.try_recv(), Ok(thread::current().id()));
}
