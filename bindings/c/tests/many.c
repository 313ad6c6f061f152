/* Many keys at once: scans that take several pages, calls with an answer for each key, batches, and reads
 * that any replica may answer, over a client that reaches its node through the network. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <distkv.h>

/* More than a scan reads at once. */
#define RECORDS 2500
/* For valgrind, under which everything takes longer. */
#define PATIENCE_MS 60000

static void ok(distkv_error *error, const char *what)
{
    if (error != NULL) {
        fprintf(stderr, "%s: %s\n", what, distkv_error_message(error));
        exit(EXIT_FAILURE);
    }
}

static void check(bool condition, const char *what)
{
    if (!condition) {
        fprintf(stderr, "%s is not so\n", what);
        exit(EXIT_FAILURE);
    }
}

static bool same(distkv_slice slice, const char *text)
{
    return slice.len == strlen(text) && memcmp(slice.data, text, slice.len) == 0;
}

static char keys[RECORDS][16], values[RECORDS][16];
static distkv_slice key_slices[RECORDS], value_slices[RECORDS];

/* Puts all records in one call, and reads them back in another one. */
static void put_and_get(distkv_client *client)
{
    distkv_answers *put = NULL, *got = NULL;

    for (int i = 0; i < RECORDS; i++) {
        snprintf(keys[i], sizeof keys[i], "key/%05d", i);
        snprintf(values[i], sizeof values[i], "value %d", i);
        key_slices[i] = distkv_slice_text(keys[i]);
        value_slices[i] = distkv_slice_text(values[i]);
    }
    ok(distkv_client_put_many(client, key_slices, value_slices, RECORDS, NULL, &put), "put_many");
    ok(distkv_client_get_many(client, key_slices, RECORDS, NULL, &got), "get_many");
    check(distkv_answers_len(put) == RECORDS && distkv_answers_len(got) == RECORDS,
          "an answer for each key");
    for (size_t i = 0; i < RECORDS; i++) {
        ok(distkv_answers_error(put, i), "one put");
        ok(distkv_answers_error(got, i), "one get");
        check(distkv_answers_found(got, i), "what was put is found");
        check(same(distkv_answers_value(got, i), values[i]), "the value is what was put");
        check(distkv_answers_revision(put, i) != 0, "a put has a revision");
        check(distkv_answers_revision(got, i) == distkv_answers_revision(put, i),
              "the revision is that of the put");
        check(distkv_answers_consistency(got, i) == DISTKV_CONSISTENCY_LINEARIZABLE,
              "reads are linearizable");
    }
    distkv_answers_free(put);
    distkv_answers_free(got);
}

/* The keys from `first` on, each `step` after the last, as far as `count`. */
static void scan(distkv_client *client, const distkv_options *options, int first, int step, int count)
{
    distkv_scan *scan = NULL;
    distkv_slice key, value;
    uint64_t revision = 0;
    bool found = false;

    ok(distkv_client_scan(client, options, &scan), "scan");
    for (int i = 0; i < count; i++) {
        ok(distkv_scan_next(scan, &found, &key, &value, &revision), "next");
        check(found && revision != 0, "there is one more pair");
        check(same(key, keys[first + i * step]), "keys come in order");
        check(same(value, values[first + i * step]), "each key comes with its value");
    }
    /* Nothing comes behind the end, however often one asks. */
    for (int i = 0; i < 2; i++) {
        ok(distkv_scan_next(scan, &found, &key, &value, &revision), "the end");
        check(!found && key.data == NULL && value.data == NULL && revision == 0, "it has ended");
    }
    distkv_scan_free(scan);
}

static void scans(distkv_client *client)
{
    distkv_options *options = distkv_options_new();

    scan(client, NULL, 0, 1, RECORDS);
    ok(distkv_options_set_reverse(options, true), "reverse");
    scan(client, options, RECORDS - 1, -1, RECORDS);
    ok(distkv_options_set_start(options, distkv_slice_text("key/00010")), "start");
    ok(distkv_options_set_end(options, distkv_slice_text("key/00020")), "end");
    scan(client, options, 19, -1, 10);
    ok(distkv_options_set_reverse(options, false), "not reverse");
    ok(distkv_options_set_limit(options, 3), "limit");
    scan(client, options, 10, 1, 3);
    distkv_options_free(options);

    options = distkv_options_new();
    ok(distkv_options_set_prefix(options, distkv_slice_text("key/0001")), "prefix");
    ok(distkv_options_set_consistency(options, DISTKV_CONSISTENCY_STALE), "stale");
    ok(distkv_options_set_prefer(options, DISTKV_PREFER_NEAREST), "nearest");
    scan(client, options, 10, 1, 10);
    distkv_options_free(options);

    /* One that is left in the middle, with pages under way. */
    distkv_scan *left = NULL;
    bool found = false;
    ok(distkv_client_scan(client, NULL, &left), "scan");
    ok(distkv_scan_next(left, &found, NULL, NULL, NULL), "next");
    check(found, "the first pair");
    distkv_scan_free(left);
}

/* A batch is made in its order, and may be made again. */
static void batches(distkv_client *client)
{
    distkv_slice a = distkv_slice_text("a"), b = distkv_slice_text("b");
    distkv_slice asked[] = {a, b};
    distkv_batch *batch = distkv_batch_new();
    distkv_answers *answers = NULL;

    ok(distkv_batch_put(batch, a, distkv_slice_text("1")), "batch put");
    ok(distkv_batch_put(batch, b, distkv_slice_text("2")), "batch put");
    ok(distkv_batch_delete(batch, a), "batch delete");
    ok(distkv_batch_delete(batch, distkv_slice_text("absent")), "batch delete");
    for (int round = 0; round < 2; round++) {
        ok(distkv_client_batch(client, batch, NULL, &answers), "batch");
        check(distkv_answers_len(answers) == 4, "an answer for each change");
        for (size_t i = 0; i < 4; i++) {
            ok(distkv_answers_error(answers, i), "one change");
        }
        check(distkv_answers_revision(answers, 1) != 0, "a put has a revision");
        check(distkv_answers_existed(answers, 2), "what was put before is deleted");
        check(!distkv_answers_existed(answers, 3), "what is absent is not");
        distkv_answers_free(answers);
    }
    distkv_batch_free(batch);

    ok(distkv_client_get_many(client, asked, 2, NULL, &answers), "get_many");
    check(!distkv_answers_found(answers, 0), "a is gone");
    check(same(distkv_answers_value(answers, 1), "2"), "b is there");
    distkv_answers_free(answers);
}

/* A failed read of several keys is an error of the call. */
static void errors(distkv_client *client, distkv_node *node)
{
    distkv_options *options = distkv_options_new();
    distkv_answers *answers = NULL;

    ok(distkv_node_close(node), "close");
    ok(distkv_options_set_timeout_ms(options, 200), "timeout");
    distkv_error *error = distkv_client_get_many(client, key_slices, 2, options, &answers);
    int code = distkv_error_code(error);
    check(code == DISTKV_UNAVAILABLE || code == DISTKV_TIMEOUT, "nobody is there to ask");
    check(distkv_error_retryable(error), "later somebody may be");
    distkv_error_free(error);
    check(answers == NULL, "there are no answers");
    distkv_options_free(options);
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    const char *address = NULL;

    distkv_options *options = distkv_options_new();
    ok(distkv_options_set_partitions(options, 8), "partitions");
    ok(distkv_options_set_timeout_ms(options, PATIENCE_MS), "timeout");
    ok(distkv_node_open(options, &node), "open");
    ok(distkv_node_address(node, &address), "address");
    ok(distkv_client_open(address, options, &client), "client");
    distkv_options_free(options);
    put_and_get(client);
    scans(client);
    batches(client);
    errors(client, node);
    distkv_client_free(client);
    distkv_node_free(node);
    return EXIT_SUCCESS;
}
