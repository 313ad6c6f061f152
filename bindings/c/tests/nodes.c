/* Two nodes in one process are two members of a cluster, and many threads share one client of theirs. */

#include <pthread.h>

#include "expect.h"

#define THREADS 64
#define KEYS 8

static distkv_client *client;
static distkv_options *patience;

/* Puts keys of its own, and finds them again. */
static void *work(void *number)
{
    char name[32];
    for (int i = 0; i < KEYS; i++) {
        distkv_bytes *value = NULL;
        snprintf(name, sizeof name, "%d/%d", *(int *)number, i);
        distkv_slice key = distkv_slice_text(name);
        OK(distkv_client_put(client, key, key, patience, NULL));
        OK(distkv_client_get(client, key, patience, NULL, &value, NULL));
        CHECK(taken_is(value, name));
    }
    return NULL;
}

int main(void)
{
    distkv_node *first = NULL, *second = NULL;
    distkv_client *thin = NULL;
    const char *address = NULL;
    pthread_t threads[THREADS];
    int numbers[THREADS];
    distkv_slice key = distkv_slice_text("63/7");
    distkv_bytes *value = NULL;

    /* For valgrind, under which everything takes longer. */
    patience = distkv_options_new();
    OK(distkv_options_set_timeout_ms(patience, 60000));
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_partitions(options, 4));
    OK(distkv_node_open(options, &first));
    distkv_options_free(options);

    options = distkv_options_new();
    OK(distkv_node_address(first, &address));
    OK(distkv_options_add_join(options, address));
    OK(distkv_options_set(options, "in_memory", "true"));
    OK(distkv_node_open(options, &second));
    distkv_options_free(options);

    OK(distkv_node_client(second, &client));
    for (int i = 0; i < THREADS; i++) {
        numbers[i] = i;
        CHECK(pthread_create(&threads[i], NULL, work, &numbers[i]) == 0);
    }
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    OK(distkv_client_open(address, patience, &thin));
    OK(distkv_client_get(thin, key, patience, NULL, &value, NULL));
    CHECK(taken_is(value, "63/7"));

    /* One ends, and its clients with it; the other one and its own are there. */
    OK(distkv_node_leave(second, 60000));
    OK(distkv_node_close(second));
    EXPECT(DISTKV_CLOSED, "", distkv_client_get(client, key, NULL, NULL, &value, NULL));
    OK(distkv_client_get(thin, key, patience, NULL, &value, NULL));
    CHECK(taken_is(value, "63/7"));

    distkv_client_free(thin);
    distkv_client_free(client);
    distkv_node_free(second);
    distkv_node_free(first);
    distkv_options_free(patience);
    return EXIT_SUCCESS;
}
