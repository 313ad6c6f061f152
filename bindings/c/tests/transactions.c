/* Transactions: concurrent transfers, failures in the body, and the step-wise and asynchronous forms. */

#include <pthread.h>

#include "expect.h"

#define ACCOUNTS 4
#define TRANSFERS 10
#define T(text) distkv_slice_text(text)

static const char *const accounts[ACCOUNTS] = {"bank/0", "bank/1", "bank/2", "bank/3"};
static distkv_client *client;
static distkv_options *options;

static distkv_error *add(const distkv_transaction *tx, const char *account, long amount)
{
    char text[32];
    distkv_bytes *value;
    distkv_error *error = distkv_transaction_get(tx, T(account), NULL, &value);
    if (error != NULL) {
        return error;
    }
    snprintf(text, sizeof text, "%.*s", (int)distkv_bytes_len(value), (const char *)distkv_bytes_data(value));
    distkv_bytes_free(value);
    long balance = strtol(text, NULL, 10);
    snprintf(text, sizeof text, "%ld", balance + amount);
    return distkv_transaction_put(tx, T(account), T(text));
}

/* Worker n moves n + 1 from account n to the next one. */
static distkv_error *transfer(const distkv_transaction *tx, void *user_data)
{
    long worker = *(const long *)user_data;
    distkv_error *error = add(tx, accounts[worker], -(worker + 1));
    return error != NULL ? error : add(tx, accounts[(worker + 1) % ACCOUNTS], worker + 1);
}

static void *work(void *worker)
{
    for (int i = 0; i < TRANSFERS; i++) {
        OK(distkv_transact(client, transfer, worker, options));
    }
    return NULL;
}

/* Whether a key has this value; NULL for an absent key. */
static bool holds(const char *key, const char *expected)
{
    distkv_bytes *value;
    OK(distkv_client_get(client, T(key), options, NULL, &value, NULL));
    bool absent = value == NULL;
    bool equal = taken_is(value, expected != NULL ? expected : "");
    return expected != NULL ? equal : absent;
}

static void concurrent_transfers_lose_no_update(void)
{
    pthread_t threads[ACCOUNTS];
    long workers[ACCOUNTS];
    for (int i = 0; i < ACCOUNTS; i++) {
        OK(distkv_client_put(client, T(accounts[i]), T("100"), options, NULL));
    }
    for (int i = 0; i < ACCOUNTS; i++) {
        workers[i] = i;
        CHECK(pthread_create(&threads[i], NULL, work, &workers[i]) == 0);
    }
    for (int i = 0; i < ACCOUNTS; i++) {
        CHECK(pthread_join(threads[i], NULL) == 0);
    }
    CHECK(holds("bank/0", "130") && holds("bank/1", "90") && holds("bank/2", "90") && holds("bank/3", "90"));
}

static distkv_error *fail(const distkv_transaction *tx, void *user_data)
{
    distkv_transaction *next;
    (void)user_data;
    OK(distkv_transaction_put(tx, T("lost"), T("1")));
    EXPECT(DISTKV_INVALID_ARGUMENT, "distkv_transact", distkv_transaction_commit(tx, &next));
    return distkv_error_new(-3, "insufficient funds");
}

static distkv_error *ignore_a_failed_put(const distkv_transaction *tx, void *user_data)
{
    (void)user_data;
    OK(distkv_transaction_put(tx, T("lost"), T("1")));
    NULL_NAMED("value", distkv_transaction_put(tx, T("other"), (distkv_slice){NULL, 1}));
    return NULL;
}

static void a_failure_commits_nothing(void)
{
    distkv_transaction *tx, *next;
    EXPECT(-3, "insufficient funds", distkv_transact(client, fail, NULL, options));
    NULL_NAMED("value", distkv_transact(client, ignore_a_failed_put, NULL, options));
    NULL_NAMED("body", distkv_transact(client, NULL, NULL, options));
    EXPECT(DISTKV_INVALID_ARGUMENT, "negative", distkv_error_new(DISTKV_OK, "not an error"));

    OK(distkv_client_begin_transaction(client, options, &tx));
    OK(ignore_a_failed_put(tx, NULL));
    NULL_NAMED("value", distkv_transaction_commit(tx, &next));
    distkv_transaction_free(tx);

    OK(distkv_client_begin_transaction(client, options, &tx));
    OK(distkv_transaction_put(tx, T("lost"), T("1")));
    OK(distkv_transaction_abort(tx, &next));
    CHECK(next == NULL);
    EXPECT(DISTKV_CLOSED, "", distkv_transaction_commit(tx, &next));
    distkv_transaction_free(tx);

    OK(distkv_client_begin_transaction(client, options, &tx));
    OK(distkv_transaction_put(tx, T("lost"), T("1")));
    distkv_transaction_free(tx);
    CHECK(holds("lost", NULL));
}

static void a_conflict_returns_the_next_attempt(void)
{
    distkv_transaction *tx, *next;
    distkv_bytes *value;
    OK(distkv_client_begin_transaction(client, options, &tx));
    OK(distkv_transaction_get(tx, T("step"), NULL, &value));
    CHECK(value == NULL);
    OK(distkv_client_put(client, T("step"), T("other"), options, NULL));
    OK(distkv_transaction_put(tx, T("step"), T("first")));
    OK(distkv_transaction_commit(tx, &next));
    CHECK(next != NULL && holds("step", "other"));
    distkv_transaction_free(tx);

    tx = next;
    distkv_future *future = distkv_transaction_get_async(tx, T("step"));
    OK(distkv_future_get_value(future, NULL, &value, NULL));
    CHECK(taken_is(value, "other"));
    distkv_future_free(future);
    OK(distkv_transaction_put(tx, T("step"), T("second")));
    future = distkv_transaction_commit_async(tx);
    distkv_transaction_free(tx);
    OK(distkv_future_get_transaction(future, &next));
    CHECK(next == NULL && holds("step", "second"));
    distkv_future_free(future);
}

int main(void)
{
    distkv_node *node;
    options = distkv_options_new();
    OK(distkv_options_set_timeout_ms(options, 120000));
    distkv_options *partitioned = distkv_options_new();
    OK(distkv_options_set_partitions(partitioned, 8));
    OK(distkv_node_open(partitioned, &node));
    distkv_options_free(partitioned);
    OK(distkv_node_client(node, &client));
    concurrent_transfers_lose_no_update();
    a_failure_commits_nothing();
    a_conflict_returns_the_next_attempt();
    distkv_client_free(client);
    distkv_node_free(node);
    distkv_options_free(options);
    return 0;
}
