/* Watches: timeouts, closing from another thread, callbacks, cursors, the lifetime of events, and NULL arguments. */

#include <pthread.h>
#include <semaphore.h>

#include "expect.h"

#define T(text) distkv_slice_text(text)

static distkv_node *node;
static distkv_client *client;

/* `cursor` may be NULL. */
static distkv_watch *watch_key(const distkv_client *through, const char *key, const distkv_bytes *cursor)
{
    distkv_watch *watch;
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_key(options, T(key)));
    if (cursor != NULL) {
        OK(distkv_options_set_cursor(options, (distkv_slice){distkv_bytes_data(cursor), distkv_bytes_len(cursor)}));
    }
    distkv_future *future = distkv_client_watch_async(through, options);
    distkv_options_free(options);
    OK(distkv_future_get_watch(future, &watch));
    distkv_future_free(future);
    return watch;
}

static void a_timeout_or_cancellation_loses_no_event(void)
{
    distkv_watch *watch = watch_key(client, "quiet", NULL);
    distkv_event *event;
    uint64_t revision;
    OK(distkv_watch_next(watch, 1, &event));
    CHECK(event == NULL);
    OK(distkv_watch_try_next(watch, &event));
    CHECK(event == NULL);
    distkv_future *ready = distkv_watch_ready_async(watch);
    distkv_future_cancel(ready);
    EXPECT(DISTKV_CANCELLED, "", distkv_future_error(ready));
    distkv_future_free(ready);

    OK(distkv_client_put(client, T("quiet"), T(""), NULL, &revision));
    OK(distkv_watch_next(watch, 0, &event));
    distkv_watch_free(watch);
    CHECK(same(distkv_event_key(event), "quiet") && distkv_event_revision(event) == revision);
    CHECK(distkv_event_value(event).len == 0 && !distkv_event_deleted(event) && !distkv_event_synced(event));
    CHECK(distkv_event_cursor(event).len > 0);
    distkv_event_free(event);
}

static void *wait_until_closed(void *watch)
{
    distkv_event *event;
    EXPECT(DISTKV_CLOSED, "", distkv_watch_next(watch, 0, &event));
    return NULL;
}

static void closing_wakes_waiters_and_keeps_the_cursor(void)
{
    distkv_watch *watch = watch_key(client, "closed", NULL);
    distkv_future *ready = distkv_watch_ready_async(watch);
    distkv_bytes *cursor;
    distkv_event *event;
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, wait_until_closed, watch) == 0);
    OK(distkv_watch_close(watch));
    CHECK(pthread_join(thread, NULL) == 0);
    OK(distkv_future_error(ready));
    distkv_future_free(ready);
    OK(distkv_watch_cursor(watch, &cursor));
    distkv_watch_free(watch);

    distkv_client *other;
    OK(distkv_node_client(node, &other));
    OK(distkv_client_put(client, T("closed"), T("missed"), NULL, NULL));
    watch = watch_key(other, "closed", cursor);
    distkv_bytes_free(cursor);
    OK(distkv_watch_next(watch, 0, &event));
    CHECK(same(distkv_event_value(event), "missed"));
    distkv_event_free(event);
    CHECK(pthread_create(&thread, NULL, wait_until_closed, watch) == 0);
    distkv_client_free(other);
    CHECK(pthread_join(thread, NULL) == 0);
    distkv_watch_free(watch);
}

static sem_t called_back;

static void take_event(void *watch)
{
    distkv_event *event;
    EXPECT(DISTKV_WOULD_DEADLOCK, "", distkv_watch_next(watch, 0, &event));
    OK(distkv_watch_try_next(watch, &event));
    CHECK(same(distkv_event_value(event), "1"));
    distkv_event_free(event);
    distkv_watch_free(watch);
    CHECK(sem_post(&called_back) == 0);
}

static void a_callback_takes_events_without_blocking(void)
{
    distkv_watch *watch = watch_key(client, "callback", NULL);
    distkv_future *ready = distkv_watch_ready_async(watch);
    CHECK(sem_init(&called_back, 0, 0) == 0);
    OK(distkv_future_on_ready(ready, take_event, watch));
    distkv_future_free(ready);
    OK(distkv_client_put(client, T("callback"), T("1"), NULL, NULL));
    CHECK(sem_wait(&called_back) == 0);
}

static void invalid_arguments_are_errors(void)
{
    distkv_watch *watch;
    distkv_event *event;
    distkv_bytes *cursor;
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_prefix(options, T("")));
    OK(distkv_options_set_cursor(options, T("\xff")));
    EXPECT(DISTKV_INVALID_ARGUMENT, "cursor", distkv_client_watch(client, options, &watch));
    EXPECT(DISTKV_INVALID_ARGUMENT, "", distkv_client_watch(client, NULL, &watch));
    NULL_NAMED("watch", distkv_client_watch(client, options, NULL));
    distkv_options_free(options);
    NULL_NAMED("watch", distkv_watch_next(NULL, 0, &event));
    NULL_NAMED("event", distkv_watch_try_next(NULL, NULL));
    NULL_NAMED("watch", distkv_watch_cursor(NULL, &cursor));
    NULL_NAMED("watch", distkv_watch_close(NULL));
    CHECK(watch == NULL && event == NULL && cursor == NULL);
    CHECK(distkv_event_key(NULL).len == 0 && distkv_event_value(NULL).len == 0 && distkv_event_cursor(NULL).len == 0);
    CHECK(!distkv_event_deleted(NULL) && !distkv_event_synced(NULL) && distkv_event_revision(NULL) == 0);
    distkv_watch_free(NULL);
    distkv_event_free(NULL);
}

int main(void)
{
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_partitions(options, 4));
    OK(distkv_node_open(options, &node));
    distkv_options_free(options);
    OK(distkv_node_client(node, &client));
    a_timeout_or_cancellation_loses_no_event();
    closing_wakes_waiters_and_keeps_the_cursor();
    a_callback_takes_events_without_blocking();
    invalid_arguments_are_errors();
    distkv_client_free(client);
    distkv_node_free(node);
    return 0;
}
