/* One script: its steps, and its nodes, clients and calls by name. */

#define _XOPEN_SOURCE 700

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "runner.h"

/* How long something may take that happens eventually, and the pause between attempts. */
#define PATIENCE_S 60
#define PAUSE_NS (20 * 1000 * 1000)
/* More than any script opens, begins, or makes at once. */
#define MOST 128

/* Something with a name: a node, a client, or a call under way. */
struct named {
    const char *name;
    distkv_node *node;
    distkv_client *client;
    struct call *call;
};

struct stage {
    bool thin;
    /* In the order in which they came; of several with one name the last one has it. */
    struct named all[MOST];
    int count;
    struct handles handles;
    cJSON *saved;
    /* Paths by the names that the script has for them. */
    cJSON *directories;
    /* Those that open the script's own node and client. */
    cJSON *own_steps[2];
};

static struct named *find(struct stage *stage, const char *name, bool call)
{
    for (int i = stage->count - 1; i >= 0; i--) {
        struct named *one = &stage->all[i];
        if (one->name != NULL && strcmp(one->name, name) == 0 && (one->call != NULL) == call) {
            return one;
        }
    }
    return NULL;
}

static bool keep(struct stage *stage, struct named named, struct why *why)
{
    if (stage->count == MOST) {
        return fail(why, "this runner keeps no more than %d things", MOST);
    }
    stage->all[stage->count++] = named;
    return true;
}

static const char *directory(void *context, const char *name)
{
    struct stage *stage = context;
    const cJSON *made = cJSON_GetObjectItemCaseSensitive(stage->directories, name);
    char path[] = "/tmp/distkv-XXXXXX";
    if (made == NULL && mkdtemp(path) != NULL) {
        made = cJSON_AddStringToObject(stage->directories, name, path);
    }
    return cJSON_GetStringValue(made);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *place)
{
    (void)status, (void)type, (void)place;
    return remove(path);
}

/* Whether an object has no other fields than these, which end with NULL. */
static bool knows(const cJSON *object, const char *const words[], struct why *why)
{
    const cJSON *field;
    cJSON_ArrayForEach(field, object) {
        int i = 0;
        while (words[i] != NULL && strcmp(words[i], field->string) != 0) {
            i++;
        }
        if (words[i] == NULL) {
            return fail(why, "`%s` has no meaning here", field->string);
        }
    }
    return true;
}

static bool is_kind(const cJSON *kinds, int code)
{
    /* By their codes, as distkv.h has them. */
    static const char *const names[] = {
        "Ok",           "InvalidArgument",  "NotFound",      "Conflict",    "TooLarge",
        "Unavailable",  "Timeout",          "Overloaded",    "StorageFull", "Corruption",
        "Unauthenticated", "PermissionDenied", "Closed",     "Forked",      "WouldDeadlock",
        "WrongCluster", "Cancelled",        "Unsupported",   "Internal",    "SessionExpired",
    };
    const char *name = code >= 0 && (size_t)code < sizeof names / sizeof *names ? names[code] : "?";
    const cJSON *kind;
    if (cJSON_IsString(kinds)) {
        return strcmp(kinds->valuestring, name) == 0;
    }
    cJSON_ArrayForEach(kind, kinds) {
        if (cJSON_IsString(kind) && strcmp(kind->valuestring, name) == 0) {
            return true;
        }
    }
    return false;
}

static bool failed_so(struct stage *stage, const cJSON *expected, const distkv_error *error,
                      struct why *why)
{
    static const char *const words[] = {"kind",     "retryable", "maybe_applied",
                                        "revision", "check",     "names", NULL};
    const char *message = distkv_error_message(error);
    const cJSON *named;
    if (!knows(expected, words, why)) {
        return false;
    }
    cJSON_ArrayForEach(named, expected) {
        bool holds = true;
        if (strcmp(named->string, "kind") == 0) {
            holds = is_kind(named, distkv_error_code(error));
        } else if (strcmp(named->string, "retryable") == 0) {
            holds = cJSON_IsTrue(named) == distkv_error_retryable(error);
        } else if (strcmp(named->string, "maybe_applied") == 0) {
            holds = cJSON_IsTrue(named) == distkv_error_maybe_applied(error);
        } else if (strcmp(named->string, "revision") == 0) {
            cJSON *revision = cJSON_CreateNumber((double)distkv_error_revision(error));
            holds = compare(named, revision, stage->saved, why);
            cJSON_Delete(revision);
        } else if (strcmp(named->string, "check") == 0) {
            holds = named->valueint == distkv_error_failed_check(error);
        } else {
            const cJSON *name;
            cJSON_ArrayForEach(name, named) {
                holds = holds && strstr(message, cJSON_GetStringValue(name)) != NULL;
            }
        }
        if (!holds) {
            return fail(why, "fails with another `%s`: %d %s", named->string,
                        distkv_error_code(error), message);
        }
    }
    return true;
}

/* Whether a call came out as its step says. What it opened gets its name. */
static bool judge(struct stage *stage, const cJSON *step, struct call *call, struct why *why)
{
    const cJSON *gives = cJSON_GetObjectItem(step, "gives");
    const cJSON *fails = cJSON_GetObjectItem(step, "fails");
    const char *name = cJSON_GetStringValue(cJSON_GetObjectItem(step, "as"));
    bool opened = call->new_node != NULL || call->new_client != NULL;
    if (opened && !keep(stage, (struct named){name, call->new_node, call->new_client, NULL}, why)) {
        return false;
    }
    if (call->impossible) {
        *why = call->why;
        return false;
    }
    if ((gives != NULL) == (fails != NULL)) {
        return fail(why, "a step has `gives`, `fails` or `start`");
    }
    if (fails != NULL) {
        return call->error != NULL ? failed_so(stage, fails, call->error, why)
                                   : fail(why, "does not fail");
    }
    if (call->error != NULL) {
        return fail(why, "fails with %d %s", distkv_error_code(call->error),
                    distkv_error_message(call->error));
    }
    if (opened != (name != NULL)) {
        return fail(why, opened ? "what was opened has no name" : "there is nothing to name");
    }
    if (call->value == NULL) {
        call->value = cJSON_CreateNull();
    }
    return compare(gives, call->value, stage->saved, why);
}

/* A call of a step with its arguments; NULL if there can be none. */
static struct call *prepare(struct stage *stage, const cJSON *step, struct why *why)
{
    const char *verb = cJSON_GetStringValue(cJSON_GetObjectItem(step, "call"));
    const char *on = cJSON_GetStringValue(cJSON_GetObjectItem(step, "on"));
    const cJSON *with = cJSON_GetObjectItem(step, "with");
    cJSON *arguments = with != NULL ? resolved(with, stage->saved, directory, stage, why)
                                    : cJSON_CreateObject();
    if (arguments == NULL || verb == NULL) {
        cJSON_Delete(arguments);
        if (verb == NULL) {
            fail(why, "it has no `call`");
        }
        return NULL;
    }
    struct call *call = new_call(verb, arguments);
    call->thin = stage->thin;
    call->handles = &stage->handles;
    if (strcmp(verb, "open") != 0 && strcmp(verb, "connect") != 0 && strcmp(verb, "write") != 0) {
        const struct named *target = find(stage, on != NULL ? on : "client", false);
        if (target == NULL) {
            fail(why, "there is no `%s`", on != NULL ? on : "client");
            free_call(call);
            return NULL;
        }
        call->node = target->node;
        call->client = target->client;
    }
    return call;
}

/* A call that is made inside a callback, and whoever waits for that. */
struct inside {
    struct call *call;
    pthread_mutex_t lock;
    pthread_cond_t over;
    bool is_over;
};

static void called_back(void *user_data)
{
    struct inside *inside = user_data;
    run(inside->call);
    pthread_mutex_lock(&inside->lock);
    inside->is_over = true;
    pthread_cond_signal(&inside->over);
    pthread_mutex_unlock(&inside->lock);
}

static void run_inside(struct stage *stage, struct call *call)
{
    struct inside inside = {call, PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, false};
    const struct named *client = find(stage, "client", false);
    distkv_future *outer = distkv_client_get_async(client != NULL ? client->client : NULL,
                                                   distkv_slice_text("callback"), NULL);
    distkv_error *error = distkv_future_on_ready(outer, called_back, &inside);
    if (error != NULL) {
        impossible(call, "there is no callback for", call->verb);
        distkv_error_free(error);
    } else {
        pthread_mutex_lock(&inside.lock);
        while (!inside.is_over) {
            pthread_cond_wait(&inside.over, &inside.lock);
        }
        pthread_mutex_unlock(&inside.lock);
    }
    distkv_future_free(outer);
}

/* Ends a call under way, in one of the two ways. */
static bool end_call(struct stage *stage, const cJSON *step, bool cancel, struct why *why)
{
    const char *on = cJSON_GetStringValue(cJSON_GetObjectItem(step, "on"));
    struct named *begun = on != NULL ? find(stage, on, true) : NULL;
    if (begun == NULL) {
        return fail(why, "there is no call `%s` under way", on != NULL ? on : "client");
    }
    if (cancel) {
        distkv_future_cancel(begun->call->future);
        return begun->call->future != NULL || fail(why, "C cannot cancel `%s`", begun->call->verb);
    }
    struct call *call = begun->call;
    *begun = (struct named){NULL, NULL, NULL, NULL};
    finish(call);
    bool holds = judge(stage, step, call, why);
    free_call(call);
    return holds;
}

static bool once(struct stage *stage, const cJSON *step, struct why *why)
{
    const char *verb = cJSON_GetStringValue(cJSON_GetObjectItem(step, "call"));
    const char *start = cJSON_GetStringValue(cJSON_GetObjectItem(step, "start"));
    const cJSON *at_once = cJSON_GetObjectItem(step, "at_once");
    const char *place = cJSON_GetStringValue(cJSON_GetObjectItem(step, "inside"));
    int times = at_once != NULL ? at_once->valueint : 1;
    struct call *calls[MOST];
    bool holds = true;

    if (verb != NULL && (strcmp(verb, "finish") == 0 || strcmp(verb, "cancel") == 0)) {
        return end_call(stage, step, *verb == 'c', why);
    }
    if (times > MOST || (place != NULL && strcmp(place, "callback") != 0)) {
        return fail(why, "this runner cannot do that");
    }
    for (int i = 0; i < times; i++) {
        calls[i] = prepare(stage, step, why);
        if (calls[i] == NULL) {
            times = i;
            holds = false;
        } else if (place != NULL) {
            run_inside(stage, calls[i]);
        } else if (at_once != NULL || start != NULL) {
            begin(calls[i]);
        } else {
            run(calls[i]);
        }
    }
    if (start != NULL && holds) {
        return keep(stage, (struct named){start, NULL, NULL, calls[0]}, why);
    }
    for (int i = 0; i < times; i++) {
        finish(calls[i]);
        holds = holds && judge(stage, step, calls[i], why);
        free_call(calls[i]);
    }
    return holds;
}

static bool make_step(struct stage *stage, const cJSON *step, struct why *why)
{
    static const char *const words[] = {"call", "on", "with", "gives", "fails", "as", "eventually",
                                        "at_once", "start", "inside", "why", NULL};
    bool eventually = cJSON_IsTrue(cJSON_GetObjectItem(step, "eventually"));
    struct timespec now, pause = {0, PAUSE_NS};
    clock_gettime(CLOCK_MONOTONIC, &now);
    time_t until = now.tv_sec + PATIENCE_S;
    if (!knows(step, words, why)) {
        return false;
    }
    while (!once(stage, step, why)) {
        clock_gettime(CLOCK_MONOTONIC, &now);
        if (!eventually || now.tv_sec >= until) {
            return false;
        }
        nanosleep(&pause, NULL);
    }
    return true;
}

/* Opens the script's own node and its client, by steps like any other. */
static bool set_up(struct stage *stage, const cJSON *options, struct why *why)
{
    cJSON *open = cJSON_Parse("{\"call\": \"open\", \"as\": \"node\", \"gives\": null}");
    cJSON *client = cJSON_Parse("{\"call\": \"client\", \"on\": \"node\","
                                " \"as\": \"client\", \"gives\": null}");
    if (options != NULL) {
        cJSON_AddItemToObject(open, "with", cJSON_Duplicate(options, true));
    }
    bool done = make_step(stage, open, why) && make_step(stage, client, why);
    /* The names live as long as the steps that gave them. */
    stage->own_steps[0] = open;
    stage->own_steps[1] = client;
    return done;
}

/* Closes everything, clients first, and then the nodes, the last one first. */
static bool clear(struct stage *stage, struct why *why)
{
    bool closed = true;
    for (int i = 0; i < stage->count; i++) {
        distkv_error_free(stage->all[i].client ? distkv_client_close(stage->all[i].client) : NULL);
    }
    for (int i = stage->count - 1; i >= 0; i--) {
        distkv_error *error = stage->all[i].node ? distkv_node_close(stage->all[i].node) : NULL;
        if (error != NULL) {
            closed = fail(why, "at the end: %s", distkv_error_message(error));
        }
        distkv_error_free(error);
    }
    for (int i = 0; i < stage->count; i++) {
        if (stage->all[i].call != NULL) {
            free_call(stage->all[i].call);
        }
        distkv_client_free(stage->all[i].client);
        distkv_node_free(stage->all[i].node);
    }
    free_handles(&stage->handles);
    const cJSON *path;
    cJSON_ArrayForEach(path, stage->directories) {
        nftw(path->valuestring, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
    }
    cJSON_Delete(stage->own_steps[0]);
    cJSON_Delete(stage->own_steps[1]);
    cJSON_Delete(stage->directories);
    cJSON_Delete(stage->saved);
    return closed;
}

bool play(const cJSON *script, bool thin, struct why *why)
{
    struct stage stage = {.thin = thin, .handles = {PTHREAD_MUTEX_INITIALIZER, NULL}};
    stage.saved = cJSON_CreateObject();
    stage.directories = cJSON_CreateObject();
    const cJSON *step;
    struct why inner;
    int number = 0;
    bool holds = set_up(&stage, cJSON_GetObjectItem(script, "node"), why);
    cJSON_ArrayForEach(step, cJSON_GetObjectItem(script, "steps")) {
        number++;
        if (holds && !make_step(&stage, step, &inner)) {
            const char *verb = cJSON_GetStringValue(cJSON_GetObjectItem(step, "call"));
            holds = fail(why, "step %d: %s: %.500s", number, verb != NULL ? verb : "?", inner.text);
        }
    }
    bool cleared = clear(&stage, &inner);
    if (holds && !cleared) {
        *why = inner;
    }
    return holds && cleared;
}
