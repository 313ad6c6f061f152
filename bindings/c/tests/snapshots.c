/* Snapshots, and keys from parts. */

#include <distkv.h>

#include "expect.h"

static void a_snapshot_ignores_later_writes(const distkv_client *client)
{
    const distkv_slice key = distkv_slice_text("stock/tea");
    distkv_client *snapshot = NULL;
    distkv_bytes *value = NULL;
    uint64_t count = 0;
    OK(distkv_client_put(client, key, distkv_slice_text("5"), NULL, NULL));
    OK(distkv_client_snapshot(client, NULL, &snapshot));
    OK(distkv_client_delete(client, key, NULL, NULL));
    OK(distkv_client_get(snapshot, key, NULL, NULL, &value, NULL));
    CHECK(taken_is(value, "5"));
    EXPECT(DISTKV_INVALID_ARGUMENT, "can only be read", distkv_client_put(snapshot, key, key, NULL, NULL));
    distkv_client_free(snapshot);

    distkv_future *future = distkv_client_snapshot_async(client, NULL);
    OK(distkv_future_get_client(future, &snapshot));
    distkv_future_free(future);
    OK(distkv_client_count(snapshot, distkv_slice_text("stock/"), NULL, &count));
    CHECK(count == 0);
    distkv_client_free(snapshot);
}

static void a_key_is_made_and_taken_apart(void)
{
    const distkv_key_part parts[] = {{.text = distkv_slice_text("a/b")}, {.is_integer = true, .integer = 42}};
    const distkv_slice key = distkv_slice_text("a%2Fb/#b42/");
    distkv_bytes *text = NULL;
    int64_t integer = 0;
    bool found = false;
    OK(distkv_make_key(parts, 2, &text));
    CHECK(taken_is(text, "a%2Fb/#b42/"));
    OK(distkv_key_part_at(key, 0, &found, &text, &integer));
    CHECK(found && taken_is(text, "a/b"));
    OK(distkv_key_part_at(key, 1, &found, &text, &integer));
    CHECK(found && text == NULL && integer == 42);
    OK(distkv_key_part_at(key, 2, &found, NULL, NULL));
    CHECK(!found);
    EXPECT(DISTKV_INVALID_ARGUMENT, "not made by", distkv_key_part_at(distkv_slice_text("a"), 0, NULL, NULL, NULL));
    NULL_NAMED("parts", distkv_make_key(NULL, 1, &text));
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));
    a_snapshot_ignores_later_writes(client);
    a_key_is_made_and_taken_apart();
    distkv_client_free(client);
    distkv_node_free(node);
    return 0;
}
