/* TTLs, leases, locks and elections: what the conformance scripts do not cover, such as the asynchronous forms, freeing,
 * options that a call cannot apply, NULL arguments, callbacks and fork. */

#include <semaphore.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

#include "expect.h"

#define T(text) distkv_slice_text(text)
#define LONG_MS 600000

static distkv_node *node;
static distkv_client *client;

/* Makes a call that takes the result of `future`, and frees that. */
#define TAKE(start, get, ...)                                                                      \
    do {                                                                                           \
        distkv_future *future = (start);                                                           \
        OK(get(future, __VA_ARGS__));                                                              \
        distkv_future_free(future);                                                                \
    } while (0)

static distkv_error *finish(distkv_future *future)
{
    distkv_error *error = distkv_future_error(future);
    distkv_future_free(future);
    return error;
}

static bool exists(const char *key)
{
    bool found;
    OK(distkv_client_ttl(client, T(key), NULL, &found, NULL, NULL, NULL));
    return found;
}

static void put_leased(const char *key, const distkv_lease *lease)
{
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_lease(options, distkv_lease_id(lease)));
    OK(distkv_client_put(client, T(key), T("1"), options, NULL));
    distkv_options_free(options);
}

static void ttl_asynchronously(void)
{
    bool found, leased, existed;
    uint64_t remaining_ms, written, revision;
    OK(distkv_client_put(client, T("ttl"), T("1"), NULL, &written));
    TAKE(distkv_client_set_ttl_async(client, T("ttl"), LONG_MS, NULL), distkv_future_get_existed, &existed);
    TAKE(distkv_client_ttl_async(client, T("ttl"), NULL), distkv_future_get_ttl, &found, &remaining_ms, &leased,
         &revision);
    CHECK(existed && found && !leased && revision == written);
    CHECK(remaining_ms > LONG_MS / 2 && remaining_ms < LONG_MS + 10000);
    TAKE(distkv_client_clear_ttl_async(client, T("ttl"), NULL), distkv_future_get_existed, &existed);
    OK(distkv_client_ttl(client, T("ttl"), NULL, NULL, &remaining_ms, NULL, NULL));
    CHECK(existed && remaining_ms == UINT64_MAX);
    EXPECT(DISTKV_INVALID_ARGUMENT, "ttl", distkv_client_set_ttl(client, T("ttl"), (uint64_t)-1, NULL, &existed));
    CHECK(!existed);
}

static void a_lease_ends_when_revoked_or_freed(void)
{
    distkv_lease *lease;
    bool lost = true;
    TAKE(distkv_client_lease_async(client, LONG_MS, NULL), distkv_future_get_lease, &lease);
    CHECK(distkv_lease_id(lease) != 0 && distkv_lease_ttl_ms(lease) == LONG_MS);
    put_leased("freed", lease);
    OK(distkv_lease_wait_lost(lease, 1, &lost));
    CHECK(!lost && exists("freed"));
    distkv_future *waiting = distkv_lease_wait_lost_async(lease);
    distkv_lease_free(lease);
    CHECK(!exists("freed"));
    OK(finish(waiting));

    OK(distkv_client_lease(client, LONG_MS, NULL, &lease));
    put_leased("revoked", lease);
    distkv_future *revoking = distkv_lease_revoke_async(lease);
    distkv_lease_free(lease);
    OK(finish(revoking));
    CHECK(!exists("revoked"));

    OK(distkv_client_lease(client, LONG_MS, NULL, &lease));
    put_leased("by id", lease);
    OK(finish(distkv_client_revoke_lease_async(client, distkv_lease_id(lease), NULL)));
    CHECK(!exists("by id"));
    OK(distkv_client_revoke_lease(client, distkv_lease_id(lease), NULL));
    distkv_lease_free(lease);
}

static void a_lock_passes_to_a_waiter_that_was_not_cancelled(void)
{
    distkv_lock *first, *second;
    bool held;
    OK(distkv_client_lock(client, T("queue"), LONG_MS, 0, &first));
    TAKE(distkv_client_try_lock_async(client, T("queue"), LONG_MS), distkv_future_get_lock, &second);
    CHECK(second == NULL);
    distkv_future *cancelled = distkv_client_lock_async(client, T("queue"), LONG_MS, 0);
    distkv_future *waiting = distkv_client_lock_async(client, T("queue"), LONG_MS, 0);
    distkv_future *losing = distkv_lock_wait_lost_async(first);
    distkv_future_cancel(cancelled);
    EXPECT(DISTKV_CANCELLED, "", finish(cancelled));
    CHECK(!distkv_future_is_ready(waiting) && !distkv_future_is_ready(losing));

    TAKE(distkv_lock_release_async(first), distkv_future_get_existed, &held);
    TAKE(waiting, distkv_future_get_lock, &second);
    OK(finish(losing));
    CHECK(held && distkv_lock_token(second) > distkv_lock_token(first));
    distkv_lock_free(first);
    CHECK(exists("_locks/queue"));
    distkv_lock_free(second);

    /* Freeing releases at once. On another lock, because the cancelled request may still take that one briefly. */
    OK(distkv_client_lock(client, T("freed"), LONG_MS, 0, &second));
    CHECK(exists("_locks/freed"));
    distkv_lock_free(second);
    CHECK(!exists("_locks/freed"));

    /* A lock that is never taken from its future is released. */
    OK(finish(distkv_client_lock_async(client, T("queue"), LONG_MS, 0)));
    OK(distkv_client_lock(client, T("queue"), LONG_MS, 120000, &first));
    distkv_lock_free(first);
}

static void closing_the_client_ends_a_wait(void)
{
    distkv_client *other;
    distkv_lock *lock;
    OK(distkv_node_client(node, &other));
    OK(distkv_client_lock(client, T("closing"), LONG_MS, 0, &lock));
    distkv_future *waiting = distkv_client_lock_async(other, T("closing"), LONG_MS, 0);
    distkv_client_free(other);
    distkv_error *error = finish(waiting);
    CHECK(distkv_error_code(error) == DISTKV_CLOSED || distkv_error_code(error) == DISTKV_CANCELLED);
    distkv_error_free(error);
    distkv_lock_free(lock);
}

static void an_election_asynchronously(void)
{
    distkv_lock *leadership;
    distkv_watch *observer;
    distkv_event *event;
    distkv_bytes *value;
    uint64_t token;
    TAKE(distkv_client_campaign_async(client, T("primary"), T("a"), LONG_MS, 0), distkv_future_get_lock, &leadership);
    TAKE(distkv_client_leader_async(client, T("primary"), NULL), distkv_future_get_value, NULL, &value, &token);
    CHECK(taken_is(value, "a") && token == distkv_lock_token(leadership));
    TAKE(distkv_client_observe_async(client, T("primary"), NULL), distkv_future_get_watch, &observer);
    OK(distkv_watch_next(observer, 0, &event));
    CHECK(same(distkv_event_value(event), "a") && distkv_event_revision(event) == token);
    distkv_event_free(event);
    distkv_watch_free(observer);
    distkv_lock_free(leadership);
}

static void put_one(distkv_update *update, bool found, distkv_slice value, void *user_data)
{
    (void)found, (void)value, (void)user_data;
    distkv_update_put(update, T("1"));
}

/* The writes that do not support the option. */
static void plain_writes_reject(const distkv_options *options, const char *option)
{
    const int invalid = DISTKV_INVALID_ARGUMENT;
    distkv_slice key = T("rejected");
    distkv_answers *answers;
    distkv_transaction *transaction;
    distkv_batch *batch = distkv_batch_new();
    OK(distkv_batch_put(batch, key, key));
    EXPECT(invalid, option, distkv_client_batch(client, batch, options, &answers));
    if (strstr(option, "fence")) {
        EXPECT(invalid, option, distkv_client_put_many(client, &key, &key, 1, options, &answers));
    }
    if (!strstr(option, "ttl")) {
        EXPECT(invalid, option, distkv_client_update(client, key, put_one, NULL, options, NULL));
        EXPECT(invalid, option, finish(distkv_client_update_async(client, key, put_one, NULL, NULL, options)));
        EXPECT(invalid, option, distkv_client_increment(client, key, 1, options, NULL));
    }
    EXPECT(invalid, option, distkv_client_delete_prefix(client, key, false, options, NULL));
    EXPECT(invalid, option, distkv_client_set_ttl(client, key, LONG_MS, options, NULL));
    EXPECT(invalid, option, distkv_client_begin_transaction(client, options, &transaction));
    distkv_batch_free(batch);
}

static void no_write_ignores_a_ttl_lease_or_fence(void)
{
    distkv_options *ttl = distkv_options_new(), *lease = distkv_options_new(), *fence = distkv_options_new();
    distkv_checks *checks = distkv_checks_new();
    distkv_batch *batch = distkv_batch_new();
    distkv_answers *answers;
    OK(distkv_options_set_ttl_ms(ttl, LONG_MS));
    OK(distkv_options_set_lease(lease, 1));
    OK(distkv_options_set_fence(fence, (distkv_fence){T("_locks/any"), 1}));
    plain_writes_reject(ttl, "option=`ttl`");
    plain_writes_reject(lease, "option=`lease`");
    plain_writes_reject(fence, "option=`fence`");

    OK(distkv_batch_put_ttl(batch, T("rejected"), T("1"), LONG_MS));
    EXPECT(DISTKV_INVALID_ARGUMENT, "commit", distkv_client_batch(client, batch, NULL, &answers));
    EXPECT(DISTKV_INVALID_ARGUMENT, "option=`ttl`", distkv_client_commit(client, checks, batch, ttl, NULL));

    NULL_NAMED("fence", distkv_options_set_fence(fence, (distkv_fence){{NULL, 1}, 1}));
    NULL_NAMED("fence", distkv_client_put(client, T("rejected"), T("1"), fence, NULL));
    OK(distkv_options_set_fence(fence, distkv_lock_fence(NULL)));
    EXPECT(DISTKV_INVALID_ARGUMENT, "", distkv_client_put(client, T("rejected"), T("1"), fence, NULL));
    /* Token 0 must not match the absent key of a free lock. */
    OK(distkv_options_set_fence(fence, (distkv_fence){T("_locks/any"), 0}));
    distkv_error_free(distkv_client_put(client, T("rejected"), T("1"), fence, NULL));
    CHECK(!exists("rejected"));

    distkv_batch_free(batch);
    distkv_checks_free(checks);
    distkv_options_free(ttl);
    distkv_options_free(lease);
    distkv_options_free(fence);
}

static void null_arguments_are_errors(void)
{
    distkv_lock *lock;
    NULL_NAMED("lease", distkv_client_lease(client, LONG_MS, NULL, NULL));
    NULL_NAMED("lease", distkv_lease_revoke(NULL));
    NULL_NAMED("lease", finish(distkv_lease_wait_lost_async(NULL)));
    NULL_NAMED("lock", distkv_client_lock(client, T("null"), LONG_MS, 0, NULL));
    NULL_NAMED("lock", distkv_lock_release(NULL, NULL));
    NULL_NAMED("lock", distkv_lock_wait_lost(NULL, 0, NULL));
    NULL_NAMED("client", distkv_client_try_lock(NULL, T("null"), LONG_MS, &lock));
    NULL_NAMED("value", distkv_client_leader(client, T("null"), NULL, NULL, NULL));
    CHECK(lock == NULL && distkv_lock_token(NULL) == 0 && distkv_lock_is_lost(NULL));
    CHECK(distkv_lease_id(NULL) == 0 && distkv_lease_ttl_ms(NULL) == 0 && distkv_lease_is_lost(NULL));
    distkv_lock_free(NULL);
    distkv_lease_free(NULL);
}

static sem_t called_back;

static void free_lock(void *lock)
{
    EXPECT(DISTKV_WOULD_DEADLOCK, "", distkv_lock_wait_lost(lock, 1, NULL));
    EXPECT(DISTKV_WOULD_DEADLOCK, "", distkv_lock_release(lock, NULL));
    distkv_lock_free(lock);
    CHECK(sem_post(&called_back) == 0);
}

static void a_callback_releases_in_the_background(void)
{
    distkv_lock *lock;
    CHECK(sem_init(&called_back, 0, 0) == 0);
    OK(distkv_client_lock(client, T("callback"), LONG_MS, 0, &lock));
    distkv_future *future = distkv_client_get_async(client, T("any"), NULL);
    OK(distkv_future_on_ready(future, free_lock, lock));
    CHECK(sem_wait(&called_back) == 0);
    distkv_future_free(future);
    OK(distkv_client_lock(client, T("callback"), LONG_MS, 120000, &lock));
    distkv_lock_free(lock);
}

static void a_forked_child_does_not_end_what_the_parent_holds(void)
{
    distkv_lock *lock;
    distkv_lease *lease;
    distkv_watch *watch;
    distkv_event *event;
    int status = -1;
    OK(distkv_client_campaign(client, T("fork"), T("parent"), LONG_MS, 0, &lock));
    OK(distkv_client_observe(client, T("fork"), NULL, &watch));
    OK(distkv_client_lease(client, LONG_MS, NULL, &lease));
    put_leased("fork", lease);
    pid_t child = fork();
    if (child == 0) {
        alarm(60);
        CHECK(distkv_lock_is_lost(lock) && distkv_lease_is_lost(lease));
        EXPECT(DISTKV_FORKED, "", distkv_lock_release(lock, NULL));
        EXPECT(DISTKV_FORKED, "", distkv_lease_revoke(lease));
        EXPECT(DISTKV_FORKED, "", distkv_watch_next(watch, 0, &event));
        distkv_lock_free(lock);
        distkv_lease_free(lease);
        distkv_watch_free(watch);
        /* With _exit, valgrind would report what the child leaks on purpose. */
        execlp("true", "true", (char *)NULL);
        _exit(EXIT_FAILURE);
    }
    CHECK(child > 0 && waitpid(child, &status, 0) == child && status == 0);
    CHECK(exists("fork") && exists("_elections/fork") && !distkv_lock_is_lost(lock));
    distkv_lock_free(lock);
    distkv_lease_free(lease);
    distkv_watch_free(watch);
}

int main(void)
{
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_partitions(options, 4));
    OK(distkv_node_open(options, &node));
    distkv_options_free(options);
    OK(distkv_node_client(node, &client));
    ttl_asynchronously();
    a_lease_ends_when_revoked_or_freed();
    a_lock_passes_to_a_waiter_that_was_not_cancelled();
    closing_the_client_ends_a_wait();
    an_election_asynchronously();
    no_write_ignores_a_ttl_lease_or_fence();
    null_arguments_are_errors();
    a_callback_releases_in_the_background();
    a_forked_child_does_not_end_what_the_parent_holds();
    distkv_client_free(client);
    distkv_node_free(node);
    return 0;
}
