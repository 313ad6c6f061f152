/* A forked child holds the parent's handles but none of its threads: every call on them answers
 * DISTKV_FORKED at once, freeing them does nothing, and the parent notices none of it. What the child
 * opens itself works: a node in memory, and a client of the parent's node. */

#define _POSIX_C_SOURCE 200809L

#include <stdio.h>
#include <stdlib.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

#include <distkv.h>

/* How the child says what went wrong: the number of the line, cut to an exit code other than 0. */
#define CODE(line) ((line) % 255 + 1)

#define EXPECT(expected, call)                                                                     \
    do {                                                                                           \
        distkv_error *error = (call);                                                              \
        if (distkv_error_code(error) != (expected)) {                                              \
            fprintf(stderr, "%s:%d: %s: %s\n", __FILE__, __LINE__, #call,                          \
                    distkv_error_message(error));                                                  \
            _exit(CODE(__LINE__));                                                                 \
        }                                                                                          \
        distkv_error_free(error);                                                                  \
    } while (0)

/* Puts and gets through a client, and frees it. */
static void use(distkv_client *client)
{
    distkv_slice key = distkv_slice_text("child");
    distkv_bytes *value = NULL;

    EXPECT(DISTKV_OK, distkv_client_put(client, key, key, NULL, NULL));
    EXPECT(DISTKV_OK, distkv_client_get(client, key, NULL, NULL, &value, NULL));
    if (distkv_bytes_len(value) != key.len) {
        _exit(CODE(__LINE__));
    }
    distkv_bytes_free(value);
    distkv_client_free(client);
}

static void own(const char *parent)
{
#ifdef __SANITIZE_ADDRESS__
    /* A lock of its allocator that another thread held is held for good here: new threads would wait for it. */
    fprintf(stderr, "skipped under the sanitizer: a node of the child's own, a client of %s\n", parent);
    return;
#endif
    distkv_node *node = NULL;
    distkv_client *client = NULL;

    EXPECT(DISTKV_OK, distkv_client_open(parent, NULL, &client));
    use(client);
    EXPECT(DISTKV_OK, distkv_node_open(NULL, &node));
    EXPECT(DISTKV_OK, distkv_node_client(node, &client));
    use(client);
    EXPECT(DISTKV_OK, distkv_node_close(node));
    distkv_node_free(node);
}

static void child(distkv_node *node, distkv_client *client, distkv_scan *scan, distkv_future *future,
                  const char *parent)
{
    distkv_slice key = distkv_slice_text("key");
    distkv_bytes *value = NULL;
    distkv_answers *answers = NULL;
    distkv_client *another = NULL;
    distkv_scan *one_more = NULL;
    const char *text = NULL;
    bool found = false;

    alarm(60); /* a call that waits for a thread of the parent would wait for ever */
    EXPECT(DISTKV_FORKED, distkv_client_put(client, key, key, NULL, NULL));
    EXPECT(DISTKV_FORKED, distkv_client_get(client, key, NULL, NULL, &value, NULL));
    EXPECT(DISTKV_FORKED, distkv_client_delete(client, key, NULL, NULL));
    EXPECT(DISTKV_FORKED, distkv_client_get_many(client, &key, 1, NULL, &answers));
    EXPECT(DISTKV_FORKED, distkv_client_put_many(client, &key, &key, 1, NULL, &answers));
    EXPECT(DISTKV_FORKED, distkv_client_scan(client, NULL, &one_more));
    EXPECT(DISTKV_FORKED, distkv_scan_next(scan, &found, NULL, NULL, NULL));
    EXPECT(DISTKV_FORKED, distkv_scan_close(scan));
    EXPECT(DISTKV_FORKED, distkv_client_close(client));
    EXPECT(DISTKV_FORKED, distkv_node_id(node, &text));
    EXPECT(DISTKV_FORKED, distkv_node_client(node, &another));
    EXPECT(DISTKV_FORKED, distkv_node_close(node));
    own(parent);
    EXPECT(DISTKV_FORKED, distkv_future_wait(future, 0, NULL));
    EXPECT(DISTKV_FORKED, distkv_future_error(future));
    EXPECT(DISTKV_FORKED, distkv_future_get_revision(future, NULL));
    distkv_future_cancel(future);
    distkv_future_free(future);
    distkv_scan_free(scan);
    distkv_client_free(client);
    distkv_node_free(node);
    /* Not _exit, where valgrind would count what leaks here on purpose. */
    execlp("true", "true", (char *)NULL);
    _exit(CODE(__LINE__));
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    distkv_scan *scan = NULL;
    distkv_slice key = distkv_slice_text("key"), other = distkv_slice_text("other"), lent;
    bool found = false;

    EXPECT(DISTKV_OK, distkv_node_open(NULL, &node));
    EXPECT(DISTKV_OK, distkv_node_client(node, &client));
    EXPECT(DISTKV_OK, distkv_client_put(client, key, key, NULL, NULL));
    EXPECT(DISTKV_OK, distkv_client_put(client, other, key, NULL, NULL));
    /* All partitions are read: that takes a while under valgrind. */
    distkv_options *patience = distkv_options_new();
    EXPECT(DISTKV_OK, distkv_options_set_timeout_ms(patience, 60000));
    EXPECT(DISTKV_OK, distkv_client_scan(client, patience, &scan));
    distkv_options_free(patience);
    EXPECT(DISTKV_OK, distkv_scan_next(scan, &found, NULL, NULL, NULL));

    const char *address = NULL;
    EXPECT(DISTKV_OK, distkv_node_address(node, &address));
    distkv_future *future = distkv_client_put_async(client, other, key, NULL);

    distkv_client *thin = NULL;
    EXPECT(DISTKV_OK, distkv_client_open(address, NULL, &thin));

    pid_t pid = fork();
    if (pid == 0) {
        EXPECT(DISTKV_FORKED, distkv_client_put(thin, key, key, NULL, NULL));
        distkv_client_free(thin);
        child(node, client, scan, future, address);
    }
    int status = -1;
    if (pid < 0 || waitpid(pid, &status, 0) != pid || status != 0) {
        fprintf(stderr, "the child ended with status %d\n", status);
        return EXIT_FAILURE;
    }

    EXPECT(DISTKV_OK, distkv_scan_next(scan, &found, &lent, NULL, NULL));
    if (!found || lent.len != other.len) {
        fprintf(stderr, "the scan did not go on\n");
        return EXIT_FAILURE;
    }
    distkv_scan_free(scan);
    EXPECT(DISTKV_OK, distkv_future_get_revision(future, NULL));
    distkv_future_free(future);

    use(thin);

    bool existed = false;
    EXPECT(DISTKV_OK, distkv_client_delete(client, key, NULL, &existed));
    EXPECT(DISTKV_OK, distkv_node_close(node));
    distkv_client_free(client);
    distkv_node_free(node);
    return existed ? EXIT_SUCCESS : EXIT_FAILURE;
}
