//! The calls of the C ABI for TTLs, leases, locks, elections, watches and queues.
//!
//! Each handle is freed within its step and each wait has a short limit, so that no later step waits for ever.

use std::ffi::c_void;
use std::ptr;
use std::sync::atomic::AtomicPtr;
use std::time::Duration;

use distkv_abi::bytes::distkv_slice;
use distkv_abi::calls::*;
use distkv_abi::election::*;
use distkv_abi::error::{DISTKV_OK, distkv_error, distkv_error_new};
use distkv_abi::event::*;
use distkv_abi::job::*;
use distkv_abi::lease::*;
use distkv_abi::lock::*;
use distkv_abi::ttl::*;
use distkv_abi::watch::*;
use distkv_abi::worker::*;
use distkv_abi::worker_options::*;

use super::{Handles, code, create, pick};
use crate::Input;
use crate::arguments::{Keys, slice, text};

/// The length of the job's value selects the outcome.
extern "C" fn handle_job(job: *const distkv_job, _: *mut c_void) -> *mut distkv_error {
    match distkv_job_value(job).len % 4 {
        0 => ptr::null_mut(),
        1 => distkv_error_new(-1, c"failed".as_ptr()),
        2 => distkv_job_release(job),
        _ => distkv_job_ack(job),
    }
}

impl Handles {
    pub(super) fn coordinate(&mut self, input: &mut Input<'_>) {
        match input.byte() % 5 {
            0 => self.expire(input),
            1 => self.lease(input),
            2 => self.lock(input),
            3 => self.watch(input),
            _ => self.queue(input),
        }
    }

    fn expire(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let key = slice(input);
        let number = input.number();
        let error = match input.byte() % 8 {
            0 => distkv_options_set_ttl_ms(options, number),
            1 => distkv_options_set_lease(options, number),
            2 => distkv_options_set_fence(options, distkv_fence { key, token: number }),
            3 => distkv_batch_put_ttl(pick(&self.batches, input), key, slice(input), number),
            4 => distkv_client_set_ttl(client, key, number, options, ptr::null_mut()),
            5 => distkv_client_clear_ttl(client, key, options, ptr::null_mut()),
            6 => distkv_client_revoke_lease(client, number, options),
            _ => return self.futures.push(distkv_client_ttl_async(client, key, options)),
        };
        code(error);
    }

    fn lease(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let mut lease = ptr::null_mut();
        let created = code(distkv_client_lease(client, input.number(), options, &raw mut lease));
        let id = distkv_lease_id(lease);
        assert_eq!(created == DISTKV_OK, id != 0);
        for _ in 0..input.byte() % 8 {
            match input.byte() % 6 {
                0 => drop(code(distkv_options_set_lease(options, id))),
                1 => {
                    let batch = pick(&self.batches, input);
                    code(distkv_batch_put_lease(batch, slice(input), slice(input), id));
                }
                2 => drop(code(distkv_lease_wait_lost(lease, 1, ptr::null_mut()))),
                3 => self.futures.push(distkv_lease_wait_lost_async(lease)),
                4 => self.futures.push(distkv_lease_revoke_async(lease)),
                _ => self.change(input),
            }
        }
        distkv_lease_free(lease);
    }

    fn lock(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let name = slice(input);
        let ttl_ms = input.number();
        let mut lock = ptr::null_mut();
        let wait_ms = u32::from(input.byte() % 32) + 1;
        code(match input.byte() % 3 {
            0 => distkv_client_lock(client, name, ttl_ms, wait_ms, &raw mut lock),
            1 => distkv_client_try_lock(client, name, ttl_ms, &raw mut lock),
            _ => distkv_client_campaign(client, name, slice(input), ttl_ms, wait_ms, &raw mut lock),
        });
        assert_eq!(lock.is_null(), distkv_lock_token(lock) == 0);
        for _ in 0..input.byte() % 8 {
            match input.byte() % 6 {
                0 => drop(code(distkv_options_set_fence(options, distkv_lock_fence(lock)))),
                1 => drop(code(distkv_lock_wait_lost(lock, 1, ptr::null_mut()))),
                2 => self.futures.push(distkv_lock_release_async(lock)),
                3 => self.futures.push(distkv_client_leader_async(client, name, options)),
                4 => self.futures.push(distkv_client_lock_async(client, name, ttl_ms, wait_ms)),
                _ => self.change(input),
            }
        }
        distkv_lock_free(lock);
    }

    fn queue(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let name = slice(input);
        let mut job = ptr::null_mut();
        let delay_ms = if input.flag() { input.number() } else { 0 };
        code(distkv_client_enqueue(client, name, slice(input), delay_ms, options, ptr::null_mut()));
        code(distkv_options_set_max_attempts(options, input.byte().into()));
        code(distkv_options_set_backoff_ms(options, input.number()));
        code(distkv_options_set_max_backoff_ms(options, input.number()));
        // Rare, because it takes milliseconds.
        if input.byte() >= 240 {
            return self.work(name, input);
        }
        code(distkv_client_claim(client, name, input.number(), 1, options, &raw mut job));
        assert_eq!(job.is_null(), distkv_job_attempts(job) == 0);
        assert_eq!(job.is_null(), distkv_job_queue(job).len == 0);
        for _ in 0..input.byte() % 8 {
            let id = if input.flag() { distkv_job_id(job) } else { slice(input) };
            self.futures.push(match input.byte() % 13 {
                0 => distkv_job_ack_async(job),
                1 => distkv_job_retry_async(job, input.number()),
                2 => distkv_job_renew_async(job),
                3 => distkv_client_requeue_job_async(client, name, id, options),
                4 => distkv_client_delete_job_async(client, name, id, options),
                5 => distkv_client_dead_jobs_json_async(client, name, input.byte().into(), options),
                6 => distkv_job_release_async(job),
                7 => distkv_job_fail_async(
                    job,
                    text(input).as_ref().map_or(ptr::null(), |reason| reason.as_ptr()),
                ),
                8 => distkv_client_requeue_dead_jobs_async(client, name, options),
                9 => distkv_client_queues_json_async(client, options),
                10 => {
                    let values = Keys::new(input);
                    let first = values.first();
                    let count = values.count;
                    distkv_client_enqueue_many_async(client, name, first, count, delay_ms, options)
                }
                11 => distkv_client_enqueue_once_async(
                    client,
                    name,
                    slice(input),
                    id,
                    input.number(),
                    delay_ms,
                    options,
                ),
                _ => distkv_client_queue_stats_json_async(client, name, options),
            });
        }
        distkv_job_free(job);
    }

    fn work(&mut self, name: distkv_slice, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        code(distkv_options_set_concurrency(options, (input.byte() % 4).into()));
        code(distkv_options_set_time_limit_ms(options, input.number()));
        code(distkv_options_set_stop_timeout_ms(options, input.number()));
        let queues = [name, slice(input)];
        let count = usize::from(input.byte() % 3);
        let stop = if input.flag() { distkv_worker_stop } else { distkv_worker_stop_now };
        let worker = distkv_worker_new();
        let shared = AtomicPtr::new(worker);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                std::thread::sleep(Duration::from_millis(5));
                stop(shared.into_inner());
            });
            let first = queues.as_ptr();
            let none = ptr::null_mut();
            code(distkv_worker_run(worker, client, first, count, options, Some(handle_job), none));
        });
        distkv_worker_free(worker);
    }

    fn watch(&mut self, input: &mut Input<'_>) {
        let client = pick(&self.clients, input);
        let options = pick(&self.options, input);
        let mut watch = ptr::null_mut();
        code(match input.byte() % 6 {
            0 => distkv_options_set_key(options, slice(input)),
            1 => distkv_options_set_cursor(options, slice(input)),
            2 => distkv_options_set_initial(options, input.flag()),
            3 => distkv_options_set_mark_synced(options, input.flag()),
            4 => distkv_client_observe(client, slice(input), options, &raw mut watch),
            _ => distkv_client_watch(client, options, &raw mut watch),
        });
        for _ in 0..input.byte() % 8 {
            let mut event = ptr::null_mut();
            match input.byte() % 6 {
                0 => drop(code(distkv_watch_next(watch, 1, &raw mut event))),
                1 => drop(code(distkv_watch_try_next(watch, &raw mut event))),
                2 => self.futures.push(distkv_watch_ready_async(watch)),
                3 => create(&mut self.values, |out| distkv_watch_cursor(watch, out)),
                4 => drop(code(distkv_watch_close(watch))),
                _ => self.change(input),
            }
            if !event.is_null() {
                assert_eq!(distkv_event_synced(event), distkv_event_key(event).len == 0);
                assert!(!distkv_event_deleted(event) || distkv_event_value(event).len == 0);
                code(distkv_options_set_cursor(options, distkv_event_cursor(event)));
            }
            distkv_event_free(event);
        }
        distkv_watch_free(watch);
    }
}
