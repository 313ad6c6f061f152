//! Tests of future states that a C program cannot trigger. The others are in `tests/futures.c`.

use std::sync::mpsc::{self, Sender};

use kvcore::api::{CallOptions, Client, Node, NodeConfig};

use super::*;
use crate::error::{DISTKV_CANCELLED, DISTKV_CLOSED, DISTKV_INTERNAL, DISTKV_INVALID_ARGUMENT};
use crate::outcome::{code, ok, outcome};

const TIMEOUT: Duration = Duration::from_secs(30);

fn node_and_client() -> (Node, Client) {
    let node = Node::start(NodeConfig::default()).wait().unwrap();
    let client = node.client().unwrap();
    (node, client)
}

#[test]
fn panic_in_the_core_becomes_an_error() {
    let (_node, client) = node_and_client();
    let panicking_update = |client: &Client| {
        let key = Bytes::from_static(b"key");
        client.update(key, |_| panic!("on purpose"), CallOptions::default())
    };
    // Panics on a library thread, then on the calling thread.
    let future = distkv_future::begin(|| Ok(panicking_update(&client)), Ok);
    for _ in 0..2 {
        assert_eq!(code(distkv_future_error(future)), DISTKV_INTERNAL);
    }
    distkv_future_free(future);
    let future = distkv_future::begin(|| -> Result<Op<()>> { panic!("on purpose") }, Ok);
    let (code, message) = outcome(distkv_future_error(future));
    assert_eq!((code, message.as_str()), (DISTKV_INTERNAL, "a call panicked panic=`on purpose`"));
    distkv_future_free(future);

    let key = Bytes::from_static(b"key");
    let future = distkv_future::begin(
        || Ok(client.put(key.clone(), key.clone(), CallOptions::default())),
        Ok,
    );
    let mut revision = 0;
    ok(distkv_future_get_revision(future, &raw mut revision));
    assert_ne!(revision, 0);
    distkv_future_free(future);
}

extern "C" fn notify(user_data: *mut c_void) {
    // SAFETY: points to a sender that the test keeps alive until it has received the message.
    let sender = unsafe { &*user_data.cast::<Sender<()>>() };
    sender.send(()).unwrap();
}

#[test]
fn callback_runs_once_however_the_call_ends() {
    let (node, _client) = node_and_client();
    let (sender, receiver) = mpsc::channel::<()>();
    let user_data = (&raw const sender).cast_mut().cast();
    // Calls that do not end by themselves.
    let [cancelled, freed, closed] =
        std::array::from_fn(|_| distkv_future::begin(|| Ok(node.departed()), Ok));
    for future in [cancelled, freed, closed] {
        ok(distkv_future_on_ready(future, Some(notify), user_data));
        let second = distkv_future_on_ready(future, Some(notify), user_data);
        assert_eq!(code(second), DISTKV_INVALID_ARGUMENT);
        let mut ready = true;
        ok(distkv_future_wait(future, 1, &raw mut ready));
        assert!(!ready && !distkv_future_is_ready(future));
    }
    distkv_future_cancel(cancelled);
    receiver.recv_timeout(TIMEOUT).unwrap();
    assert_eq!(code(distkv_future_error(cancelled)), DISTKV_CANCELLED);
    distkv_future_free(cancelled);
    distkv_future_free(freed);
    assert!(receiver.try_recv().is_err(), "freeing a future must not cancel its call");
    node.close().unwrap();
    for _ in [freed, closed] {
        receiver.recv_timeout(TIMEOUT).unwrap();
    }
    assert_eq!(code(distkv_future_error(closed)), DISTKV_CLOSED);
    distkv_future_free(closed);
    assert!(receiver.try_recv().is_err());
}
