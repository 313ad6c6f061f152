/* A backup is verified and restored both ways with its keys and revisions. Runs in an empty directory. */

#include "expect.h"

#define KEYS 20
#define FLOOR (UINT64_C(1) << 60)

static distkv_options *options;
static uint64_t revisions[KEYS];

static distkv_slice key(int number)
{
    static char name[16];
    snprintf(name, sizeof name, "key/%d", number);
    return distkv_slice_text(name);
}

/* Checks the key count in a summary, and frees it. */
static void check_summary(distkv_bytes *json)
{
    char text[1024];
    snprintf(text, sizeof text, "%.*s", (int)distkv_bytes_len(json), (const char *)distkv_bytes_data(json));
    distkv_bytes_free(json);
    CHECK(strstr(text, "\"keys\":20,") != NULL);
}

static void check_restored(const distkv_client *client)
{
    uint64_t revision = 0;
    for (int i = 0; i < KEYS; i++) {
        distkv_bytes *value = NULL;
        distkv_slice name = key(i);
        OK(distkv_client_get(client, name, options, NULL, &value, &revision));
        CHECK(taken_is(value, (const char *)name.data));
        CHECK(revision == revisions[i]);
    }
    OK(distkv_client_put(client, key(0), key(0), options, &revision));
    CHECK(revision > FLOOR);
}

static void copy_without_last_byte(const char *from, const char *to)
{
    static char content[1 << 16];
    FILE *file = fopen(from, "rb");
    CHECK(file != NULL);
    size_t size = fread(content, 1, sizeof content, file);
    CHECK(fclose(file) == 0 && size > 0 && size < sizeof content);
    file = fopen(to, "wb");
    CHECK(file != NULL);
    size_t written = fwrite(content, 1, size - 1, file);
    CHECK(fclose(file) == 0 && written == size - 1);
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    distkv_bytes *json = NULL;

    options = distkv_options_new();
    OK(distkv_options_set_timeout_ms(options, 60000));
    OK(distkv_options_set_partitions(options, 2));
    OK(distkv_options_set_backup_rate(options, 0));
    OK(distkv_options_set_revision_floor(options, FLOOR));

    OK(distkv_node_open(options, &node));
    OK(distkv_node_client(node, &client));
    for (int i = 0; i < KEYS; i++) {
        OK(distkv_client_put(client, key(i), key(i), options, &revisions[i]));
    }
    NULL_NAMED("path", distkv_client_backup(client, NULL, options, NULL));
    OK(distkv_client_backup(client, "store.backup", options, &json));
    check_summary(json);
    EXPECT(DISTKV_INVALID_ARGUMENT, "", distkv_client_restore(client, "store.backup", options, NULL));
    distkv_client_free(client);
    distkv_node_free(node);

    distkv_future *future = distkv_verify_backup_async("store.backup");
    OK(distkv_future_get_json(future, &json));
    check_summary(json);
    distkv_future_free(future);

    copy_without_last_byte("store.backup", "truncated.backup");
    EXPECT(DISTKV_CORRUPTION, "", distkv_verify_backup("truncated.backup", &json));
    CHECK(json == NULL);

    OK(distkv_node_open(options, &node));
    OK(distkv_node_client(node, &client));
    OK(distkv_client_restore(client, "store.backup", options, NULL));
    check_restored(client);
    distkv_client_free(client);
    distkv_node_free(node);

    /* The node opens only if the directory has the requested partition count. */
    OK(distkv_options_set_partitions(options, 4));
    OK(distkv_restore("store.backup", "restored", options, &json));
    check_summary(json);
    OK(distkv_options_set_data_dir(options, "restored"));
    OK(distkv_node_open(options, &node));
    OK(distkv_node_client(node, &client));
    check_restored(client);
    distkv_client_free(client);
    distkv_node_free(node);

    distkv_options_free(options);
    return EXIT_SUCCESS;
}
