//! Fuzzes the C ABI within its documented contract.
//!
//! Calls come in any order, with null, closed or mismatched handles, extreme lengths and unknown constants.
//! Undetectable misuse that the header forbids is excluded: freed handles and invalid memory.

use std::ffi::c_int;
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use distkv_abi::answers::*;
use distkv_abi::bootstrap_options::*;
use distkv_abi::bytes::*;
use distkv_abi::calls::*;
use distkv_abi::client::*;
use distkv_abi::error::*;
use distkv_abi::future::*;
use distkv_abi::many::*;
use distkv_abi::node::*;
use distkv_abi::options::*;
use distkv_abi::scan::*;
use distkv_abi::update::*;
use distkv_abi::version::DISTKV_API_VERSION;

use crate::Input;
use crate::arguments::{Keys, address, change, noop_callback, slice, text};
use crate::settings::set;

#[path = "abi_coordination.rs"]
mod coordination;
#[path = "abi_transactions.rs"]
mod transactions;

/// The handles created by one input.
#[derive(Default)]
struct Handles {
    options: Vec<*mut distkv_options>,
    clients: Vec<*mut distkv_client>,
    batches: Vec<*mut distkv_batch>,
    scans: Vec<*mut distkv_scan>,
    answers: Vec<*mut distkv_answers>,
    values: Vec<*mut distkv_bytes>,
    futures: Vec<*mut distkv_future>,
    nodes: Vec<*mut distkv_node>,
}

/// Checks that every call returns, none fails with `DISTKV_INTERNAL`, and the node still serves afterwards.
pub fn abi(input: &[u8]) {
    let mut input = Input::new(input);
    let mut handles = Handles::default();
    handles.clients.push(client());
    while !input.is_empty() {
        handles.step(&mut input);
    }
    handles.free_all();
    let client = client();
    let key = distkv_slice { data: b"alive".as_ptr(), len: 5 };
    let mut value = ptr::null_mut();
    let mut found = false;
    assert_eq!(code(distkv_client_put(client, key, key, ptr::null(), ptr::null_mut())), DISTKV_OK);
    let got = distkv_client_get(
        client,
        key,
        ptr::null(),
        &raw mut found,
        &raw mut value,
        ptr::null_mut(),
    );
    assert_eq!((code(got), found, distkv_bytes_len(value)), (DISTKV_OK, true, 5));
    distkv_bytes_free(value);
    distkv_client_free(client);
    if INPUTS.fetch_add(1, Ordering::Relaxed) % INPUTS_PER_NODE == INPUTS_PER_NODE - 1 {
        distkv_node_free(NODE.swap(ptr::null_mut(), Ordering::Relaxed));
    }
}

/// The node under test, shared between inputs.
static NODE: AtomicPtr<distkv_node> = AtomicPtr::new(ptr::null_mut());
static INPUTS: AtomicUsize = AtomicUsize::new(0);
/// The node is replaced periodically: each input opens new clients, whose responses it caches for minutes.
const INPUTS_PER_NODE: usize = 500;

/// Returns the shared in-memory node, starting it if necessary.
fn node() -> *mut distkv_node {
    let running = NODE.load(Ordering::Relaxed);
    if !running.is_null() {
        return running;
    }
    let options = distkv_options_new();
    let mut node = ptr::null_mut();
    assert_eq!(code(distkv_options_set_partitions(options, 2)), DISTKV_OK);
    assert_eq!(code(distkv_node_open_v(DISTKV_API_VERSION, options, &raw mut node)), DISTKV_OK);
    distkv_options_free(options);
    NODE.store(node, Ordering::Relaxed);
    node
}

fn client() -> *mut distkv_client {
    let mut client = ptr::null_mut();
    assert_eq!(code(distkv_node_client(node(), &raw mut client)), DISTKV_OK);
    client
}

/// Frees an error and returns its code, which must not be `DISTKV_INTERNAL`.
pub fn code(error: *mut distkv_error) -> c_int {
    let code = distkv_error_code(error);
    assert!((DISTKV_OK..=DISTKV_SESSION_EXPIRED).contains(&code), "no such code: {code}");
    assert_ne!(code, DISTKV_INTERNAL, "internal error");
    assert_eq!(code == DISTKV_OK, error.is_null());
    assert!(!distkv_error_message(error).is_null());
    distkv_error_retryable(error);
    distkv_error_maybe_applied(error);
    distkv_error_revision(error);
    distkv_error_free(error);
    code
}

/// Picks a handle, or null.
fn pick<T>(handles: &[*mut T], input: &mut Input<'_>) -> *mut T {
    let at = usize::from(input.byte()).checked_sub(1);
    let at = at.and_then(|at| at.checked_rem(handles.len()));
    at.and_then(|at| handles.get(at)).copied().unwrap_or(ptr::null_mut())
}

/// Picks a handle and removes it from the list, for the caller to free.
fn take<T>(handles: &mut Vec<*mut T>, input: &mut Input<'_>) -> *mut T {
    let taken = pick(handles, input);
    handles.retain(|handle| *handle != taken);
    taken
}

/// Stores a call's output handle, which must be null after an error.
fn keep<T>(handles: &mut Vec<*mut T>, created: *mut T, error: *mut distkv_error) {
    assert!(code(error) == DISTKV_OK || created.is_null(), "a failed call returned a handle");
    if !created.is_null() {
        handles.push(created);
    }
}

/// Makes a call that outputs a handle, and stores that as [`keep`] does.
fn create<T>(handles: &mut Vec<*mut T>, call: impl FnOnce(*mut *mut T) -> *mut distkv_error) {
    let mut created = ptr::null_mut();
    let error = call(&raw mut created);
    keep(handles, created, error);
}

impl Handles {
    fn step(&mut self, input: &mut Input<'_>) {
        let step = input.byte();
        if step >= 224 {
            return self.transact(input);
        }
        if step >= 192 {
            return self.coordinate(input);
        }
        match step % 16 {
            0 => self.options.push(distkv_options_new()),
            1 => drop(code(set(pick(&self.options, input), input))),
            2 | 3 => self.change(input),
            4 => self.read(input),
            5 => self.read_many(input),
            6 => self.change_many(input),
            7 => self.scan(input),
            8 => self.inspect_results(input),
            9 | 10 => self.wait(input),
            11 => self.take_result(input),
            12 => self.query_cluster(input),
            13 => self.administer(input),
            14 => self.open(input),
            _ => self.close(input),
        }
    }

    fn change(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let key = slice(input);
        let value = slice(input);
        let mut revision = 7;
        let mut existed = true;
        let error = match input.byte() % 6 {
            0 => distkv_client_put(client, key, value, options, &raw mut revision),
            1 => {
                let error = distkv_client_delete(client, key, options, &raw mut existed);
                assert!(error.is_null() || !existed);
                revision = 0;
                error
            }
            2 => distkv_client_update(
                client,
                key,
                change(input),
                ptr::null_mut(),
                options,
                &raw mut revision,
            ),
            3 => return self.futures.push(distkv_client_put_async(client, key, value, options)),
            4 => return self.futures.push(distkv_client_delete_async(client, key, options)),
            _ => {
                let change = change(input);
                let release = Some(noop_callback as extern "C" fn(_));
                let none = ptr::null_mut();
                let future =
                    distkv_client_update_async(client, key, change, release, none, options);
                return self.futures.push(future);
            }
        };
        assert!(error.is_null() || revision == 0);
        code(error);
    }

    fn read(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let key = slice(input);
        if input.flag() {
            return self.futures.push(distkv_client_get_async(client, key, options));
        }
        let mut found = true;
        let mut value = ptr::null_mut();
        let mut revision = 7;
        let found_ptr = &raw mut found;
        let value_ptr = &raw mut value;
        let revision_ptr = &raw mut revision;
        let error = distkv_client_get(client, key, options, found_ptr, value_ptr, revision_ptr);
        assert!(error.is_null() || (!found && revision == 0));
        keep(&mut self.values, value, error);
    }

    fn read_many(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let keys = Keys::new(input);
        if input.flag() {
            let future = distkv_client_get_many_async(client, keys.first(), keys.count, options);
            return self.futures.push(future);
        }
        create(&mut self.answers, |out| {
            distkv_client_get_many(client, keys.first(), keys.count, options, out)
        });
    }

    fn change_many(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let batch = pick(&self.batches, input);
        let mut answers = ptr::null_mut();
        let error = match input.byte() % 7 {
            0 => return self.batches.push(distkv_batch_new()),
            1 => distkv_batch_put(batch, slice(input), slice(input)),
            2 => distkv_batch_delete(batch, slice(input)),
            3 => distkv_client_batch(client, batch, options, &raw mut answers),
            4 => return self.futures.push(distkv_client_batch_async(client, batch, options)),
            variant => {
                let keys = Keys::new(input);
                let first = keys.first();
                let count = keys.count;
                let values = if input.flag() { ptr::null() } else { first };
                if variant == 5 {
                    let future =
                        distkv_client_put_many_async(client, first, values, count, options);
                    return self.futures.push(future);
                }
                distkv_client_put_many(client, first, values, count, options, &raw mut answers)
            }
        };
        keep(&mut self.answers, answers, error);
    }

    fn scan(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let scan = pick(&self.scans, input);
        match input.byte() % 5 {
            0 => create(&mut self.scans, |out| distkv_client_scan(client, options, out)),
            1 => {
                let mut found = true;
                let mut revision = 7;
                let empty = distkv_slice { data: ptr::null(), len: 0 };
                let mut key = empty;
                let mut value = empty;
                let key_ptr = &raw mut key;
                let value_ptr = &raw mut value;
                let error =
                    distkv_scan_next(scan, &raw mut found, key_ptr, value_ptr, &raw mut revision);
                assert!(error.is_null() || (!found && key.len == 0 && value.len == 0));
                code(error);
            }
            2 => create(&mut self.answers, |out| distkv_scan_next_many(scan, out)),
            3 => self.futures.push(distkv_scan_next_many_async(scan)),
            _ => drop(code(distkv_scan_close(scan))),
        }
    }

    /// Calls the result accessors, also with out-of-range indexes.
    fn inspect_results(&self, input: &mut Input<'_>) {
        let answers = pick(&self.answers, input);
        let at = input.number() as usize;
        let in_range = at < distkv_answers_len(answers);
        code(distkv_answers_error(answers, at));
        assert!(in_range || distkv_answers_key(answers, at).len == 0);
        assert!(in_range || distkv_answers_value(answers, at).len == 0);
        assert!(in_range || !distkv_answers_found(answers, at));
        assert!(in_range || distkv_answers_revision(answers, at) == 0);
        assert!(in_range || !distkv_answers_existed(answers, at));
        assert!(in_range || distkv_answers_consistency(answers, at) == -1);
        let value = pick(&self.values, input);
        assert!(distkv_bytes_len(value) == 0 || !distkv_bytes_data(value).is_null());
        distkv_bytes_consistency(value);
    }

    fn wait(&mut self, input: &mut Input<'_>) {
        let future = pick(&self.futures, input);
        let mut ready = true;
        match input.byte() % 5 {
            0 => distkv_future_cancel(future),
            1 => drop(distkv_future_is_ready(future)),
            2 => drop(code(distkv_future_on_ready(future, Some(noop_callback), ptr::null_mut()))),
            3 => drop(code(distkv_future_on_ready(future, None, ptr::null_mut()))),
            _ => drop(code(distkv_future_wait(future, input.byte().max(1).into(), &raw mut ready))),
        }
    }

    /// Takes a future's result, which may be of another type, pending or already taken.
    fn take_result(&mut self, input: &mut Input<'_>) {
        let future = pick(&self.futures, input);
        let mut found = true;
        let mut value = ptr::null_mut();
        let mut revision = 7;
        match input.byte() % 8 {
            0 => drop(code(distkv_future_error(future))),
            1 => drop(code(distkv_future_get_revision(future, &raw mut revision))),
            2 => drop(code(distkv_future_get_existed(future, &raw mut found))),
            3 => {
                let found = &raw mut found;
                let revision = &raw mut revision;
                let error = distkv_future_get_value(future, found, &raw mut value, revision);
                keep(&mut self.values, value, error);
            }
            4 => create(&mut self.answers, |out| distkv_future_get_answers(future, out)),
            5 => create(&mut self.values, |out| distkv_future_get_json(future, out)),
            6 => create(&mut self.nodes, |out| distkv_future_get_node(future, out)),
            _ => create(&mut self.clients, |out| distkv_future_get_client(future, out)),
        }
    }

    fn query_cluster(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let with = text(input);
        let without = text(input);
        let [with, without] =
            [&with, &without].map(|text| text.as_ref().map_or(ptr::null(), |text| text.as_ptr()));
        let mut json = ptr::null_mut();
        let error = match input.byte() % 8 {
            0 => distkv_client_status_json(client, &raw mut json),
            1 => distkv_client_members_json(client, &raw mut json),
            2 => distkv_client_ring_json(client, &raw mut json),
            3 => distkv_client_plan_json(client, with, without, options, &raw mut json),
            4 => return self.futures.push(distkv_client_status_json_async(client)),
            5 => return self.futures.push(distkv_client_members_json_async(client)),
            6 => return self.futures.push(distkv_client_ring_json_async(client)),
            _ => {
                let future = distkv_client_plan_json_async(client, with, without, options);
                return self.futures.push(future);
            }
        };
        keep(&mut self.values, json, error);
    }

    fn administer(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let name = text(input);
        let mut id = name.as_ref().map_or(ptr::null(), |text| text.as_ptr());
        if input.flag() {
            assert_eq!(code(distkv_node_id(node(), &raw mut id)), DISTKV_OK);
        }
        let number = input.number() as u32;
        let mut json = ptr::null_mut();
        let error = match input.byte() % 8 {
            0 => distkv_client_leave(client, id, options),
            1 => distkv_client_remove(client, id, input.flag(), options),
            2 => distkv_client_transfer(client, number, id, options),
            3 => distkv_client_tune(client, options, &raw mut json),
            4 => return self.futures.push(distkv_client_leave_async(client, id, options)),
            5 => {
                let future = distkv_client_remove_async(client, id, input.flag(), options);
                return self.futures.push(future);
            }
            6 => {
                let future = distkv_client_transfer_async(client, number, id, options);
                return self.futures.push(future);
            }
            _ => return self.futures.push(distkv_client_tune_async(client, options)),
        };
        keep(&mut self.values, json, error);
    }

    /// Opens another node or client, with a short timeout.
    fn open(&mut self, input: &mut Input<'_>) {
        let picked = pick(&self.options, input);
        let own = if picked.is_null() { distkv_options_new() } else { ptr::null_mut() };
        let options = if picked.is_null() { own } else { picked };
        code(distkv_options_set_timeout_ms(options, u32::from(input.byte() % 32) + 1));
        let version = if input.flag() { DISTKV_API_VERSION } else { input.number() as u32 };
        let endpoints = address(input);
        match input.byte() % 5 {
            0 => create(&mut self.nodes, |out| distkv_node_open_v(version, options, out)),
            1 => self.futures.push(distkv_node_open_async_v(version, options)),
            2 => create(&mut self.clients, |out| {
                distkv_client_open_v(version, endpoints.as_ptr(), options, out)
            }),
            3 => {
                self.futures.push(distkv_client_open_async_v(version, endpoints.as_ptr(), options))
            }
            _ => create(&mut self.clients, |out| distkv_node_client(pick(&self.nodes, input), out)),
        }
        distkv_options_free(own);
    }

    /// Closes or frees a handle.
    fn close(&mut self, input: &mut Input<'_>) {
        let mut departed = true;
        match input.byte() % 12 {
            0 => distkv_options_free(take(&mut self.options, input)),
            1 => distkv_client_free(take(&mut self.clients, input)),
            2 => distkv_batch_free(take(&mut self.batches, input)),
            3 => distkv_scan_free(take(&mut self.scans, input)),
            4 => distkv_answers_free(take(&mut self.answers, input)),
            5 => distkv_bytes_free(take(&mut self.values, input)),
            6 => distkv_future_free(take(&mut self.futures, input)),
            7 => distkv_node_free(take(&mut self.nodes, input)),
            8 => drop(code(distkv_node_close(pick(&self.nodes, input)))),
            9 => drop(code(distkv_node_leave(pick(&self.nodes, input), 1))),
            10 => {
                let node = pick(&self.nodes, input);
                code(distkv_node_wait_departed(node, 1, &raw mut departed));
            }
            _ => drop(code(distkv_client_close(pick(&self.clients, input)))),
        }
    }

    fn free_all(self) {
        self.futures.into_iter().for_each(|handle| distkv_future_free(handle));
        self.options.into_iter().for_each(|handle| distkv_options_free(handle));
        self.batches.into_iter().for_each(|handle| distkv_batch_free(handle));
        self.scans.into_iter().for_each(|handle| distkv_scan_free(handle));
        self.answers.into_iter().for_each(|handle| distkv_answers_free(handle));
        self.values.into_iter().for_each(|handle| distkv_bytes_free(handle));
        self.clients.into_iter().for_each(|handle| distkv_client_free(handle));
        self.nodes.into_iter().for_each(|handle| distkv_node_free(handle));
    }
}
