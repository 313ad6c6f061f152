/* The arguments of a call, and the options that most of them become. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "runner.h"

void impossible(struct call *call, const char *what, const char *name)
{
    if (!call->impossible) {
        call->impossible = true;
        fail(&call->why, "%s `%s`", what, name);
    }
}

cJSON *argument(struct call *call, const char *name)
{
    cJSON *found = cJSON_DetachItemFromObjectCaseSensitive(call->with, name);
    if (found != NULL) {
        cJSON_AddItemToArray(call->used, found);
    }
    return found;
}

distkv_slice slice(struct call *call, const cJSON *value)
{
    struct data data, *all = realloc(call->data, (call->data_count + 1) * sizeof *all);
    if (value == NULL || all == NULL || !read_data(value, &data)) {
        impossible(call, "these are no bytes, for", call->verb);
        return (distkv_slice){NULL, 0};
    }
    call->data = all;
    call->data[call->data_count++] = data;
    return (distkv_slice){data.bytes, data.len};
}

distkv_slice bytes(struct call *call, const char *name)
{
    return slice(call, argument(call, name));
}

const distkv_slice *byte_list(struct call *call, const char *name, size_t *count)
{
    const cJSON *list = argument(call, name);
    *count = (size_t)cJSON_GetArraySize(list);
    distkv_slice *found = slices(call, list, -1);
    struct data *all = realloc(call->data, (call->data_count + 1) * sizeof *all);
    if (all == NULL) {
        abort();
    }
    call->data = all;
    call->data[call->data_count++] = (struct data){(uint8_t *)found, *count * sizeof *found};
    return found;
}

const char *text(struct call *call, const char *name)
{
    const cJSON *value = argument(call, name);
    if (!cJSON_IsString(value)) {
        impossible(call, "there is no text", name);
        return "";
    }
    return value->valuestring;
}

uint64_t number(struct call *call, const cJSON *value)
{
    if (!cJSON_IsNumber(value) || value->valuedouble < 0) {
        impossible(call, "expected a number that is not negative, for", call->verb);
        return 0;
    }
    return (uint64_t)value->valuedouble;
}

static distkv_error *set_ephemeral(distkv_options *options, bool value)
{
    return distkv_options_set(options, "ephemeral", value ? "true" : "false");
}

static distkv_error *set_in_memory(distkv_options *options, bool value)
{
    return distkv_options_set(options, "in_memory", value ? "true" : "false");
}

/* The settings that C has, by the names that scripts have for them. */
static const struct {
    const char *name;
    distkv_error *(*u64)(distkv_options *, uint64_t);
    distkv_error *(*u32)(distkv_options *, uint32_t);
    distkv_error *(*flag)(distkv_options *, bool);
    distkv_error *(*fraction)(distkv_options *, double);
    distkv_error *(*text)(distkv_options *, const char *);
    distkv_error *(*slice)(distkv_options *, distkv_slice);
} settings[] = {
    {.name = "timeout_ms", .u32 = distkv_options_set_timeout_ms},
    {.name = "if_revision", .u64 = distkv_options_set_if_revision},
    {.name = "if_absent", .flag = distkv_options_set_if_absent},
    {.name = "ttl_ms", .u64 = distkv_options_set_ttl_ms},
    {.name = "keep_ttl", .flag = distkv_options_set_keep_ttl},
    {.name = "key", .slice = distkv_options_set_key},
    {.name = "initial", .flag = distkv_options_set_initial},
    {.name = "mark_synced", .flag = distkv_options_set_mark_synced},
    {.name = "cursor", .slice = distkv_options_set_cursor},
    {.name = "label", .text = distkv_options_set_label},
    {.name = "manual_renewal", .flag = distkv_options_set_manual_renewal},
    {.name = "max_attempts", .u32 = distkv_options_set_max_attempts},
    {.name = "backoff_ms", .u64 = distkv_options_set_backoff_ms},
    {.name = "max_backoff_ms", .u64 = distkv_options_set_max_backoff_ms},
    {.name = "concurrency", .u32 = distkv_options_set_concurrency},
    {.name = "time_limit_ms", .u64 = distkv_options_set_time_limit_ms},
    {.name = "stop_timeout_ms", .u64 = distkv_options_set_stop_timeout_ms},
    {.name = "prefix", .slice = distkv_options_set_prefix},
    {.name = "start", .slice = distkv_options_set_start},
    {.name = "end", .slice = distkv_options_set_end},
    {.name = "after", .slice = distkv_options_set_after},
    {.name = "reverse", .flag = distkv_options_set_reverse},
    {.name = "limit", .u64 = distkv_options_set_limit},
    {.name = "keys_only", .flag = distkv_options_set_keys_only},
    {.name = "listen", .text = distkv_options_set_listen},
    {.name = "advertise", .text = distkv_options_set_advertise},
    {.name = "data_dir", .text = distkv_options_set_data_dir},
    {.name = "bootstrap", .flag = distkv_options_set_bootstrap},
    {.name = "partitions", .u32 = distkv_options_set_partitions},
    {.name = "replication_factor", .u32 = distkv_options_set_replication_factor},
    {.name = "vnodes", .u32 = distkv_options_set_vnodes},
    {.name = "bootstrap_expect", .u32 = distkv_options_set_bootstrap_expect},
    {.name = "feature_level", .u32 = distkv_options_set_feature_level},
    {.name = "ephemeral", .flag = set_ephemeral},
    {.name = "in_memory", .flag = set_in_memory},
    {.name = "zone", .text = distkv_options_set_zone},
    {.name = "weight", .fraction = distkv_options_set_weight},
    {.name = "memory_limit", .u64 = distkv_options_set_memory_limit},
    {.name = "log_budget", .u64 = distkv_options_set_log_budget},
    {.name = "disk_reserve", .u64 = distkv_options_set_disk_reserve},
    {.name = "snapshot_rate", .u64 = distkv_options_set_snapshot_rate},
    {.name = "compaction_rate", .u64 = distkv_options_set_compaction_rate},
    {.name = "heartbeat_interval_ms", .u32 = distkv_options_set_heartbeat_interval_ms},
    {.name = "election_timeout_ms", .u32 = distkv_options_set_election_timeout_ms},
    {.name = "moves_per_node", .u32 = distkv_options_set_moves_per_node},
    {.name = "move_rate", .u64 = distkv_options_set_move_rate},
    {.name = "auto_split", .flag = distkv_options_set_auto_split},
    {.name = "split_size", .u64 = distkv_options_set_split_size},
    {.name = "paused", .flag = distkv_options_set_paused},
    {.name = "dead_node_timeout_ms", .u64 = distkv_options_set_dead_node_timeout_ms},
    {.name = "max_dead_fraction", .fraction = distkv_options_set_max_dead_fraction},
};

static distkv_error *set(struct call *call, size_t at, const cJSON *value)
{
    distkv_options *options = call->options;
    if (cJSON_IsNumber(value) && settings[at].u64 != NULL) {
        return settings[at].u64(options, (uint64_t)value->valuedouble);
    }
    if (cJSON_IsNumber(value) && settings[at].u32 != NULL) {
        return settings[at].u32(options, (uint32_t)value->valuedouble);
    }
    if (cJSON_IsNumber(value) && settings[at].fraction != NULL) {
        return settings[at].fraction(options, value->valuedouble);
    }
    if (cJSON_IsBool(value) && settings[at].flag != NULL) {
        return settings[at].flag(options, cJSON_IsTrue(value));
    }
    if (cJSON_IsString(value) && settings[at].text != NULL) {
        return settings[at].text(options, value->valuestring);
    }
    if (settings[at].slice != NULL) {
        return settings[at].slice(options, slice(call, value));
    }
    impossible(call, "another kind of value is wanted for", settings[at].name);
    return NULL;
}

/* The number that C has for a word, such as `stale`. */
static int choice(struct call *call, const char *name, const char *const words[], int count)
{
    const char *chosen = text(call, name);
    for (int i = 0; i < count; i++) {
        if (strcmp(chosen, words[i]) == 0) {
            return i;
        }
    }
    impossible(call, "there is no such choice:", chosen);
    return 0;
}

int64_t integer_or(struct call *call, const char *name, int64_t otherwise)
{
    const cJSON *value = argument(call, name);
    return value != NULL ? (int64_t)value->valuedouble : otherwise;
}

int permission_of(struct call *call, const char *name)
{
    static const char *const permissions[] = {
        "", [DISTKV_ACCESS_READ] = "read", [DISTKV_ACCESS_WRITE] = "write", [DISTKV_ACCESS_READWRITE] = "readwrite",
    };
    return choice(call, name, permissions, 4);
}

const char *node_list(struct call *call, const char *name)
{
    const cJSON *nodes = argument(call, name), *one;
    char list[512] = "";
    cJSON_ArrayForEach(one, nodes) {
        const cJSON *weight = cJSON_GetObjectItem(one, "weight");
        const char *zone = cJSON_GetStringValue(cJSON_GetObjectItem(one, "zone"));
        size_t len = strlen(list);
        if (cJSON_IsString(one)) {
            snprintf(list + len, sizeof list - len, "%s%s", len ? "," : "", one->valuestring);
        } else {
            snprintf(list + len, sizeof list - len, "%s%g%s%s", len ? "," : "",
                     weight ? weight->valuedouble : 1, zone ? ":" : "", zone ? zone : "");
        }
    }
    cJSON *kept = cJSON_CreateString(list);
    cJSON_AddItemToArray(call->used, kept);
    return cJSON_GetStringValue(kept);
}

void set_target_replication_factor(struct call *call)
{
    const cJSON *factor = argument(call, "replication_factor");
    if (factor != NULL) {
        call->error = distkv_options_set_target_replication_factor(call->options, (uint32_t)number(call, factor));
    }
}

bool ready(struct call *call)
{
    static const char *const consistencies[] = {
        [DISTKV_CONSISTENCY_LINEARIZABLE] = "linearizable",
        [DISTKV_CONSISTENCY_LEASE] = "lease",
        [DISTKV_CONSISTENCY_STALE] = "stale",
    };
    static const char *const preferences[] = {
        [DISTKV_PREFER_LEADER] = "leader",
        [DISTKV_PREFER_NEAREST] = "nearest",
    };
    for (size_t i = 0; i < sizeof settings / sizeof *settings && call->error == NULL; i++) {
        const cJSON *value = argument(call, settings[i].name);
        call->error = value != NULL ? set(call, i, value) : NULL;
    }
    if (call->error == NULL && cJSON_HasObjectItem(call->with, "consistency")) {
        int consistency = choice(call, "consistency", consistencies, 3);
        call->error = distkv_options_set_consistency(call->options, consistency);
    }
    if (call->error == NULL && cJSON_HasObjectItem(call->with, "prefer")) {
        int prefer = choice(call, "prefer", preferences, 2);
        call->error = distkv_options_set_prefer(call->options, prefer);
    }
    if (call->error == NULL && cJSON_HasObjectItem(call->with, "lease")) {
        call->error = distkv_options_set_lease(call->options, lease_of(call, argument(call, "lease")));
    }
    if (call->error == NULL && cJSON_HasObjectItem(call->with, "fence")) {
        call->error = distkv_options_set_fence(call->options, fence_of(call, argument(call, "fence")));
    }
    if (call->error == NULL && call->with->child != NULL) {
        impossible(call, "there is no argument", call->with->child->string);
    }
    return call->error == NULL && !call->impossible;
}
