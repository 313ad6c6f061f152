/* The `work` operation. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "runner.h"

enum { MAX_RECORDS = 256, RECORD_BYTES = 128 };

struct run {
    const distkv_client *client;
    distkv_worker *worker;
    size_t wanted;
    _Atomic size_t count;
    char records[MAX_RECORDS][RECORD_BYTES];
};

static bool is(distkv_slice value, const char *word)
{
    return value.len == strlen(word) && memcmp(value.data, word, value.len) == 0;
}

static distkv_error *acknowledge(const distkv_transaction *transaction, void *job)
{
    return distkv_transaction_ack(transaction, job);
}

static distkv_error *handle_job(const distkv_job *job, void *data)
{
    struct run *run = data;
    distkv_slice queue = distkv_job_queue(job), value = distkv_job_value(job);
    size_t at = run->count++;
    if (at >= MAX_RECORDS) {
        abort();
    }
    snprintf(run->records[at], RECORD_BYTES, "%.*s %.*s %u", (int)queue.len, (const char *)queue.data,
             (int)value.len, (const char *)value.data, distkv_job_attempts(job));
    if (at + 1 == run->wanted) {
        distkv_worker_stop(run->worker);
    }
    if (is(value, "fail") || (is(value, "flaky") && distkv_job_attempts(job) == 1)) {
        return distkv_error_new(-1, "boom");
    }
    if (is(value, "ack")) {
        return distkv_transact(run->client, acknowledge, (void *)job, NULL);
    }
    return is(value, "hang") ? distkv_job_wait_lost(job, 0, NULL) : NULL;
}

static int by_text(const void *left, const void *right)
{
    return strcmp(left, right);
}

void work(struct call *call)
{
    size_t count;
    const distkv_slice *queues = byte_list(call, "queues", &count);
    struct run run = {.client = call->client, .wanted = number(call, argument(call, "runs"))};
    if (!ready(call)) {
        return;
    }
    run.worker = distkv_worker_new();
    call->error = distkv_worker_run(run.worker, call->client, queues, count, call->options, handle_job, &run);
    distkv_worker_free(run.worker);
    qsort(run.records, run.count, RECORD_BYTES, by_text);
    call->value = cJSON_CreateArray();
    for (size_t i = 0; i < run.count; i++) {
        cJSON_AddItemToArray(call->value, cJSON_CreateString(run.records[i]));
    }
}
