//! `distkv_node`: exports to start, decommission and stop an in-process node.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::{CString, c_char};
use std::ptr;

use kvcore::api::{Error, Kind, Node, Op, Result};

use crate::bytes::distkv_bytes;
use crate::client::{close_or_warn, distkv_client};
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::{Out, Slot};
use crate::options::distkv_options;
use crate::{bytes, guard, handles, version};

/// A node: one member of a cluster, running in this process. May be used from any number of threads
/// at once.
pub struct distkv_node {
    node: Slot<Node>,
    id: CString,
    cluster: CString,
    address: CString,
    http_address: Option<CString>,
}

impl distkv_node {
    fn new(node: Node) -> Result<distkv_node> {
        Ok(distkv_node {
            id: bytes::to_c_string(node.id().to_string()),
            cluster: bytes::to_c_string(node.cluster().to_string()),
            address: bytes::to_c_string(node.address()),
            http_address: node.http_address().map(bytes::to_c_string),
            node: Slot::new("node", node)?,
        })
    }

    fn get(node: *const distkv_node) -> Result<Node> {
        handles::with_ref(node, "node", |node| node.node.get())
    }
}

/// Starts a node and blocks until it is a member of a cluster and can serve. Call it as
/// distkv_node_open(options, &node), which passes the version.
///
/// @param api_version DISTKV_API_VERSION at compile time.
/// @param options     The node's settings; NULL for the defaults: a node in memory, on a free port of the
///                    loopback interface, that bootstraps a cluster. Read during the call only.
/// @param node        Receives the node, NULL on failure. Stop it with distkv_node_close, free it with
///                    distkv_node_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (a setting out of range, an address or directory in use, settings
/// that differ from the cluster's), DISTKV_WRONG_CLUSTER, DISTKV_UNAVAILABLE (no member to join responded in
/// time), DISTKV_CORRUPTION, DISTKV_STORAGE_FULL, DISTKV_UNSUPPORTED (the library is older than the header),
/// DISTKV_INTERNAL. A failure leaves nothing running. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_open_v(
    api_version: u32,
    options: *const distkv_options,
    node: *mut *mut distkv_node,
) -> *mut distkv_error {
    guard::output(node, "node", &|| distkv_node::new(guard::wait(|| open(api_version, options))?))
}

/// Asynchronous form of distkv_node_open. Call it as distkv_node_open_async(options), which passes the version.
/// The arguments are the same.
///
/// @return A future, never NULL; distkv_future_get_node returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_open_async_v(
    api_version: u32,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| open(api_version, options), distkv_node::new)
}

fn open(api_version: u32, options: *const distkv_options) -> Result<Op<Node>> {
    version::check(api_version)?;
    Ok(Node::start(distkv_options::for_node(options)?))
}

/// Takes the result of distkv_node_open_async. Blocks until the future is complete. A node that is never taken
/// is closed when the future is freed.
///
/// @param node Receives the node, NULL on failure. Stop it with distkv_node_close, free it with
///             distkv_node_free.
/// @return As distkv_node_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_node(
    future: *const distkv_future,
    node: *mut *mut distkv_node,
) -> *mut distkv_error {
    guard::output(node, "node", &|| distkv_future::take(future))
}

/// The node's id: 16 hexadecimal digits, NUL-terminated.
///
/// @param id Receives the text. It belongs to the node and is valid until distkv_node_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_id(
    node: *const distkv_node,
    id: *mut *const c_char,
) -> *mut distkv_error {
    output_string(node, id, "id", |node| Some(&node.id))
}

/// The id of the cluster the node belongs to: 32 hexadecimal digits, NUL-terminated.
///
/// @param cluster Receives the text. It belongs to the node and is valid until distkv_node_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_cluster(
    node: *const distkv_node,
    cluster: *mut *const c_char,
) -> *mut distkv_error {
    output_string(node, cluster, "cluster", |node| Some(&node.cluster))
}

/// The address advertised to other nodes and clients: "HOST:PORT", NUL-terminated.
///
/// @param address Receives the text. It belongs to the node and is valid until distkv_node_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_address(
    node: *const distkv_node,
    address: *mut *const c_char,
) -> *mut distkv_error {
    output_string(node, address, "address", |node| Some(&node.address))
}

/// The address of /metrics, /livez and /readyz: "IP:PORT", NUL-terminated.
///
/// @param address Receives the text, or NULL without the option "http_listen". It belongs to the node and is
///                valid until distkv_node_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_http_address(
    node: *const distkv_node,
    address: *mut *const c_char,
) -> *mut distkv_error {
    output_string(node, address, "address", |node| node.http_address.as_ref())
}

/// Returns the node's metrics in the Prometheus text format, with or without "http_listen".
///
/// @param text Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
/// DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_metrics(
    node: *const distkv_node,
    text: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    guard::bytes_output(text, "text", || guard::wait(|| Ok(distkv_node::get(node)?.metrics())))
}

/// Asynchronous form of distkv_node_metrics.
///
/// @return A future, never NULL; distkv_future_get_text returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_metrics_async(node: *const distkv_node) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_node::get(node)?.metrics()), Ok)
}

/// Creates an in-process client of this node.
///
/// @param client Receives the client, NULL on failure. Each call makes one more handle, to be freed with
///               distkv_client_free, before or after the node; once the node is closed, calls on it return
///               DISTKV_CLOSED.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_client(
    node: *const distkv_node,
    client: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::output(client, "client", &|| distkv_client::new(distkv_node::get(node)?.client()?))
}

/// Moves the replicas and the vote of an ephemeral node to other members, and blocks for up to "drain_timeout". Call
/// it when the program is told to stop, but not in a signal handler. The node's clients keep working, and it gets no
/// data until it is closed. Idempotent.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT (it is not ephemeral), DISTKV_TIMEOUT (with the reason; the drain
/// continues), DISTKV_UNAVAILABLE (it is the last member), DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
/// DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_drain(node: *const distkv_node) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_node::get(node)?.drain())))
}

/// Asynchronous form of distkv_node_drain. Cancelling the future stops only the wait.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_drain_async(node: *const distkv_node) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_node::get(node)?.drain()), Ok)
}

/// Decommissions the node, and blocks until its replicas have moved and it is no longer a member. Close and free
/// it afterwards. Its id can never rejoin; with an empty directory it starts as a new node.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit. After DISTKV_TIMEOUT the node continues to
///                   leave; call again to keep waiting.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as when no node would remain to hold its replicas),
/// DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED,
/// DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_leave(
    node: *const distkv_node,
    timeout_ms: u32,
) -> *mut distkv_error {
    guard::call(|| {
        if guard::wait_for(|| Ok(distkv_node::get(node)?.leave()), timeout_ms)? {
            return Ok(());
        }
        Err(Error::new(Kind::Timeout, "timed out waiting; the node is still leaving")
            .with("timeout_ms", timeout_ms))
    })
}

/// Asynchronous form of distkv_node_leave. The future is complete once the node is no longer a member, however
/// long that takes; cancelling it stops only the wait.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_leave_async(node: *const distkv_node) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_node::get(node)?.leave()), Ok)
}

/// Blocks until the node is no longer a member of its cluster, because it has left or was removed. Close and
/// free it afterwards.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
/// @param departed   Receives whether it is no longer a member, false on timeout and on failure.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
/// DISTKV_CANCELLED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_wait_departed(
    node: *const distkv_node,
    timeout_ms: u32,
    departed: *mut bool,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(departed, "departed", false)?;
        out.set(guard::wait_for(|| Ok(distkv_node::get(node)?.departed()), timeout_ms)?);
        Ok(())
    })
}

/// Asynchronous form of distkv_node_wait_departed. The future is complete, without an error, once the node is no
/// longer a member.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_wait_departed_async(node: *const distkv_node) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_node::get(node)?.departed()), Ok)
}

/// Stops the node and blocks until all acknowledged writes are on disk and its threads have exited. Calls in
/// flight end; later ones on this handle return DISTKV_CLOSED. The handle must still be freed. Closing twice is
/// not an error; a second close waits for the first.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK (inside a callback: nothing is
/// closed), or a shutdown error (the node is closed regardless). Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_close(node: *const distkv_node) -> *mut distkv_error {
    guard::call(|| handles::with_ref(node, "node", |node| node.node.close(close)))
}

/// Frees a node, and closes it first if it is still open, as distkv_node_close would; shutdown errors are
/// printed. NULL does nothing; neither does a node created before a fork, in the child. No other thread may be
/// using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_node_free(node: *mut distkv_node) {
    handles::free(node, |node| node.node.destroy(close_or_warn));
}

fn close(node: Node) -> Result<()> {
    node.close()
}

fn output_string(
    node: *const distkv_node,
    pointer: *mut *const c_char,
    name: &'static str,
    field: impl FnOnce(&distkv_node) -> Option<&CString>,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(pointer, name, ptr::null())?;
        out.set(handles::with_ref(node, "node", |node| {
            node.node.get()?;
            Ok(field(node).map_or(ptr::null(), |text| text.as_ptr()))
        })?);
        Ok(())
    })
}
