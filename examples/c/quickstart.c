/*
 * A first node: starts one in memory, keeps a value in it, reads it back, removes it, looks at an error,
 * and goes through some keys in order. Compile it with
 *
 *     cc -std=c11 quickstart.c $(pkg-config --cflags --libs distkv) -o quickstart
 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include <distkv.h>

/* Ends the program if a call failed. A server would look at distkv_error_retryable instead. */
static void check(distkv_error *error, const char *what)
{
    if (error == NULL) {
        return;
    }
    fprintf(stderr, "%s: %s (code %d)\n", what, distkv_error_message(error),
            distkv_error_code(error));
    distkv_error_free(error);
    exit(EXIT_FAILURE);
}

int main(void)
{
    printf("distkv %s\n", distkv_version());

    /* Without options: in memory, on a free port, a cluster of its own. */
    distkv_node *node = NULL;
    check(distkv_node_open(NULL, &node), "open");

    const char *id, *address;
    check(distkv_node_id(node, &id), "id");
    check(distkv_node_address(node, &address), "address");
    printf("node %s listens on %s\n", id, address);

    /* The verbs are the client's. This one reaches the node without a network in between. */
    distkv_client *client = NULL;
    check(distkv_node_client(node, &client), "client");

    /* Keys and values are any bytes; distkv_slice_text makes them out of text. */
    distkv_slice key = distkv_slice_text("city");
    uint64_t revision = 0;
    check(distkv_client_put(client, key, distkv_slice_text("Vienna"), NULL, &revision), "put");
    printf("put city at revision %" PRIu64 "\n", revision);

    /* A value is ours to free, and may be kept for as long as we like. */
    bool found = false;
    distkv_bytes *value = NULL;
    check(distkv_client_get(client, key, NULL, &found, &value, &revision), "get");
    printf("city is %.*s, written at revision %" PRIu64 "\n", (int)distkv_bytes_len(value),
           (const char *)distkv_bytes_data(value), revision);
    distkv_bytes_free(value);

    bool existed = false;
    check(distkv_client_delete(client, key, NULL, &existed), "delete");
    printf("city %s\n", existed ? "is deleted" : "was not there");

    /* An absent key is no error. */
    check(distkv_client_get(client, key, NULL, &found, &value, NULL), "get");
    printf("city is %s\n", found ? "still there" : "absent");

    /* But an empty key is one. An error says what happened and what may be done about it. */
    distkv_error *error =
        distkv_client_put(client, distkv_slice_text(""), distkv_slice_text("?"), NULL, NULL);
    printf("refused, as it should be: %s (code %d, %s)\n", distkv_error_message(error),
           distkv_error_code(error), distkv_error_retryable(error) ? "try again" : "do not retry");
    distkv_error_free(error);

    /* Many keys go into one call, and each has an answer of its own. */
    distkv_slice countries[] = {distkv_slice_text("country/at"), distkv_slice_text("country/fr"),
                                distkv_slice_text("country/cz")};
    distkv_slice capitals[] = {distkv_slice_text("Vienna"), distkv_slice_text("Paris"),
                               distkv_slice_text("Prague")};
    distkv_answers *answers = NULL;
    check(distkv_client_put_many(client, countries, capitals, 3, NULL, &answers), "put_many");
    check(distkv_answers_check(answers), "put");
    distkv_answers_free(answers);

    /* A scan goes through keys in their order. What it lends is valid until the next step. */
    distkv_options *options = distkv_options_new();
    check(distkv_options_set_prefix(options, distkv_slice_text("country/")), "prefix");
    distkv_scan *scan = NULL;
    check(distkv_client_scan(client, options, &scan), "scan");
    distkv_options_free(options);
    distkv_slice name, capital;
    while (check(distkv_scan_next(scan, &found, &name, &capital, NULL), "next"), found) {
        printf("%.*s is %.*s\n", (int)name.len, (const char *)name.data, (int)capital.len,
               (const char *)capital.data);
    }
    distkv_scan_free(scan);

    /* Closing stops, freeing forgets; the order of the two handles does not matter. */
    distkv_client_free(client);
    check(distkv_node_close(node), "close");
    distkv_node_free(node);
    return EXIT_SUCCESS;
}
