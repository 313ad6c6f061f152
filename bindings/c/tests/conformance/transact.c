/* The `transact` operation. */

#include <stdlib.h>
#include <string.h>

#include "runner.h"

#define RAISED (-7)

struct run {
    struct call *call;
    const cJSON *body;
    int attempts;
    /* Of the last attempt. */
    cJSON *reads;
};

static distkv_error *run_get(struct run *run, const distkv_transaction *tx, const cJSON *key)
{
    bool found;
    distkv_bytes *value;
    distkv_error *error = distkv_transaction_get(tx, slice(run->call, key), &found, &value);
    cJSON_AddItemToArray(run->reads, found ? shown(distkv_bytes_data(value), distkv_bytes_len(value))
                                           : cJSON_CreateNull());
    distkv_bytes_free(value);
    return error;
}

static distkv_error *run_get_many(struct run *run, const distkv_transaction *tx, const cJSON *list)
{
    distkv_slice *keys = slices(run->call, list, -1);
    distkv_answers *answers;
    distkv_error *error =
        distkv_transaction_get_many(tx, keys, (size_t)cJSON_GetArraySize(list), &answers);
    cJSON *values = cJSON_CreateArray();
    for (size_t i = 0; i < distkv_answers_len(answers); i++) {
        distkv_slice value = distkv_answers_value(answers, i);
        cJSON_AddItemToArray(values, distkv_answers_found(answers, i) ? shown(value.data, value.len)
                                                                      : cJSON_CreateNull());
    }
    cJSON_AddItemToArray(run->reads, values);
    distkv_answers_free(answers);
    free(keys);
    return error;
}

static distkv_error *run_scan(struct run *run, const distkv_transaction *tx, const cJSON *with)
{
    bool keys_only = cJSON_IsTrue(cJSON_GetObjectItem(with, "keys_only"));
    /* Only converts the arguments to options. */
    struct call *arguments = new_call("scan", cJSON_Duplicate(with, true));
    distkv_answers *answers = NULL;
    distkv_error *error = NULL;
    if (ready(arguments)) {
        error = distkv_transaction_scan(tx, arguments->options, &answers);
    } else {
        impossible(run->call, "invalid arguments of", "scan");
    }
    cJSON *pairs = cJSON_CreateArray();
    for (size_t i = 0; i < distkv_answers_len(answers); i++) {
        distkv_slice key = distkv_answers_key(answers, i);
        cJSON_AddItemToArray(pairs, scanned(key, distkv_answers_value(answers, i), keys_only));
    }
    cJSON_AddItemToArray(run->reads, pairs);
    distkv_answers_free(answers);
    free_call(arguments);
    return error;
}

static distkv_error *run_increment(struct run *run, const distkv_transaction *tx, const cJSON *step)
{
    struct call *arguments = new_call("increment", cJSON_Duplicate(cJSON_GetArrayItem(step, 3), true));
    if (!ready(arguments)) {
        impossible(run->call, "invalid arguments of", "increment");
    }
    int64_t by = (int64_t)cJSON_GetNumberValue(cJSON_GetArrayItem(step, 2)), sum = 0;
    distkv_slice key = slice(run->call, cJSON_GetArrayItem(step, 1));
    distkv_error *error = distkv_transaction_increment(tx, key, by, arguments->options, &sum);
    cJSON_AddItemToArray(run->reads, cJSON_CreateNumber((double)sum));
    free_call(arguments);
    return error;
}

static distkv_error *run_step(struct run *run, const distkv_transaction *tx, const cJSON *step)
{
    struct call *call = run->call;
    const char *name = cJSON_GetStringValue(cJSON_GetArrayItem(step, 0));
    const char *what = name != NULL ? name : "";
    const cJSON *first = cJSON_GetArrayItem(step, 1), *second = cJSON_GetArrayItem(step, 2);
    if (strcmp(what, "get") == 0) {
        return run_get(run, tx, first);
    }
    if (strcmp(what, "get_many") == 0) {
        return run_get_many(run, tx, first);
    }
    if (strcmp(what, "scan") == 0) {
        return run_scan(run, tx, first);
    }
    if (strcmp(what, "put") == 0) {
        return distkv_transaction_put(tx, slice(call, first), slice(call, second));
    }
    if (strcmp(what, "put_ttl") == 0) {
        uint64_t ttl_ms = number(call, cJSON_GetArrayItem(step, 3));
        return distkv_transaction_put_ttl(tx, slice(call, first), slice(call, second), ttl_ms);
    }
    if (strcmp(what, "put_lease") == 0) {
        uint64_t lease = lease_of(call, cJSON_GetArrayItem(step, 3));
        return distkv_transaction_put_lease(tx, slice(call, first), slice(call, second), lease);
    }
    if (strcmp(what, "add") == 0) {
        return distkv_transaction_add(tx, slice(call, first), (int64_t)cJSON_GetNumberValue(second));
    }
    if (strcmp(what, "put_keep") == 0) {
        return distkv_transaction_put_keep_ttl(tx, slice(call, first), slice(call, second));
    }
    if (strcmp(what, "increment") == 0) {
        return run_increment(run, tx, step);
    }
    if (strcmp(what, "enqueue") == 0) {
        uint64_t delay_ms = number(call, cJSON_GetArrayItem(step, 3));
        distkv_bytes *id;
        distkv_error *error = distkv_transaction_enqueue(tx, slice(call, first), slice(call, second), delay_ms, &id);
        cJSON_AddItemToArray(run->reads, shown(distkv_bytes_data(id), distkv_bytes_len(id)));
        distkv_bytes_free(id);
        return error;
    }
    if (strcmp(what, "ack") == 0) {
        return distkv_transaction_ack(tx, find_handle(call, first, JOB)->job);
    }
    if (strcmp(what, "fence") == 0) {
        return distkv_transaction_fence(tx, fence_of(call, first));
    }
    if (strcmp(what, "delete") == 0) {
        return distkv_transaction_delete(tx, slice(call, first));
    }
    if (strcmp(what, "interfere") == 0) {
        distkv_slice key = slice(call, first), value = slice(call, second);
        return run->attempts == 1 ? distkv_client_put(call->client, key, value, NULL, NULL) : NULL;
    }
    if (strcmp(what, "raise") != 0) {
        impossible(call, "unknown transaction step", what);
    }
    return distkv_error_new(RAISED, "raised by the script");
}

static distkv_error *run_body(const distkv_transaction *tx, void *user_data)
{
    struct run *run = user_data;
    const cJSON *step;
    run->attempts++;
    cJSON_Delete(run->reads);
    run->reads = cJSON_CreateArray();
    cJSON_ArrayForEach(step, run->body) {
        distkv_error *error = run_step(run, tx, step);
        if (error != NULL) {
            return error;
        }
    }
    return NULL;
}

void transact(struct call *call)
{
    struct run run = {call, argument(call, "body"), 0, NULL};
    if (!ready(call)) {
        return;
    }
    call->error = distkv_transact(call->client, run_body, &run, call->options);
    bool raised = distkv_error_code(call->error) == RAISED;
    if (raised) {
        distkv_error_free(call->error);
        call->error = NULL;
    }
    call->value = cJSON_CreateObject();
    cJSON_AddNumberToObject(call->value, "attempts", run.attempts);
    cJSON_AddBoolToObject(call->value, "raised", raised);
    cJSON_AddItemToObject(call->value, "reads", run.reads);
}
