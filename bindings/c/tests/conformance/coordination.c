/* The operations for TTLs, leases, locks, elections, jobs and watches. */

#include <stdlib.h>
#include <string.h>

#include "runner.h"

#define WAIT_LIMIT_MS 10000

static struct handle *target(struct call *call, int kinds)
{
    return find_handle(call, argument(call, "handle"), kinds);
}

static uint64_t ttl_ms(struct call *call)
{
    return number(call, argument(call, "ttl_ms"));
}

/* Scripts omit the argument for no limit, which is 0 in C. */
static uint32_t wait_ms(struct call *call)
{
    const cJSON *given = argument(call, "wait_ms");
    if (given == NULL) {
        return 0;
    }
    uint32_t ms = (uint32_t)number(call, given);
    return ms > 0 ? ms : 1;
}

void read_ttl(struct call *call)
{
    distkv_slice key = bytes(call, "key");
    bool found = false, leased = false;
    uint64_t remaining_ms = 0;
    if (ready(call)) {
        call->error = distkv_client_ttl(call->client, key, call->options, &found, &remaining_ms, &leased, NULL);
    }
    if (found) {
        bool expires = remaining_ms != UINT64_MAX;
        uint64_t seconds = (remaining_ms + 99999) / 100000 * 100;
        call->value = cJSON_CreateObject();
        cJSON_AddBoolToObject(call->value, "expires", expires);
        cJSON_AddBoolToObject(call->value, "leased", leased);
        cJSON_AddItemToObject(call->value, "seconds",
                              expires ? cJSON_CreateNumber((double)seconds) : cJSON_CreateNull());
    }
}

void set_ttl(struct call *call)
{
    distkv_slice key = bytes(call, "key");
    const cJSON *ttl = argument(call, "ttl_ms");
    bool existed;
    if (ready(call)) {
        call->error = cJSON_IsNull(ttl)
                          ? distkv_client_clear_ttl(call->client, key, call->options, &existed)
                          : distkv_client_set_ttl(call->client, key, number(call, ttl), call->options, &existed);
        call->value = cJSON_CreateBool(existed);
    }
}

void create_lease(struct call *call)
{
    const char *name = text(call, "handle");
    uint64_t ttl = ttl_ms(call);
    distkv_lease *lease = NULL;
    if (ready(call)) {
        call->error = distkv_client_lease(call->client, ttl, call->options, &lease);
    }
    if (lease != NULL) {
        keep_handle(call, name, (struct handle){.lease = lease});
    }
}

void revoke_lease(struct call *call)
{
    const struct handle *handle = target(call, LEASE);
    if (ready(call)) {
        call->error = distkv_lease_revoke(handle->lease);
    }
}

/* `lock`, `try_lock` and `campaign`. */
void acquire(struct call *call)
{
    bool is_try = strcmp(call->verb, "try_lock") == 0, is_campaign = strcmp(call->verb, "campaign") == 0;
    const char *handle = text(call, "handle");
    distkv_slice name = bytes(call, "name"), value = is_campaign ? bytes(call, "value") : (distkv_slice){NULL, 0};
    uint64_t ttl = ttl_ms(call);
    uint32_t wait = is_try ? 0 : wait_ms(call);
    distkv_lock *lock = NULL;
    bool has_options = call->with->child != NULL;
    if (!ready(call)) {
        return;
    }
    if (has_options) {
        const distkv_options *options = call->options;
        call->error = is_try        ? distkv_client_try_lock_with(call->client, name, ttl, options, &lock)
                      : is_campaign ? distkv_client_campaign_with(call->client, name, value, ttl, wait, options, &lock)
                                    : distkv_client_lock_with(call->client, name, ttl, wait, options, &lock);
    } else {
        call->error = is_try        ? distkv_client_try_lock(call->client, name, ttl, &lock)
                      : is_campaign ? distkv_client_campaign(call->client, name, value, ttl, wait, &lock)
                                    : distkv_client_lock(call->client, name, ttl, wait, &lock);
    }
    if (lock != NULL) {
        call->value = cJSON_CreateNumber((double)distkv_lock_token(lock));
        keep_handle(call, handle, (struct handle){.lock = lock});
    }
}

void leader(struct call *call)
{
    distkv_slice name = bytes(call, "name");
    distkv_bytes *value = NULL;
    if (ready(call)) {
        call->error = distkv_client_leader(call->client, name, call->options, &value, NULL);
    }
    call->value = value != NULL ? shown(distkv_bytes_data(value), distkv_bytes_len(value)) : NULL;
    distkv_bytes_free(value);
}

void release(struct call *call)
{
    const struct handle *handle = target(call, LOCK);
    bool held;
    if (ready(call)) {
        call->error = distkv_lock_release(handle->lock, &held);
        call->value = cJSON_CreateBool(held);
    }
}

void claim(struct call *call)
{
    const char *handle = text(call, "handle");
    distkv_slice queue = bytes(call, "queue");
    uint64_t ttl = (uint64_t)integer_or(call, "ttl_ms", 30000);
    uint32_t wait = wait_ms(call);
    distkv_job *job = NULL;
    if (ready(call)) {
        call->error = distkv_client_claim(call->client, queue, ttl, wait, call->options, &job);
    }
    if (job != NULL) {
        distkv_slice id = distkv_job_id(job), value = distkv_job_value(job), from = distkv_job_queue(job);
        call->value = cJSON_CreateObject();
        cJSON_AddItemToObject(call->value, "id", shown(id.data, id.len));
        cJSON_AddItemToObject(call->value, "value", shown(value.data, value.len));
        cJSON_AddItemToObject(call->value, "queue", shown(from.data, from.len));
        cJSON_AddNumberToObject(call->value, "attempts", distkv_job_attempts(job));
        keep_handle(call, handle, (struct handle){.job = job});
    }
}

void ack(struct call *call)
{
    const struct handle *handle = target(call, JOB);
    if (ready(call)) {
        call->error = distkv_job_ack(handle->job);
    }
}

void retry(struct call *call)
{
    const struct handle *handle = target(call, JOB);
    int64_t delay_ms = integer_or(call, "delay_ms", -1);
    if (ready(call)) {
        call->error = delay_ms < 0 ? distkv_job_fail(handle->job, NULL) : distkv_job_retry(handle->job, (uint64_t)delay_ms);
    }
}

void release_job(struct call *call)
{
    const struct handle *handle = target(call, JOB);
    if (ready(call)) {
        call->error = distkv_job_release(handle->job);
    }
}

void fail_job(struct call *call)
{
    const struct handle *handle = target(call, JOB);
    const char *error = text(call, "error");
    if (ready(call)) {
        call->error = distkv_job_fail(handle->job, error);
    }
}

void renew(struct call *call)
{
    const struct handle *handle = target(call, LEASE | LOCK | JOB);
    if (ready(call)) {
        call->error = handle->lease ? distkv_lease_renew(handle->lease)
                      : handle->job ? distkv_job_renew(handle->job)
                                    : distkv_lock_renew(handle->lock);
    }
}

void is_lost(struct call *call)
{
    const struct handle *handle = target(call, LEASE | LOCK | JOB);
    if (ready(call)) {
        call->value = cJSON_CreateBool(handle->lease ? distkv_lease_is_lost(handle->lease)
                                       : handle->job ? distkv_job_is_lost(handle->job)
                                                     : distkv_lock_is_lost(handle->lock));
    }
}

void wait_lost(struct call *call)
{
    const struct handle *handle = target(call, LEASE | LOCK | JOB);
    bool lost;
    if (!ready(call)) {
        return;
    }
    call->error = handle->lease ? distkv_lease_wait_lost(handle->lease, WAIT_LIMIT_MS, &lost)
                  : handle->job ? distkv_job_wait_lost(handle->job, WAIT_LIMIT_MS, &lost)
                                : distkv_lock_wait_lost(handle->lock, WAIT_LIMIT_MS, &lost);
    if (call->error == NULL && !lost) {
        impossible(call, "timed out in", call->verb);
    }
}

/* `watch` and `observe`. */
void open_watch(struct call *call)
{
    bool observes = strcmp(call->verb, "observe") == 0;
    const char *handle = text(call, "handle");
    distkv_slice name = observes ? bytes(call, "name") : (distkv_slice){NULL, 0};
    const cJSON *earlier = argument(call, "cursor_of");
    distkv_watch *watch = NULL;
    if (earlier != NULL) {
        distkv_slice cursor = distkv_event_cursor(find_handle(call, earlier, WATCH)->last_event);
        call->error = distkv_options_set_cursor(call->options, cursor);
    }
    if (ready(call)) {
        call->error = observes ? distkv_client_observe(call->client, name, call->options, &watch)
                               : distkv_client_watch(call->client, call->options, &watch);
    }
    if (watch != NULL) {
        keep_handle(call, handle, (struct handle){.watch = watch});
    }
}

/* Inserts an event after all events whose keys are not greater. Keys in hex sort like their bytes. */
static void insert_sorted(cJSON *list, const distkv_event *event)
{
    distkv_slice key = distkv_event_key(event), value = distkv_event_value(event);
    bool has_value = !distkv_event_deleted(event) && !distkv_event_synced(event);
    cJSON *pair = cJSON_CreateArray();
    cJSON_AddItemToArray(pair, shown(key.data, key.len));
    cJSON_AddItemToArray(pair, has_value ? shown(value.data, value.len) : cJSON_CreateNull());
    const char *hex = pair->child->child->valuestring;
    /* In some versions of cJSON, inserting in the middle of a list fails. So append, and move the greater ones. */
    cJSON_AddItemToArray(list, pair);
    for (cJSON *at = list->child, *next; at != pair; at = next) {
        next = at->next;
        if (strcmp(at->child->child->valuestring, hex) > 0) {
            cJSON_AddItemToArray(list, cJSON_DetachItemViaPointer(list, at));
        }
    }
}

void take_events(struct call *call)
{
    struct handle *handle = target(call, WATCH);
    uint64_t count = number(call, argument(call, "count"));
    if (!ready(call)) {
        return;
    }
    call->value = cJSON_CreateArray();
    for (uint64_t i = 0; i < count; i++) {
        distkv_event *event;
        call->error = distkv_watch_next(handle->watch, WAIT_LIMIT_MS, &event);
        if (event == NULL) {
            if (call->error == NULL) {
                impossible(call, "timed out in", call->verb);
            }
            return;
        }
        insert_sorted(call->value, event);
        distkv_event_free(handle->last_event);
        handle->last_event = event;
    }
}

void unwatch(struct call *call)
{
    const struct handle *handle = target(call, WATCH);
    if (ready(call)) {
        call->error = distkv_watch_close(handle->watch);
    }
}
