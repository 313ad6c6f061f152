/* Makes the calls of everyday.py from C. caller.py describes the arguments and the input. */

#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */

#include <ctype.h>
#include <distkv.h>
#include <hiredis/hiredis.h>
#include <math.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { KEY_BYTES = 12, MANY = 10, MAX_TIMES = 1 << 20, MAX_VALUE_BYTES = 1 << 20 };

enum call { GET, LEASE_GET, GET_MANY, SCAN, COUNT, PUT, TRANSACTION, MIXED };
static const char *const NAMES[] = {"get", "lease_get", "get_many", "scan", "count", "put", "transaction", "mixed"};

struct arguments {
    char text[MANY][KEY_BYTES + 4];
    /* For a scan or a count, the first is the prefix. */
    distkv_slice keys[MANY];
    distkv_slice value;
};

static distkv_client *client;
static distkv_options *lease;
static redisContext *valkey;
static sqlite3 *sqlite;
static sqlite3_stmt *statements[MIXED], *begin, *commit;

static void require(bool holds, const char *message)
{
    if (!holds) {
        fprintf(stderr, "%s\n", message);
        exit(EXIT_FAILURE);
    }
}

static void check(distkv_error *error)
{
    if (error != NULL) {
        require(false, distkv_error_message(error));
    }
}

static distkv_error *swap(const distkv_transaction *transaction, void *data)
{
    const distkv_slice *keys = data;
    distkv_bytes *values[2];
    for (int i = 0; i < 2; i++) {
        check(distkv_transaction_get(transaction, keys[i], NULL, &values[i]));
    }
    for (int i = 0; i < 2; i++) {
        distkv_slice value = {distkv_bytes_data(values[i]), distkv_bytes_len(values[i])};
        check(distkv_transaction_put(transaction, keys[1 - i], value));
        distkv_bytes_free(values[i]);
    }
    return NULL;
}

static void scan_distkv(distkv_slice prefix)
{
    distkv_options *options = distkv_options_new();
    distkv_scan *scan;
    distkv_slice key, value;
    bool found = true;
    check(distkv_options_set_prefix(options, prefix));
    check(distkv_client_scan(client, options, &scan));
    while (found) {
        check(distkv_scan_next(scan, &found, &key, &value, NULL));
    }
    distkv_scan_free(scan);
    distkv_options_free(options);
}

static void call_distkv(enum call call, struct arguments *with)
{
    distkv_bytes *value;
    distkv_answers *answers;
    uint64_t count;
    switch (call) {
    case GET:
    case LEASE_GET:
        check(distkv_client_get(client, with->keys[0], call == GET ? NULL : lease, NULL, &value, NULL));
        require(value != NULL, "distkv has lost a key");
        distkv_bytes_free(value);
        break;
    case GET_MANY:
        check(distkv_client_get_many(client, with->keys, MANY, NULL, &answers));
        distkv_answers_free(answers);
        break;
    case SCAN:
        scan_distkv(with->keys[0]);
        break;
    case COUNT:
        check(distkv_client_count(client, with->keys[0], NULL, &count));
        require(count == 1000, "distkv has a wrong count");
        break;
    case PUT:
        check(distkv_client_put(client, with->keys[0], with->value, NULL, NULL));
        break;
    default:
        check(distkv_transact(client, swap, with->keys, NULL));
    }
}

/* Runs a statement, reads all columns of its rows, and leaves the last one in `last`. */
static size_t run(sqlite3_stmt *statement, const distkv_slice *parameters, uint8_t *last)
{
    size_t length = 0;
    int status;
    for (int i = 0; parameters != NULL && i < sqlite3_bind_parameter_count(statement); i++) {
        sqlite3_bind_blob(statement, i + 1, parameters[i].data, (int)parameters[i].len, SQLITE_STATIC);
    }
    while ((status = sqlite3_step(statement)) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(statement); i++) {
            const void *column = sqlite3_column_blob(statement, i);
            length = (size_t)sqlite3_column_bytes(statement, i);
            if (last != NULL) {
                memcpy(last, column, length);
            }
        }
    }
    require(status == SQLITE_DONE, sqlite3_errmsg(sqlite));
    sqlite3_reset(statement);
    return length;
}

static void call_sqlite(enum call call, struct arguments *with)
{
    static uint8_t values[2][MAX_VALUE_BYTES];
    distkv_slice key = with->keys[0];
    size_t lengths[2];
    switch (call) {
    case SCAN:
    case COUNT:
        with->text[0][key.len] = '~';
        run(statements[call], (distkv_slice[]){key, {key.data, key.len + 1}}, NULL);
        break;
    case PUT:
        run(statements[PUT], (distkv_slice[]){key, with->value}, NULL);
        break;
    case TRANSACTION:
        run(begin, NULL, NULL);
        for (int i = 0; i < 2; i++) {
            lengths[i] = run(statements[GET], &with->keys[i], values[i]);
        }
        for (int i = 0; i < 2; i++) {
            run(statements[PUT], (distkv_slice[]){with->keys[1 - i], {values[i], lengths[i]}}, NULL);
        }
        run(commit, NULL, NULL);
        break;
    default:
        run(statements[call], with->keys, values[0]);
    }
}

static redisReply *checked(void *reply)
{
    require(reply != NULL && ((redisReply *)reply)->type != REDIS_REPLY_ERROR, "Valkey has failed");
    return reply;
}

static void swap_in_valkey(struct arguments *with)
{
    redisReply *values[2];
    freeReplyObject(checked(redisCommand(valkey, "WATCH %s %s", with->text[0], with->text[1])));
    for (int i = 0; i < 2; i++) {
        values[i] = checked(redisCommand(valkey, "GET %s", with->text[i]));
    }
    redisAppendCommand(valkey, "MULTI");
    for (int i = 0; i < 2; i++) {
        redisAppendCommand(valkey, "SET %s %b", with->text[1 - i], values[i]->str, values[i]->len);
        freeReplyObject(values[i]);
    }
    redisAppendCommand(valkey, "EXEC");
    for (int i = 0; i < 4; i++) {
        void *reply = NULL;
        redisGetReply(valkey, &reply);
        freeReplyObject(checked(reply));
    }
}

static void call_valkey(enum call call, struct arguments *with)
{
    if (call == TRANSACTION) {
        swap_in_valkey(with);
    } else if (call == PUT) {
        freeReplyObject(checked(redisCommand(valkey, "SET %s %b", with->text[0], with->value.data, with->value.len)));
    } else {
        freeReplyObject(checked(redisCommand(valkey, "GET %s", with->text[0])));
    }
}

static sqlite3_stmt *prepare(const char *sql)
{
    sqlite3_stmt *statement;
    require(sqlite3_prepare_v2(sqlite, sql, -1, &statement, NULL) == SQLITE_OK, sql);
    return statement;
}

static void open_sqlite(const char *path)
{
    require(sqlite3_open(path, &sqlite) == SQLITE_OK, "cannot open SQLite");
    run(prepare("PRAGMA synchronous=FULL"), NULL, NULL);
    begin = prepare("BEGIN IMMEDIATE");
    commit = prepare("COMMIT");
    statements[GET] = prepare("SELECT value FROM kv WHERE key = ?");
    statements[GET_MANY] = prepare("SELECT key, value FROM kv WHERE key IN (?,?,?,?,?,?,?,?,?,?)");
    statements[SCAN] = prepare("SELECT key, value FROM kv WHERE key >= ? AND key < ?");
    statements[COUNT] = prepare("SELECT count(*) FROM kv WHERE key >= ? AND key < ?");
    statements[PUT] = prepare("REPLACE INTO kv VALUES (?, ?)");
}

/* Chooses the next call and its keys. */
static enum call plan(enum call call, int keys, struct arguments *with)
{
    int count = call == GET_MANY ? MANY : call == TRANSACTION ? 2 : 1;
    for (int i = 0; i < count; i++) {
        int number = call == MIXED ? (int)pow(keys, (double)rand() / RAND_MAX) - 1 : rand() % keys;
        snprintf(with->text[i], sizeof with->text[i], "key/%08d", number);
        with->keys[i] = (distkv_slice){(uint8_t *)with->text[i], KEY_BYTES};
    }
    with->keys[0].len -= call == SCAN ? 2 : call == COUNT ? 3 : 0;
    return call != MIXED ? call : rand() % 100 == 0 ? PUT : LEASE_GET;
}

static long now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000L + time.tv_nsec;
}

static int compare(const void *one, const void *other)
{
    long a = *(const long *)one, b = *(const long *)other;
    return (a > b) - (a < b);
}

static void turn(void (*system)(enum call, struct arguments *), enum call call, long milliseconds, int keys, distkv_slice value)
{
    static long times[MAX_TIMES];
    struct arguments with = {.value = value};
    long start = now(), ended = start;
    size_t count = 0;
    while (count < 3 || (ended < start + milliseconds * 1000000 && count < MAX_TIMES)) {
        enum call chosen = plan(call, keys, &with);
        long began = now();
        system(chosen, &with);
        ended = now();
        times[count++] = ended - began;
    }
    qsort(times, count, sizeof *times, compare);
    printf("%ld %f\n", times[count / 2], 1e9 * (double)count / (double)(ended - start));
    fflush(stdout);
}

int main(int argc, char **argv)
{
    static uint8_t value[MAX_VALUE_BYTES];
    char system[16], name[16];
    long milliseconds;
    int keys;
    size_t value_bytes;
    require(argc == 3, "usage: caller LOCATION PEER");
    srand((unsigned)now());
    for (size_t i = 0; i < sizeof value; i++) {
        value[i] = (uint8_t)rand();
    }
    check(distkv_client_open(argv[1], NULL, &client));
    lease = distkv_options_new();
    check(distkv_options_set_consistency(lease, DISTKV_CONSISTENCY_LEASE));
    if (isdigit((unsigned char)argv[2][0])) {
        valkey = redisConnect("127.0.0.1", atoi(argv[2]));
    } else {
        open_sqlite(argv[2]);
    }
    puts("ready");
    fflush(stdout);
    while (scanf("%15s %15s %ld %d %zu", system, name, &milliseconds, &keys, &value_bytes) == 5) {
        enum call call = GET;
        while (call < MIXED && strcmp(NAMES[call], name) != 0) {
            call++;
        }
        bool is_ours = strcmp(system, "distkv") == 0;
        turn(is_ours ? call_distkv : valkey ? call_valkey : call_sqlite, call, milliseconds, keys, (distkv_slice){value, value_bytes});
    }
    return 0;
}
