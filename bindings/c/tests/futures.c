/* Calls that are begun and looked after later: each verb has such a form, its result is taken once, and a callback runs
 * exactly once, on whatever thread and whatever ends the call. */

#define _POSIX_C_SOURCE 200809L

#include <sched.h>
#include <stdatomic.h>

#include "expect.h"

/* For valgrind, under which everything takes longer. */
#define PATIENCE_MS 60000

static distkv_options *patience;

static void verbs(distkv_client *client)
{
    distkv_slice key = distkv_slice_text("key"), value = distkv_slice_text("value");
    uint64_t put = 0, got = 0;
    bool found = false, existed = false, ready = false;
    distkv_bytes *bytes = NULL;

    /* What was passed is copied before the call returns. */
    char mine[] = "value";
    distkv_future *future = distkv_client_put_async(client, key, distkv_slice_text(mine), patience);
    memset(mine, '?', sizeof mine - 1);
    OK(distkv_future_wait(future, 0, &ready));
    CHECK(ready && distkv_future_is_ready(future));
    OK(distkv_future_error(future));
    OK(distkv_future_get_revision(future, &put));
    CHECK(put != 0);
    EXPECT(DISTKV_INVALID_ARGUMENT, "taken before", distkv_future_get_revision(future, &put));
    CHECK(put == 0);
    distkv_future_free(future);

    /* Without a wait in between: taking waits. */
    future = distkv_client_get_async(client, key, patience);
    EXPECT(DISTKV_INVALID_ARGUMENT, "another kind", distkv_future_get_existed(future, &existed));
    OK(distkv_future_get_value(future, &found, &bytes, &got));
    CHECK(found && got != 0 && taken_is(bytes, "value"));
    distkv_future_free(future);

    distkv_options *absent = distkv_options_new();
    OK(distkv_options_set_timeout_ms(absent, PATIENCE_MS));
    OK(distkv_options_set_if_absent(absent, true));
    future = distkv_client_put_async(client, key, value, absent);
    distkv_options_free(absent);
    for (int i = 0; i < 2; i++) {
        distkv_error *error = distkv_future_error(future);
        CHECK(distkv_error_code(error) == DISTKV_CONFLICT && distkv_error_revision(error) == got);
        distkv_error_free(error);
    }
    EXPECT(DISTKV_CONFLICT, "", distkv_future_get_revision(future, &put));
    distkv_future_free(future);

    future = distkv_client_delete_async(client, key, patience);
    OK(distkv_future_get_existed(future, &existed));
    CHECK(existed);
    distkv_future_free(future);

    future = distkv_client_get_async(client, key, patience);
    OK(distkv_future_get_value(future, &found, &bytes, &got));
    CHECK(!found && bytes == NULL && got == 0);
    distkv_future_free(future);
}

static distkv_answers *answers_of(distkv_future *future)
{
    distkv_answers *answers = NULL;
    OK(distkv_future_get_answers(future, &answers));
    distkv_future_free(future);
    return answers;
}

static void many(distkv_client *client)
{
    distkv_slice keys[] = {distkv_slice_text("a"), distkv_slice_text("b"), distkv_slice_text("c")};
    distkv_answers *answers = answers_of(distkv_client_put_many_async(client, keys, keys, 3, patience));
    CHECK(distkv_answers_len(answers) == 3 && distkv_answers_revision(answers, 2) != 0);
    distkv_answers_free(answers);

    answers = answers_of(distkv_client_get_many_async(client, keys, 3, patience));
    CHECK(distkv_answers_len(answers) == 3 && same(distkv_answers_value(answers, 1), "b"));
    distkv_answers_free(answers);

    distkv_batch *batch = distkv_batch_new();
    OK(distkv_batch_delete(batch, keys[2]));
    distkv_future *future = distkv_client_batch_async(client, batch, patience);
    distkv_batch_free(batch);
    answers = answers_of(future);
    CHECK(distkv_answers_len(answers) == 1 && distkv_answers_existed(answers, 0));
    distkv_answers_free(answers);

    /* A page that is not taken comes again, be it one that was read or what a single step left of it. */
    distkv_scan *scan = NULL;
    distkv_slice key;
    bool found = false;
    OK(distkv_client_scan(client, patience, &scan));
    future = distkv_scan_next_many_async(scan);
    OK(distkv_future_wait(future, 0, NULL));
    distkv_future_free(future);
    OK(distkv_scan_next(scan, &found, &key, NULL, NULL));
    CHECK(found && same(key, "a"));
    future = distkv_scan_next_many_async(scan);
    OK(distkv_future_wait(future, 0, NULL));
    distkv_future_free(future);
    answers = answers_of(distkv_scan_next_many_async(scan));
    CHECK(distkv_answers_len(answers) == 1 && distkv_answers_found(answers, 0));
    CHECK(same(distkv_answers_key(answers, 0), "b") && same(distkv_answers_value(answers, 0), "b"));
    CHECK(distkv_answers_revision(answers, 0) != 0);
    distkv_answers_free(answers);
    OK(distkv_scan_next_many(scan, &answers));
    CHECK(answers != NULL && distkv_answers_len(answers) == 0);
    distkv_answers_free(answers);
    distkv_scan_free(scan);
}

/* Whether a report has that in it. */
static void tells(distkv_future *future, const char *what)
{
    distkv_bytes *json = NULL;
    OK(distkv_future_get_json(future, &json));
    size_t len = distkv_bytes_len(json);
    char *text = calloc(len + 1, 1);
    CHECK(text != NULL);
    memcpy(text, distkv_bytes_data(json), len);
    CHECK(strstr(text, what) != NULL);
    free(text);
    distkv_bytes_free(json);
    distkv_future_free(future);
}

static void administration(distkv_client *client)
{
    tells(distkv_client_status_json_async(client), "\"metadata_leader\"");
    tells(distkv_client_members_json_async(client), "\"up\"");
    tells(distkv_client_ring_json_async(client), "\"moves\"");
    tells(distkv_client_plan_json_async(client, "1", NULL, patience), "new-1");
    tells(distkv_client_tune_async(client, patience), "\"paused\"");

    const char *nobody = "0000000000000001";
    distkv_future *refused[] = {
        distkv_client_leave_async(client, nobody, patience),
        distkv_client_remove_async(client, nobody, false, patience),
        distkv_client_transfer_async(client, 0, nobody, patience),
    };
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        EXPECT(DISTKV_NOT_FOUND, "", distkv_future_error(refused[i]));
        distkv_future_free(refused[i]);
    }
}

/* A request as a server would keep it: what is to be done next is done by the callback. */
struct request {
    distkv_client *client;
    distkv_future *future;
    atomic_int *calls;
};

static void done(void *user_data)
{
    struct request *request = user_data;
    distkv_slice key = distkv_slice_text("key");
    distkv_future *another = distkv_client_get_async(request->client, key, NULL);
    distkv_bytes *value = NULL;
    uint64_t revision = 0;

    /* One's own result is there. For another one there would be a wait. */
    OK(distkv_future_get_revision(request->future, &revision));
    CHECK(revision != 0);
    EXPECT(DISTKV_WOULD_DEADLOCK, "", distkv_future_wait(another, 1, NULL));
    EXPECT(DISTKV_WOULD_DEADLOCK, "", distkv_client_put(request->client, key, key, NULL, NULL));
    EXPECT(DISTKV_WOULD_DEADLOCK, "",
           distkv_client_get(request->client, key, NULL, NULL, &value, NULL));
    distkv_future_free(another);
    distkv_future_free(request->future);
    atomic_fetch_add(request->calls, 1);
}

#define REQUESTS 200

static void count(void *calls)
{
    atomic_fetch_add((atomic_int *)calls, 1);
}

static void callbacks(distkv_node *node, distkv_client *client)
{
    static struct request requests[REQUESTS];
    static atomic_int answered, ended;
    distkv_slice key = distkv_slice_text("key");
    distkv_future *late[REQUESTS];

    for (int i = 0; i < REQUESTS; i++) {
        distkv_future *future = distkv_client_put_async(client, key, key, patience);
        requests[i] = (struct request){client, future, &answered};
        OK(distkv_future_on_ready(future, done, &requests[i]));
    }
    while (atomic_load(&answered) < REQUESTS) {
        sched_yield();
    }
    /* Some of these are over by now, some are cancelled, and the others end with the node. */
    for (int i = 0; i < REQUESTS; i++) {
        late[i] = distkv_client_put_async(client, key, key, patience);
        OK(distkv_future_on_ready(late[i], count, &ended));
        EXPECT(DISTKV_INVALID_ARGUMENT, "already", distkv_future_on_ready(late[i], count, &ended));
        if (i % 2 == 0) {
            distkv_future_cancel(late[i]);
        }
    }
    OK(distkv_node_close(node));
    CHECK(atomic_load(&ended) == REQUESTS);
    for (int i = 0; i < REQUESTS; i++) {
        CHECK(distkv_future_is_ready(late[i]));
        distkv_future_free(late[i]);
    }
}

/* Nodes and clients are opened in the same way, and leave in it. */
static void opening(void)
{
    distkv_node *first = NULL, *second = NULL;
    distkv_client *client = NULL;
    distkv_options *options = distkv_options_new();
    const char *address = NULL;
    distkv_slice key = distkv_slice_text("key");

    OK(distkv_options_set_partitions(options, 4));
    distkv_future *future = distkv_node_open_async(options);
    EXPECT(DISTKV_INVALID_ARGUMENT, "another kind", distkv_future_get_client(future, &client));
    OK(distkv_future_get_node(future, &first));
    distkv_future_free(future);
    OK(distkv_node_address(first, &address));
    OK(distkv_options_add_join(options, address));
    OK(distkv_options_set(options, "in_memory", "true"));
    future = distkv_node_open_async(options);
    OK(distkv_future_get_node(future, &second));
    distkv_future_free(future);
    future = distkv_client_open_async(address, patience);
    OK(distkv_future_get_client(future, &client));
    distkv_future_free(future);
    OK(distkv_client_put(client, key, key, patience, NULL));

    distkv_future *departed = distkv_node_wait_departed_async(second);
    CHECK(!distkv_future_is_ready(departed));
    future = distkv_node_leave_async(second);
    OK(distkv_future_error(future));
    OK(distkv_future_error(departed));
    distkv_future_free(future);
    distkv_future_free(departed);

    /* What nobody takes is closed with its future. */
    future = distkv_node_open_async(NULL);
    OK(distkv_future_wait(future, 0, NULL));
    distkv_future_free(future);
    future = distkv_client_open_async(address, patience);
    OK(distkv_future_wait(future, 0, NULL));
    distkv_future_free(future);

    distkv_client_free(client);
    distkv_node_free(second);
    distkv_node_free(first);
    distkv_options_free(options);
}

static void refusals(distkv_client *client)
{
    distkv_slice key = distkv_slice_text("key"), nothing = {NULL, 0};
    distkv_bytes *value = NULL;
    bool ready = true;

    /* What is refused is told by the future, which is always there. */
    distkv_future *future = distkv_client_put_async(NULL, key, key, NULL);
    CHECK(future != NULL && distkv_future_is_ready(future));
    NULL_NAMED("client", distkv_future_error(future));
    distkv_future_free(future);
    future = distkv_client_get_async(client, nothing, NULL);
    EXPECT(DISTKV_INVALID_ARGUMENT, "key is empty",
           distkv_future_get_value(future, NULL, &value, NULL));
    NULL_NAMED("value", distkv_future_get_value(future, NULL, NULL, NULL));
    NULL_NAMED("callback", distkv_future_on_ready(future, NULL, NULL));
    distkv_future_free(future);
    struct refused {
        const char *why;
        distkv_future *future;
    } refused[] = {
        {"argument=`scan`", distkv_scan_next_many_async(NULL)},
        {"argument=`endpoints`", distkv_client_open_async(NULL, NULL)},
        {"address=`nowhere`", distkv_client_open_async("nowhere", NULL)},
        {"argument=`node`", distkv_node_leave_async(NULL)},
        {"argument=`node`", distkv_node_wait_departed_async(NULL)},
    };
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        EXPECT(DISTKV_INVALID_ARGUMENT, refused[i].why, distkv_future_error(refused[i].future));
        distkv_future_free(refused[i].future);
    }
    future = distkv_node_open_async_v(DISTKV_API_VERSION + 1, NULL);
    EXPECT(DISTKV_UNSUPPORTED, "asked=", distkv_future_error(future));
    distkv_future_free(future);

    NULL_NAMED("future", distkv_future_wait(NULL, 1, &ready));
    CHECK(!ready && distkv_future_is_ready(NULL));
    NULL_NAMED("future", distkv_future_error(NULL));
    NULL_NAMED("future", distkv_future_on_ready(NULL, count, NULL));
    NULL_NAMED("future", distkv_future_get_revision(NULL, NULL));
    NULL_NAMED("future", distkv_future_get_existed(NULL, NULL));
    distkv_future_cancel(NULL);
    distkv_future_free(NULL);
}

/* Adds one to a number, and the first time lets somebody else come in between. */
struct increment {
    distkv_client *client;
    int calls;
};

static void increment(distkv_update *update, bool found, distkv_slice value, void *user_data)
{
    struct increment *increment = user_data;
    char number[24] = "0";
    if (found) {
        CHECK(value.len < sizeof number);
        memcpy(number, value.data, value.len);
        number[value.len] = '\0';
    }
    if (increment->calls++ == 0) {
        distkv_slice other = distkv_slice_text("41");
        OK(distkv_client_put(increment->client, distkv_slice_text("number"), other, patience, NULL));
    }
    snprintf(number, sizeof number, "%d", atoi(number) + 1);
    distkv_update_put(update, distkv_slice_text(number));
}

static void leave_as_it_is(distkv_update *update, bool found, distkv_slice value, void *user_data)
{
    (void)update;
    CHECK(found && same(value, "42") && user_data == NULL);
}

static void put_too_much(distkv_update *update, bool found, distkv_slice value, void *user_data)
{
    (void)found;
    (void)user_data;
    value.len = SIZE_MAX;
    distkv_update_put(update, value);
}

static void update(distkv_client *client)
{
    distkv_slice key = distkv_slice_text("number");
    struct increment state = {client, 0};
    distkv_bytes *value = NULL;
    uint64_t revision = 0, found = 0;

    OK(distkv_client_update(client, key, increment, &state, patience, &revision));
    OK(distkv_client_get(client, key, patience, NULL, &value, &found));
    CHECK(state.calls == 2 && revision == found && taken_is(value, "42"));
    OK(distkv_client_update(client, key, leave_as_it_is, NULL, patience, &revision));
    CHECK(revision == 0);
    EXPECT(DISTKV_TOO_LARGE, "limit=`8388608`",
           distkv_client_update(client, key, put_too_much, NULL, patience, &revision));
    OK(distkv_client_get(client, key, patience, NULL, &value, &revision));
    CHECK(revision == found && taken_is(value, "42"));

    NULL_NAMED("change", distkv_client_update(client, key, NULL, NULL, NULL, NULL));
    NULL_NAMED("client", distkv_client_update(NULL, key, increment, NULL, NULL, NULL));
    distkv_update_put(NULL, key);
}

/* What an update is called with while others go on: it is there until it is released. */
struct mark {
    distkv_client *client;
    atomic_int *released;
};

static void put_mark(distkv_update *update, bool found, distkv_slice value, void *user_data)
{
    struct mark *mark = user_data;
    distkv_slice key = distkv_slice_text("marks");
    char marks[REQUESTS + 1] = "";

    EXPECT(DISTKV_WOULD_DEADLOCK, "", distkv_client_delete(mark->client, key, NULL, NULL));
    CHECK(value.len < REQUESTS);
    if (found) {
        memcpy(marks, value.data, value.len);
    }
    marks[value.len] = '!';
    distkv_update_put(update, distkv_slice_text(marks));
}

static void release(void *user_data)
{
    struct mark *mark = user_data;
    atomic_fetch_add(mark->released, 1);
    free(mark);
}

static distkv_future *begin_update(distkv_client *client, distkv_client *on, atomic_int *released)
{
    struct mark *mark = malloc(sizeof *mark);
    CHECK(mark != NULL);
    *mark = (struct mark){client, released};
    distkv_slice key = distkv_slice_text("marks");
    return distkv_client_update_async(on, key, put_mark, release, mark, patience);
}

static void updates(distkv_client *client)
{
    distkv_future *futures[8];
    atomic_int released = 0;
    distkv_bytes *value = NULL;
    uint64_t revision = 0;

    for (int i = 0; i < 8; i++) {
        futures[i] = begin_update(client, client, &released);
    }
    for (int i = 0; i < 8; i++) {
        OK(distkv_future_get_revision(futures[i], &revision));
        CHECK(revision != 0);
        distkv_future_free(futures[i]);
    }
    OK(distkv_client_get(client, distkv_slice_text("marks"), patience, NULL, &value, NULL));
    CHECK(taken_is(value, "!!!!!!!!"));

    /* One that is refused is released at once, one that is given up when it has come to rest. */
    int before = atomic_load(&released);
    distkv_future *future = begin_update(client, NULL, &released);
    CHECK(atomic_load(&released) > before);
    NULL_NAMED("client", distkv_future_error(future));
    distkv_future_free(future);
    future = begin_update(client, client, &released);
    distkv_future_cancel(future);
    distkv_future_free(future);
    while (atomic_load(&released) < 10) {
        sched_yield();
    }
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    patience = distkv_options_new();
    OK(distkv_options_set_timeout_ms(patience, PATIENCE_MS));
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));
    verbs(client);
    many(client);
    administration(client);
    refusals(client);
    update(client);
    updates(client);
    opening();
    callbacks(node, client);
    distkv_client_free(client);
    distkv_node_free(node);
    distkv_options_free(patience);
    return EXIT_SUCCESS;
}
