/* One call, from its verb and arguments to what it came to. */

#include <stdlib.h>
#include <string.h>

#include "runner.h"

static const struct verb verbs[] = {
    {"put", CLIENT, put, true},
    {"get", CLIENT, get, true},
    {"delete", CLIENT, delete, true},
    {"get_many", CLIENT, get_many, true},
    {"put_many", CLIENT, put_many, true},
    {"batch", CLIENT, send_batch, true},
    {"scan", CLIENT, scan, false},
    {"update", CLIENT, update, false},
    {"transact", CLIENT, transact, false},
    {"commit", CLIENT, commit, true},
    {"ttl", CLIENT, read_ttl, false},
    {"set_ttl", CLIENT, set_ttl, false},
    {"lease", CLIENT, create_lease, false},
    {"revoke", CLIENT, revoke_lease, false},
    {"lock", CLIENT, acquire, false},
    {"try_lock", CLIENT, acquire, false},
    {"campaign", CLIENT, acquire, false},
    {"leader", CLIENT, leader, false},
    {"claim", CLIENT, claim, false},
    {"ack", CLIENT, ack, false},
    {"retry", CLIENT, retry, false},
    {"release_job", CLIENT, release_job, false},
    {"fail_job", CLIENT, fail_job, false},
    {"work", CLIENT, work, false},
    {"release", CLIENT, release, false},
    {"renew", CLIENT, renew, false},
    {"is_lost", CLIENT, is_lost, false},
    {"wait_lost", CLIENT, wait_lost, false},
    {"watch", CLIENT, open_watch, false},
    {"observe", CLIENT, open_watch, false},
    {"events", CLIENT, take_events, false},
    {"unwatch", CLIENT, unwatch, false},
    {"close", CLIENT, close_client, false},
    {"id", NODE, node_id, false},
    {"cluster", NODE, node_cluster, false},
    {"address", NODE, node_address, false},
    {"client", NODE, node_client, false},
    {"drain", NODE, node_drain, false},
    {"leave", NODE, node_leave, false},
    {"departed", NODE, node_departed, false},
    {"close", NODE, close_node, false},
    {"open", NEITHER, open_node, false},
    {"connect", NEITHER, connect_client, false},
    {"write", NEITHER, write_file, false},
};

static const struct verb *verb_of(struct call *call)
{
    enum target target = call->client != NULL ? CLIENT : call->node != NULL ? NODE : NEITHER;
    for (size_t i = 0; i < sizeof verbs / sizeof *verbs; i++) {
        if (verbs[i].target == target && strcmp(verbs[i].name, call->verb) == 0) {
            return &verbs[i];
        }
    }
    for (const struct verb *verb = declared_verbs; verb->name != NULL; verb++) {
        if (verb->target == target && strcmp(verb->name, call->verb) == 0) {
            return verb;
        }
    }
    impossible(call, "there is nothing here that can do", call->verb);
    return NULL;
}

struct call *new_call(const char *verb, cJSON *with)
{
    struct call *call = calloc(1, sizeof *call);
    if (call == NULL) {
        abort();
    }
    call->verb = verb;
    call->with = with;
    call->used = cJSON_CreateArray();
    call->options = distkv_options_new();
    return call;
}

void run(struct call *call)
{
    const struct verb *verb = verb_of(call);
    if (verb != NULL) {
        verb->make(call);
    }
}

static void *run_apart(void *call)
{
    run(call);
    return NULL;
}

void begin(struct call *call)
{
    const struct verb *verb = verb_of(call);
    if (verb != NULL && verb->has_future) {
        call->begun = true;
        verb->make(call);
    } else if (verb != NULL) {
        call->threaded = pthread_create(&call->thread, NULL, run_apart, call) == 0;
        if (!call->threaded) {
            impossible(call, "there is no thread for", call->verb);
        }
    }
}

void finish(struct call *call)
{
    if (call->threaded) {
        pthread_join(call->thread, NULL);
        call->threaded = false;
    }
    if (call->future != NULL) {
        call->take(call);
        distkv_future_free(call->future);
        call->future = NULL;
    }
}

void leave_to(struct call *call, distkv_future *future, void (*take)(struct call *))
{
    call->future = future;
    call->take = take;
}

void free_call(struct call *call)
{
    finish(call);
    for (size_t i = 0; i < call->data_count; i++) {
        free(call->data[i].bytes);
    }
    free(call->data);
    distkv_options_free(call->options);
    distkv_error_free(call->error);
    cJSON_Delete(call->value);
    cJSON_Delete(call->used);
    cJSON_Delete(call->with);
    free(call);
}
