/* What a call costs from C, as `python.py` beside this tells it for Python. */

#define _POSIX_C_SOURCE 200809L

#include <distkv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define ROUNDS 40
#define CALLS 2500
#define WRITES 10000

static void check(distkv_error *error)
{
    if (error != NULL) {
        fprintf(stderr, "%s\n", distkv_error_message(error));
        exit(EXIT_FAILURE);
    }
}

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec * 1e9 + (double)time.tv_nsec;
}

static int compare(const void *one, const void *other)
{
    double a = *(const double *)one, b = *(const double *)other;
    return (a > b) - (a < b);
}

/* Nanoseconds that a `get` takes, the value copied. */
static double measure(distkv_client *client, int consistency)
{
    static unsigned char copy[256];
    double rounds[ROUNDS];
    distkv_slice key = distkv_slice_text("key");
    distkv_options *options = distkv_options_new();
    check(distkv_options_set_consistency(options, consistency));
    for (int round = 0; round < ROUNDS; round++) {
        double began = now();
        for (int i = 0; i < CALLS; i++) {
            distkv_bytes *value;
            check(distkv_client_get(client, key, options, NULL, &value, NULL));
            memcpy(copy, distkv_bytes_data(value), distkv_bytes_len(value));
            distkv_bytes_free(value);
        }
        rounds[round] = (now() - began) / CALLS;
    }
    distkv_options_free(options);
    qsort(rounds, ROUNDS, sizeof *rounds, compare);
    return rounds[ROUNDS / 2];
}

static const unsigned char zeros[256];

static distkv_error *put(const distkv_client *client)
{
    return distkv_client_put(client, distkv_slice_text("key"), (distkv_slice){zeros, sizeof zeros}, NULL, NULL);
}

static distkv_error *rewrite(const distkv_transaction *tx, void *unused)
{
    distkv_bytes *value;
    (void)unused;
    check(distkv_transaction_get(tx, distkv_slice_text("key"), NULL, &value));
    distkv_bytes_free(value);
    return distkv_transaction_put(tx, distkv_slice_text("key"), (distkv_slice){zeros, sizeof zeros});
}

static distkv_error *transact(const distkv_client *client)
{
    return distkv_transact(client, rewrite, NULL, NULL);
}

/* Nanoseconds of the process's CPU time for each call. */
static double cpu(const distkv_client *client, distkv_error *(*call)(const distkv_client *))
{
    clock_t began = clock();
    for (int i = 0; i < WRITES; i++) {
        check(call(client));
    }
    return (double)(clock() - began) * 1e9 / CLOCKS_PER_SEC / WRITES;
}

int main(void)
{
    distkv_node *node;
    distkv_client *client;
    check(distkv_node_open(NULL, &node));
    check(distkv_node_client(node, &client));
    printf("{\"put\": %f, ", cpu(client, put));
    printf("\"transaction\": %f, ", cpu(client, transact));
    printf("\"get lease\": %f, ", measure(client, DISTKV_CONSISTENCY_LEASE));
    printf("\"get linearizable\": %f}\n", measure(client, DISTKV_CONSISTENCY_LINEARIZABLE));
    distkv_client_free(client);
    distkv_node_free(node);
    return 0;
}
