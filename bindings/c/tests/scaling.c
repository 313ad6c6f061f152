/* A partition splits without losing keys, and the scaling settings can be changed. */

#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */

#include <time.h>

#include "expect.h"

#define KEYS 20

static distkv_options *options;
static distkv_slice keys[KEYS];

/* Whether a report contains that text. Frees the report. */
static bool contains(distkv_bytes *json, const char *part)
{
    char text[4096];
    snprintf(text, sizeof text, "%.*s", (int)distkv_bytes_len(json), (const char *)distkv_bytes_data(json));
    distkv_bytes_free(json);
    return strstr(text, part) != NULL;
}

static distkv_bytes *take_json(distkv_future *future)
{
    distkv_bytes *json = NULL;
    OK(distkv_future_get_json(future, &json));
    distkv_future_free(future);
    return json;
}

static void wait_until_listed(const distkv_client *client, const char *partition)
{
    const struct timespec interval = {0, 20L * 1000 * 1000};
    for (time_t deadline = time(NULL) + 120;; nanosleep(&interval, NULL)) {
        distkv_bytes *json = NULL;
        OK(distkv_client_scaling_json(client, options, &json));
        if (contains(json, partition)) {
            return;
        }
        CHECK(time(NULL) < deadline);
    }
}

static void check_answers(distkv_answers *answers, size_t count)
{
    CHECK(distkv_answers_len(answers) == count);
    for (size_t i = 0; i < count; i++) {
        OK(distkv_answers_error(answers, i));
        CHECK(distkv_answers_revision(answers, i) > 0);
    }
    distkv_answers_free(answers);
}

static void write_keys(const distkv_client *client)
{
    distkv_answers *answers = NULL;
    OK(distkv_client_put_many(client, keys, keys, KEYS, options, &answers));
    check_answers(answers, KEYS);
    distkv_batch *batch = distkv_batch_new();
    OK(distkv_batch_put(batch, keys[0], keys[0]));
    OK(distkv_client_batch(client, batch, options, &answers));
    check_answers(answers, 1);
    distkv_batch_free(batch);
}

static void read_keys(const distkv_client *client)
{
    distkv_answers *answers = NULL;
    OK(distkv_client_get_many(client, keys, KEYS, options, &answers));
    for (size_t i = 0; i < KEYS; i++) {
        CHECK(same(distkv_answers_value(answers, i), (const char *)keys[i].data));
    }
    check_answers(answers, KEYS);
}

static void rescale(const distkv_client *client)
{
    distkv_bytes *json = NULL;
    const char *changed = "{\"replication_factor\":5,\"auto_split\":false,\"split_size\":2097152";
    OK(distkv_options_set_target_replication_factor(options, 5));
    OK(distkv_options_set_auto_split(options, false));
    OK(distkv_options_set_split_size(options, 2 << 20));
    OK(distkv_client_plan_scaling_json(client, "1", NULL, options, &json));
    CHECK(contains(json, "new-1"));
    CHECK(contains(take_json(distkv_client_plan_scaling_json_async(client, NULL, NULL, options)), "\"splits\":[]"));
    OK(distkv_client_rescale(client, options, NULL));
    CHECK(contains(take_json(distkv_client_rescale_async(client, options)), changed));
    CHECK(contains(take_json(distkv_client_scaling_json_async(client, options)), changed));

    EXPECT(DISTKV_INVALID_ARGUMENT, "replication_factor", distkv_options_set_target_replication_factor(options, 256));
    OK(distkv_options_set_split_size(options, 1));
    EXPECT(DISTKV_INVALID_ARGUMENT, "split_size", distkv_client_rescale(client, options, &json));
    CHECK(json == NULL);
}

int main(void)
{
    static char names[KEYS][16];
    distkv_node *node = NULL;
    distkv_client *client = NULL;

    for (int i = 0; i < KEYS; i++) {
        snprintf(names[i], sizeof names[i], "key/%d", i);
        keys[i] = distkv_slice_text(names[i]);
    }
    options = distkv_options_new();
    OK(distkv_options_set_timeout_ms(options, 60000));
    OK(distkv_options_set_partitions(options, 1));
    OK(distkv_node_open(options, &node));
    OK(distkv_node_client(node, &client));
    write_keys(client);

    OK(distkv_client_split(client, 0, options));
    wait_until_listed(client, "{\"partition\":1,\"root\":0,");
    wait_until_listed(client, "{\"partition\":2,\"root\":0,");
    read_keys(client);
    EXPECT(DISTKV_NOT_FOUND, "partition", distkv_client_split(client, UINT32_MAX, options));
    distkv_future *future = distkv_client_split_async(client, 99, options);
    EXPECT(DISTKV_NOT_FOUND, "partition", distkv_future_error(future));
    distkv_future_free(future);

    OK(distkv_options_set_by_partition(options, true));
    write_keys(client);
    read_keys(client);
    rescale(client);

    distkv_client_free(client);
    distkv_node_free(node);
    distkv_options_free(options);
    return EXIT_SUCCESS;
}
