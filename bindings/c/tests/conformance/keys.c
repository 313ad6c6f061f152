/* The verbs for keys. */

#include <stdlib.h>
#include <string.h>

#include "runner.h"

static const char *consistency_name(int consistency)
{
    return consistency == DISTKV_CONSISTENCY_LINEARIZABLE ? "linearizable"
           : consistency == DISTKV_CONSISTENCY_LEASE      ? "lease"
           : consistency == DISTKV_CONSISTENCY_STALE      ? "stale"
                                                          : "unknown";
}

/* What each kind of call came to, from its blocking form or from its future. */

static void came_to_revision(struct call *call, uint64_t revision)
{
    call->value = call->error ? NULL : cJSON_CreateNumber((double)revision);
}

static void take_revision(struct call *call)
{
    uint64_t revision;
    call->error = distkv_future_get_revision(call->future, &revision);
    came_to_revision(call, revision);
}

static void came_to_value(struct call *call, bool found, distkv_bytes *value, uint64_t revision)
{
    if (found) {
        cJSON *bytes = shown(distkv_bytes_data(value), distkv_bytes_len(value));
        call->value = cJSON_CreateObject();
        cJSON_AddItemToObject(call->value, "value", bytes);
        cJSON_AddNumberToObject(call->value, "revision", (double)revision);
        cJSON_AddStringToObject(call->value, "consistency",
                                consistency_name(distkv_bytes_consistency(value)));
    }
    distkv_bytes_free(value);
}

static void take_value(struct call *call)
{
    bool found;
    distkv_bytes *value;
    uint64_t revision;
    call->error = distkv_future_get_value(call->future, &found, &value, &revision);
    came_to_value(call, found, value, revision);
}

/* One answer of many, as the verb has it. */
static cJSON *answer(const struct call *call, const distkv_answers *answers, size_t i)
{
    if (strcmp(call->verb, "get_many") == 0) {
        distkv_slice value = distkv_answers_value(answers, i);
        return distkv_answers_found(answers, i) ? shown(value.data, value.len) : cJSON_CreateNull();
    }
    uint64_t revision = distkv_answers_revision(answers, i);
    return revision != 0 ? cJSON_CreateNumber((double)revision)
                         : cJSON_CreateBool(distkv_answers_existed(answers, i));
}

static void came_to_answers(struct call *call, distkv_answers *answers)
{
    call->value = call->error ? NULL : cJSON_CreateArray();
    for (size_t i = 0; i < distkv_answers_len(answers) && call->error == NULL; i++) {
        call->error = distkv_answers_error(answers, i);
        cJSON_AddItemToArray(call->value, answer(call, answers, i));
    }
    distkv_answers_free(answers);
}

static void take_answers(struct call *call)
{
    distkv_answers *answers;
    call->error = distkv_future_get_answers(call->future, &answers);
    came_to_answers(call, answers);
}

void put(struct call *call)
{
    distkv_slice key = bytes(call, "key"), value = bytes(call, "value");
    uint64_t revision;
    if (!ready(call)) {
        return;
    }
    if (call->begun) {
        leave_to(call, distkv_client_put_async(call->client, key, value, call->options),
                 take_revision);
        return;
    }
    call->error = distkv_client_put(call->client, key, value, call->options, &revision);
    came_to_revision(call, revision);
}

void get(struct call *call)
{
    distkv_slice key = bytes(call, "key");
    bool found;
    distkv_bytes *value;
    uint64_t revision;
    if (!ready(call)) {
        return;
    }
    if (call->begun) {
        leave_to(call, distkv_client_get_async(call->client, key, call->options), take_value);
        return;
    }
    call->error = distkv_client_get(call->client, key, call->options, &found, &value, &revision);
    came_to_value(call, found, value, revision);
}

void delete(struct call *call)
{
    distkv_slice key = bytes(call, "key");
    bool existed;
    if (!ready(call)) {
        return;
    }
    if (call->begun) {
        leave_to(call, distkv_client_delete_async(call->client, key, call->options), take_existed);
        return;
    }
    call->error = distkv_client_delete(call->client, key, call->options, &existed);
    keep_existed(call, existed);
}

distkv_slice *slices(struct call *call, const cJSON *list, int place)
{
    distkv_slice *all = calloc((size_t)cJSON_GetArraySize(list) + 1, sizeof *all);
    const cJSON *item;
    size_t count = 0;
    cJSON_ArrayForEach(item, list) {
        all[count++] = slice(call, place < 0 ? item : cJSON_GetArrayItem(item, place));
    }
    return all;
}

void get_many(struct call *call)
{
    const cJSON *list = argument(call, "keys");
    size_t count = (size_t)cJSON_GetArraySize(list);
    distkv_slice *keys = slices(call, list, -1);
    distkv_answers *answers;
    if (ready(call) && call->begun) {
        leave_to(call, distkv_client_get_many_async(call->client, keys, count, call->options),
                 take_answers);
    } else if (ready(call)) {
        call->error = distkv_client_get_many(call->client, keys, count, call->options, &answers);
        came_to_answers(call, answers);
    }
    free(keys);
}

void put_many(struct call *call)
{
    const cJSON *list = argument(call, "pairs");
    size_t count = (size_t)cJSON_GetArraySize(list);
    distkv_slice *keys = slices(call, list, 0), *values = slices(call, list, 1);
    distkv_answers *answers;
    if (ready(call) && call->begun) {
        distkv_future *future =
            distkv_client_put_many_async(call->client, keys, values, count, call->options);
        leave_to(call, future, take_answers);
    } else if (ready(call)) {
        call->error =
            distkv_client_put_many(call->client, keys, values, count, call->options, &answers);
        came_to_answers(call, answers);
    }
    free(keys);
    free(values);
}

static distkv_batch *read_batch(struct call *call, const char *name)
{
    const cJSON *list = argument(call, name), *change;
    distkv_batch *batch = distkv_batch_new();
    cJSON_ArrayForEach(change, list) {
        const char *what = cJSON_GetStringValue(cJSON_GetArrayItem(change, 0));
        distkv_slice key = slice(call, cJSON_GetArrayItem(change, 1));
        if (call->error != NULL || what == NULL) {
            break;
        }
        if (strcmp(what, "put") == 0) {
            distkv_slice value = slice(call, cJSON_GetArrayItem(change, 2));
            call->error = distkv_batch_put(batch, key, value);
        } else if (strcmp(what, "put_ttl") == 0) {
            distkv_slice value = slice(call, cJSON_GetArrayItem(change, 2));
            call->error = distkv_batch_put_ttl(batch, key, value, number(call, cJSON_GetArrayItem(change, 3)));
        } else if (strcmp(what, "add") == 0) {
            call->error = distkv_batch_add(batch, key, (int64_t)cJSON_GetNumberValue(cJSON_GetArrayItem(change, 2)));
        } else if (strcmp(what, "put_keep") == 0) {
            call->error = distkv_batch_put_keep_ttl(batch, key, slice(call, cJSON_GetArrayItem(change, 2)));
        } else if (strcmp(what, "put_lease") == 0) {
            distkv_slice value = slice(call, cJSON_GetArrayItem(change, 2));
            call->error = distkv_batch_put_lease(batch, key, value, lease_of(call, cJSON_GetArrayItem(change, 3)));
        } else if (strcmp(what, "delete") == 0) {
            call->error = distkv_batch_delete(batch, key);
        } else {
            impossible(call, "there is no such change:", what);
        }
    }
    return batch;
}

void send_batch(struct call *call)
{
    distkv_batch *batch = read_batch(call, "changes");
    distkv_answers *answers;
    if (ready(call) && call->begun) {
        leave_to(call, distkv_client_batch_async(call->client, batch, call->options), take_answers);
    } else if (ready(call)) {
        call->error = distkv_client_batch(call->client, batch, call->options, &answers);
        came_to_answers(call, answers);
    }
    distkv_batch_free(batch);
}

cJSON *scanned(distkv_slice key, distkv_slice value, bool keys_only)
{
    if (keys_only) {
        return shown(key.data, key.len);
    }
    cJSON *pair = cJSON_CreateArray();
    cJSON_AddItemToArray(pair, shown(key.data, key.len));
    cJSON_AddItemToArray(pair, shown(value.data, value.len));
    return pair;
}

void scan(struct call *call)
{
    const cJSON *most = argument(call, "take");
    double left = most != NULL ? most->valuedouble : 1e18;
    bool keys_only = cJSON_IsTrue(cJSON_GetObjectItem(call->with, "keys_only")), found = true;
    distkv_scan *scan;
    distkv_slice key, value;
    if (!ready(call)) {
        return;
    }
    call->error = distkv_client_scan(call->client, call->options, &scan);
    call->value = cJSON_CreateArray();
    for (; call->error == NULL && found && left > 0; left--) {
        call->error = distkv_scan_next(scan, &found, &key, &value, NULL);
        if (found) {
            cJSON_AddItemToArray(call->value, scanned(key, value, keys_only));
        }
    }
    distkv_scan_free(scan);
}

/* Puts what is to be appended behind the old value. */
static void append(distkv_update *update, bool found, distkv_slice old, void *user_data)
{
    const distkv_slice *more = user_data;
    uint8_t *bytes = malloc(old.len + more->len + 1);
    if (bytes == NULL || (found && old.data == NULL)) {
        abort();
    }
    if (old.len > 0) {
        memcpy(bytes, old.data, old.len);
    }
    memcpy(bytes + old.len, more->data, more->len);
    distkv_update_put(update, (distkv_slice){bytes, old.len + more->len});
    free(bytes);
}

static void change_nothing(distkv_update *update, bool found, distkv_slice old, void *user_data)
{
    (void)update, (void)found, (void)old, (void)user_data;
}

void update(struct call *call)
{
    distkv_slice key = bytes(call, "key"), more = {NULL, 0};
    distkv_change change = change_nothing;
    uint64_t revision;
    if (cJSON_HasObjectItem(call->with, "append")) {
        more = bytes(call, "append");
        change = append;
    }
    if (ready(call)) {
        call->error =
            distkv_client_update(call->client, key, change, &more, call->options, &revision);
        call->value = revision != 0 ? cJSON_CreateNumber((double)revision) : NULL;
    }
}

static distkv_checks *read_checks(struct call *call)
{
    const cJSON *list = argument(call, "checks"), *check;
    distkv_checks *checks = distkv_checks_new();
    cJSON_ArrayForEach(check, list) {
        const char *what = cJSON_GetStringValue(cJSON_GetArrayItem(check, 0));
        distkv_slice first = slice(call, cJSON_GetArrayItem(check, 1));
        const cJSON *second = cJSON_GetArrayItem(check, 2);
        if (call->error != NULL || what == NULL) {
            break;
        }
        if (strcmp(what, "revision") == 0 && cJSON_IsNumber(second)) {
            call->error = distkv_checks_revision(checks, first, (uint64_t)second->valuedouble);
        } else if (strcmp(what, "absent") == 0) {
            call->error = distkv_checks_absent(checks, first);
        } else if (strcmp(what, "range") == 0) {
            distkv_slice end = cJSON_IsNull(second) ? (distkv_slice){NULL, 0} : slice(call, second);
            call->error = distkv_checks_range(checks, first, end);
        } else if (strcmp(what, "prefix") == 0) {
            call->error = distkv_checks_prefix(checks, first);
        } else {
            impossible(call, "unknown check", what);
        }
    }
    return checks;
}

void commit(struct call *call)
{
    distkv_checks *checks = read_checks(call);
    distkv_batch *writes = read_batch(call, "writes");
    distkv_answers *answers;
    if (ready(call) && call->begun) {
        leave_to(call, distkv_client_commit_async(call->client, checks, writes, call->options),
                 take_answers);
    } else if (ready(call)) {
        call->error = distkv_client_commit(call->client, checks, writes, call->options, &answers);
        came_to_answers(call, answers);
    }
    distkv_batch_free(writes);
    distkv_checks_free(checks);
}
