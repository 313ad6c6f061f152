/* What a careless program does: nulls, calls after close, sizes out of all proportion. Each is
 * answered with an error, none with a crash. */

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "expect.h"

/* A place whose content must be gone after a failed call. */
#define POISON ((void *)(uintptr_t)0xdead)

static const distkv_slice nothing = {NULL, 0};

static void nulls(distkv_node *node, distkv_client *client)
{
    distkv_slice key = distkv_slice_text("key");
    distkv_slice lost = {NULL, 3};
    distkv_node *no_node = POISON;
    distkv_client *no_client = POISON;
    distkv_bytes *value = POISON;
    const char *text = POISON;
    uint64_t revision = 7;
    bool found = true;

    NULL_NAMED("node", distkv_node_open(NULL, NULL));
    NULL_NAMED("endpoints", distkv_client_open(NULL, NULL, &no_client));
    CHECK(no_client == NULL);
    NULL_NAMED("client", distkv_client_open("127.0.0.1:1", NULL, NULL));
    NULL_NAMED("node", distkv_node_id(NULL, &text));
    CHECK(text == NULL);
    NULL_NAMED("id", distkv_node_id(node, NULL));
    NULL_NAMED("address", distkv_node_address(node, NULL));
    NULL_NAMED("cluster", distkv_node_cluster(node, NULL));
    NULL_NAMED("node", distkv_node_client(NULL, &no_client));
    NULL_NAMED("client", distkv_node_client(node, NULL));
    NULL_NAMED("node", distkv_node_close(NULL));
    NULL_NAMED("client", distkv_client_put(NULL, key, key, NULL, &revision));
    CHECK(revision == 0);
    NULL_NAMED("key", distkv_client_put(client, lost, key, NULL, NULL));
    NULL_NAMED("value", distkv_client_put(client, key, lost, NULL, NULL));
    NULL_NAMED("client", distkv_client_get(NULL, key, NULL, &found, &value, NULL));
    CHECK(!found && value == NULL);
    NULL_NAMED("value", distkv_client_get(client, key, NULL, &found, NULL, NULL));
    NULL_NAMED("client", distkv_client_delete(NULL, key, NULL, &found));
    NULL_NAMED("client", distkv_client_close(NULL));
    NULL_NAMED("json", distkv_client_ring_json(client, NULL));
    NULL_NAMED("client", distkv_client_plan_json(NULL, NULL, NULL, NULL, &value));
    CHECK(value == NULL);
    NULL_NAMED("node", distkv_client_leave(client, NULL, NULL));
    NULL_NAMED("node", distkv_client_remove(client, NULL, true, NULL));
    NULL_NAMED("node", distkv_client_transfer(client, 0, NULL, NULL));
    NULL_NAMED("client", distkv_client_tune(NULL, NULL, NULL));
    NULL_NAMED("json", distkv_client_scaling_json(client, NULL, NULL));
    NULL_NAMED("client", distkv_client_rescale(NULL, NULL, NULL));
    NULL_NAMED("client", distkv_client_split(NULL, 0, NULL));
    NULL_NAMED("client", distkv_client_plan_scaling_json(NULL, NULL, NULL, NULL, &value));
    NULL_NAMED("options", distkv_options_set_by_partition(NULL, true));
    NULL_NAMED("options", distkv_options_set_target_replication_factor(NULL, 3));
    NULL_NAMED("options", distkv_options_set_auto_split(NULL, true));
    NULL_NAMED("options", distkv_options_set_split_size(NULL, 1));
    NULL_NAMED("node", distkv_node_drain(NULL));
    NULL_NAMED("node", distkv_node_leave(NULL, 1));
    found = true;
    NULL_NAMED("node", distkv_node_wait_departed(NULL, 1, &found));
    CHECK(!found);
    NULL_NAMED("options", distkv_options_set_listen(NULL, "127.0.0.1:0"));
    NULL_NAMED("options", distkv_options_set_timeout_ms(NULL, 1));
    NULL_NAMED("options", distkv_options_set_prefix(NULL, key));

    EXPECT(DISTKV_UNSUPPORTED, "asked=`4294967295`", distkv_node_open_v(UINT32_MAX, NULL, &no_node));
    CHECK(no_node == NULL);

    distkv_node_free(NULL);
    distkv_client_free(NULL);
    distkv_options_free(NULL);
    distkv_bytes_free(NULL);
    distkv_error_free(NULL);
    CHECK(distkv_bytes_data(NULL) == NULL && distkv_bytes_len(NULL) == 0);
    CHECK(distkv_slice_text(NULL).len == 0);
    CHECK(distkv_error_code(NULL) == DISTKV_OK && *distkv_error_message(NULL) == '\0');
}

static void nulls_among_many(distkv_client *client)
{
    distkv_slice key = distkv_slice_text("key");
    distkv_slice half[] = {key, {NULL, 3}};
    distkv_answers *answers = POISON;
    distkv_scan *scan = POISON;
    distkv_batch *batch = distkv_batch_new();
    distkv_slice left = key, over = key;
    uint64_t revision = 7;
    bool found = true;

    NULL_NAMED("client", distkv_client_get_many(NULL, &key, 1, NULL, &answers));
    CHECK(answers == NULL);
    NULL_NAMED("keys", distkv_client_get_many(client, NULL, 1, NULL, &answers));
    NULL_NAMED("key", distkv_client_get_many(client, half, 2, NULL, &answers));
    NULL_NAMED("answers", distkv_client_get_many(client, &key, 1, NULL, NULL));
    answers = POISON;
    NULL_NAMED("client", distkv_client_put_many(NULL, &key, &key, 1, NULL, &answers));
    CHECK(answers == NULL);
    NULL_NAMED("keys", distkv_client_put_many(client, NULL, &key, 1, NULL, &answers));
    NULL_NAMED("values", distkv_client_put_many(client, &key, NULL, 1, NULL, &answers));
    NULL_NAMED("value", distkv_client_put_many(client, half, half + 1, 1, NULL, &answers));
    NULL_NAMED("answers", distkv_client_put_many(client, &key, &key, 1, NULL, NULL));
    answers = POISON;
    NULL_NAMED("client", distkv_client_batch(NULL, batch, NULL, &answers));
    CHECK(answers == NULL);
    NULL_NAMED("batch", distkv_client_batch(client, NULL, NULL, &answers));
    NULL_NAMED("answers", distkv_client_batch(client, batch, NULL, NULL));
    NULL_NAMED("batch", distkv_batch_put(NULL, key, key));
    NULL_NAMED("batch", distkv_batch_delete(NULL, key));
    NULL_NAMED("key", distkv_batch_delete(batch, half[1]));
    NULL_NAMED("answers", distkv_answers_error(NULL, 0));
    NULL_NAMED("answers", distkv_answers_check(NULL));
    CHECK(distkv_answers_len(NULL) == 0 && !distkv_answers_found(NULL, 0));
    CHECK(distkv_answers_value(NULL, 0).len == 0 && distkv_answers_revision(NULL, 0) == 0);
    CHECK(!distkv_answers_existed(NULL, 0) && distkv_answers_consistency(NULL, 0) == -1);

    NULL_NAMED("client", distkv_client_scan(NULL, NULL, &scan));
    CHECK(scan == NULL);
    NULL_NAMED("scan", distkv_client_scan(client, NULL, NULL));
    NULL_NAMED("scan", distkv_scan_next(NULL, &found, &left, &over, &revision));
    CHECK(!found && left.data == NULL && left.len == 0 && over.len == 0 && revision == 0);
    NULL_NAMED("scan", distkv_scan_close(NULL));
    OK(distkv_client_scan(client, NULL, &scan));
    NULL_NAMED("found", distkv_scan_next(scan, NULL, &left, &over, &revision));
    distkv_scan_free(scan);

    distkv_batch_free(batch);
    distkv_batch_free(NULL);
    distkv_answers_free(NULL);
    distkv_scan_free(NULL);
}

static void options(void)
{
    distkv_node *node = POISON;
    distkv_options *options = distkv_options_new();
    NULL_NAMED("options", distkv_options_set(NULL, "zone", "a"));
    NULL_NAMED("name", distkv_options_set(options, NULL, "a"));
    NULL_NAMED("value", distkv_options_set(options, "token", NULL));
    NULL_NAMED("value", distkv_options_set(options, "tls_dir", NULL));
    EXPECT(DISTKV_INVALID_ARGUMENT, "tls_dir", distkv_options_set(options, "tls", "a"));
    EXPECT(DISTKV_INVALID_ARGUMENT, "UTF-8", distkv_options_set(options, "token", "\xff"));
    EXPECT(DISTKV_INVALID_ARGUMENT, "true or false", distkv_options_set(options, "bootstrap", "1"));
    NULL_NAMED("listen", distkv_options_set_listen(options, NULL));
    EXPECT(DISTKV_INVALID_ARGUMENT, "zone", distkv_options_set_zone(options, "\xff"));
    EXPECT(DISTKV_INVALID_ARGUMENT, "65600", distkv_options_set_partitions(options, 65600));
    OK(distkv_options_set_partitions(options, 48));
    EXPECT(DISTKV_INVALID_ARGUMENT, "partitions", distkv_node_open(options, &node));
    CHECK(node == NULL);
    EXPECT(DISTKV_INVALID_ARGUMENT, "consistency", distkv_options_set_consistency(options, 3));
    EXPECT(DISTKV_INVALID_ARGUMENT, "prefer", distkv_options_set_prefer(options, -1));
    distkv_options_free(options);
}

static void access_and_monitoring(distkv_node *node, distkv_client *client)
{
    distkv_slice lost = {NULL, 3}, absurd = {(const uint8_t *)"k", SIZE_MAX};
    distkv_bytes *token = POISON;
    const char *address = POISON;

    NULL_NAMED("client", distkv_client_add_user(NULL, "u", NULL));
    NULL_NAMED("user", distkv_client_remove_user(client, NULL, NULL));
    NULL_NAMED("role", distkv_client_add_role(client, NULL, NULL));
    NULL_NAMED("role", distkv_client_remove_role(client, NULL, NULL));
    NULL_NAMED("role", distkv_client_grant_role(client, "u", NULL, NULL));
    NULL_NAMED("user", distkv_client_revoke_role(client, NULL, "r", NULL));
    NULL_NAMED("prefix", distkv_client_revoke_prefix(client, "r", lost, NULL));
    EXPECT(DISTKV_TOO_LARGE, "prefix", distkv_client_revoke_prefix(client, "r", absurd, NULL));
    EXPECT(DISTKV_INVALID_ARGUMENT, "permission=`0`",
           distkv_client_grant_prefix(client, "r", nothing, 0, NULL));
    NULL_NAMED("user", distkv_client_create_token(client, NULL, NULL, &token));
    CHECK(token == NULL);
    NULL_NAMED("token", distkv_client_create_token(client, "u", NULL, NULL));
    NULL_NAMED("id", distkv_client_revoke_token(client, NULL, NULL));
    NULL_NAMED("json", distkv_client_access_list_json(client, NULL, NULL));
    NULL_NAMED("future", distkv_future_get_text(NULL, &token));
    NULL_NAMED("text", distkv_node_metrics(node, NULL));
    NULL_NAMED("address", distkv_node_http_address(node, NULL));
    OK(distkv_node_http_address(node, &address));
    CHECK(address == NULL);
    NULL_NAMED("callback", distkv_log_set_callback(DISTKV_LOG_INFO, NULL, NULL, NULL));
    OK(distkv_log_clear_callback());
}

static void sizes(distkv_client *client)
{
    char long_key[16 * 1024 + 1];
    memset(long_key, 'k', sizeof long_key);
    distkv_slice longest = {(const uint8_t *)long_key, sizeof long_key - 1};
    distkv_slice too_long = {(const uint8_t *)long_key, sizeof long_key};
    distkv_slice absurd = {(const uint8_t *)long_key, SIZE_MAX};
    distkv_bytes *value = POISON;
    distkv_answers *answers = POISON;
    bool found = false, existed = true;

    EXPECT(DISTKV_INVALID_ARGUMENT, "key is empty",
           distkv_client_put(client, nothing, nothing, NULL, NULL));
    EXPECT(DISTKV_TOO_LARGE, "limit=`16384`",
           distkv_client_put(client, too_long, nothing, NULL, NULL));
    EXPECT(DISTKV_TOO_LARGE, "limit=`16384`",
           distkv_client_get(client, absurd, NULL, &found, &value, NULL));
    CHECK(value == NULL);
    EXPECT(DISTKV_TOO_LARGE, "limit=`8388608`",
           distkv_client_put(client, longest, absurd, NULL, NULL));
    EXPECT(DISTKV_TOO_LARGE, "limit=`16384`",
           distkv_client_delete(client, absurd, NULL, &existed));
    CHECK(!existed);

    EXPECT(DISTKV_TOO_LARGE, "limit=`10000`",
           distkv_client_get_many(client, &longest, SIZE_MAX, NULL, &answers));
    CHECK(answers == NULL);
    EXPECT(DISTKV_TOO_LARGE, "limit=`10000`",
           distkv_client_put_many(client, &longest, &nothing, SIZE_MAX, NULL, &answers));
    EXPECT(DISTKV_TOO_LARGE, "limit=`16384` index=`0`",
           distkv_client_get_many(client, &absurd, 1, NULL, &answers));
    EXPECT(DISTKV_INVALID_ARGUMENT, "key is empty",
           distkv_client_get_many(client, &nothing, 1, NULL, &answers));
    OK(distkv_client_get_many(client, NULL, 0, NULL, &answers));
    CHECK(answers != NULL && distkv_answers_len(answers) == 0);
    EXPECT(DISTKV_INVALID_ARGUMENT, "there is no such answer", distkv_answers_error(answers, 0));
    EXPECT(DISTKV_INVALID_ARGUMENT, "index", distkv_answers_error(answers, SIZE_MAX));
    distkv_answers_free(answers);

    OK(distkv_client_put(client, longest, nothing, NULL, NULL));
    OK(distkv_client_get(client, longest, NULL, &found, &value, NULL));
    CHECK(found && value != NULL && distkv_bytes_len(value) == 0);
    distkv_bytes_free(value);
}

/* What was read stays readable when all it came from is gone. */
static void after_close(distkv_node *node, distkv_client *client)
{
    distkv_slice key = distkv_slice_text("key");
    distkv_client *another = POISON;
    distkv_bytes *value = NULL, *none = POISON;
    distkv_answers *answers = NULL, *no_answers = POISON;
    distkv_scan *scan = NULL, *no_scan = POISON;
    distkv_slice lent = nothing;
    const char *text = POISON;
    uint64_t revision = 7;
    bool found = false;

    OK(distkv_client_put(client, key, distkv_slice_text("value"), NULL, NULL));
    OK(distkv_client_get(client, key, NULL, NULL, &value, NULL));
    OK(distkv_client_get_many(client, &key, 1, NULL, &answers));
    /* All partitions are read: that takes a while under valgrind. */
    distkv_options *patience = distkv_options_new();
    OK(distkv_options_set_timeout_ms(patience, 60000));
    OK(distkv_client_scan(client, patience, &scan));
    distkv_options_free(patience);
    OK(distkv_scan_next(scan, &found, &lent, NULL, NULL));
    CHECK(found);

    OK(distkv_client_close(client));
    OK(distkv_client_close(client));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_put(client, key, key, NULL, &revision));
    CHECK(revision == 0);
    EXPECT(DISTKV_CLOSED, "client", distkv_client_get(client, key, NULL, NULL, &none, NULL));
    CHECK(none == NULL);
    EXPECT(DISTKV_CLOSED, "client", distkv_client_delete(client, key, NULL, NULL));
    none = POISON;
    EXPECT(DISTKV_CLOSED, "client", distkv_client_ring_json(client, &none));
    CHECK(none == NULL);
    EXPECT(DISTKV_CLOSED, "client", distkv_client_tune(client, NULL, NULL));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_scaling_json(client, NULL, &none));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_rescale(client, NULL, NULL));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_split(client, 0, NULL));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_plan_scaling_json(client, NULL, NULL, NULL, &none));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_get_many(client, &key, 1, NULL, &no_answers));
    CHECK(no_answers == NULL);
    EXPECT(DISTKV_CLOSED, "client",
           distkv_client_put_many(client, &key, &key, 1, NULL, &no_answers));
    EXPECT(DISTKV_CLOSED, "client", distkv_client_scan(client, NULL, &no_scan));
    CHECK(no_scan == NULL);

    OK(distkv_node_close(node));
    OK(distkv_node_close(node));
    EXPECT(DISTKV_CLOSED, "node", distkv_node_id(node, &text));
    CHECK(text == NULL);
    EXPECT(DISTKV_CLOSED, "node", distkv_node_leave(node, 0));
    EXPECT(DISTKV_CLOSED, "node", distkv_node_client(node, &another));
    CHECK(another == NULL);

    distkv_node_free(node);
    distkv_client_free(client);
    CHECK(distkv_bytes_len(value) == 5 && memcmp(distkv_bytes_data(value), "value", 5) == 0);
    distkv_bytes_free(value);
    CHECK(distkv_answers_value(answers, 0).len == 5);
    CHECK(memcmp(distkv_answers_value(answers, 0).data, "value", 5) == 0);
    distkv_answers_free(answers);

    OK(distkv_scan_close(scan));
    OK(distkv_scan_close(scan));
    CHECK(lent.len > 0 && lent.data[0] == 'k');
    EXPECT(DISTKV_CLOSED, "scan", distkv_scan_next(scan, &found, &lent, NULL, NULL));
    CHECK(!found && lent.data == NULL && lent.len == 0);
    distkv_scan_free(scan);
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));
    options();
    nulls(node, client);
    nulls_among_many(client);
    access_and_monitoring(node, client);
    sizes(client);
    after_close(node, client);

    /* Freeing what was never closed is allowed. */
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));
    distkv_node_free(node);
    distkv_client_free(client);
    return EXIT_SUCCESS;
}
