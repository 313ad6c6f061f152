/* Replays the scripts of tests/conformance through the C interface. That folder's README.md says what their words mean and
 * what is printed.
 *
 *   main.c        finds the scripts, plays each, and counts
 *   stage.c       one script: its steps, and its nodes, clients and calls by name
 *   calls.c       one call, from its verb to what it came to
 *   keys.c        the verbs for keys, made into calls of distkv.h
 *   transact.c    the `transact` operation
 *   work.c        the `work` operation
 *   coordination.c  the operations for TTLs, leases, locks, elections, jobs and watches
 *   handles.c     the watches, leases, locks and jobs of a script, by name
 *   cluster.c     the verbs for nodes and clients
 *   declared.c    the calls of bindings/api.rs, generated
 *   results.c     their results
 *   arguments.c   the arguments of a call, and the options that most of them become
 *   value.c       values of a script, and whether a result is what was expected
 */

#ifndef DISTKV_CONFORMANCE_RUNNER_H
#define DISTKV_CONFORMANCE_RUNNER_H

#include <pthread.h>
#include <stdbool.h>

#include <cjson/cJSON.h>
#include <distkv.h>

/* Why something failed. Functions that take one answer whether all went well, and write it if not. */
struct why {
    char text[600];
};
bool fail(struct why *why, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* value.c. Results are JSON as well, in which bytes are {"hex": ".."}. */

/* Bytes of their own, to be freed with free(). */
struct data {
    uint8_t *bytes;
    size_t len;
};
bool read_data(const cJSON *value, struct data *data);
cJSON *shown(const uint8_t *bytes, size_t len);
/* Puts in what stands for something else. `directory` makes a path of a name. A new value, or NULL. */
cJSON *resolved(const cJSON *value, const cJSON *saved, const char *(*directory)(void *, const char *),
                void *context, struct why *why);
/* Compares a result with what a script says of it, and saves what it wants saved. */
bool compare(const cJSON *expected, const cJSON *got, cJSON *saved, struct why *why);

/* calls.c */

/* A call, from its arguments to what it came to. */
struct call {
    const char *verb;
    /* What it is for: one of them, or neither. */
    distkv_node *node;
    distkv_client *client;
    /* Whether clients of a node go through the network. */
    bool thin;
    /* Those of its script. */
    struct handles *handles;
    /* Its arguments. What is taken out of them moves to `used`, and what nobody takes is not known. */
    cJSON *with, *used;
    distkv_options *options;
    struct data *data;
    size_t data_count;

    /* Whether it is not waited for at once. Then it has a future or, where there is no such form, a thread. */
    bool begun;
    distkv_future *future;
    void (*take)(struct call *call);
    bool threaded;
    pthread_t thread;

    /* What it came to: one of these, or nothing. */
    distkv_error *error;
    cJSON *value;
    distkv_node *new_node;
    distkv_client *new_client;
    /* Or why it could not be made. */
    bool impossible;
    struct why why;
};

/* A call that has not begun; it takes over `with`. */
struct call *new_call(const char *verb, cJSON *with);
/* Makes it, and waits for it. */
void run(struct call *call);
/* Begins it; `finish` waits for it, and then it is as after `run`. */
void begin(struct call *call);
void finish(struct call *call);
/* Leaves a call to its future; `take` gets the result out of it. */
void leave_to(struct call *call, distkv_future *future, void (*take)(struct call *));
/* Frees it, with what it came to, but for what it opened. */
void free_call(struct call *call);

enum target { CLIENT, NODE, NEITHER };

struct verb {
    const char *name;
    enum target target;
    void (*make)(struct call *call);
    /* Whether the runner uses a form that returns at once. Otherwise a thread stands in for it. */
    bool has_future;
};

/* declared.c. The last one has no name. */
extern const struct verb declared_verbs[];

/* results.c. `keep_` stores the output of a blocking call, and `take_` the result of a future. */
void take_nothing(struct call *call);
void keep_existed(struct call *call, bool result);
void take_existed(struct call *call);
void keep_integer(struct call *call, int64_t result);
void take_integer(struct call *call);
void keep_count(struct call *call, uint64_t result);
void take_count(struct call *call);
void keep_text(struct call *call, distkv_bytes *result);
void take_text(struct call *call);
void keep_json(struct call *call, distkv_bytes *result);
void take_json(struct call *call);

/* arguments.c. What they give lives as long as the call. */

void impossible(struct call *call, const char *what, const char *name);
/* Takes an argument out of those that are left; NULL if there is none. */
cJSON *argument(struct call *call, const char *name);
const char *text(struct call *call, const char *name);
uint64_t number(struct call *call, const cJSON *value);
/* Bytes in any of the forms that a script has for them. */
distkv_slice bytes(struct call *call, const char *name);
distkv_slice slice(struct call *call, const cJSON *value);
const distkv_slice *byte_list(struct call *call, const char *name, size_t *count);
int64_t integer_or(struct call *call, const char *name, int64_t otherwise);
int permission_of(struct call *call, const char *name);
/* Node ids or new nodes, separated by commas. */
const char *node_list(struct call *call, const char *name);
/* Takes `replication_factor` as that of a running cluster. */
void set_target_replication_factor(struct call *call);
/* Makes options of all arguments that are left. Whether the call can be made. */
bool ready(struct call *call);

/* keys.c: each makes the call, or begins it. */
void put(struct call *call);
void get(struct call *call);
void delete(struct call *call);
void get_many(struct call *call);
void put_many(struct call *call);
void send_batch(struct call *call);
void scan(struct call *call);
void update(struct call *call);
void commit(struct call *call);
/* The bytes of each element of a list; or, unless `place` is negative, of that element of each. Free with free(). */
distkv_slice *slices(struct call *call, const cJSON *list, int place);
/* A scanned key, or the key and its value, as scripts expect them. */
cJSON *scanned(distkv_slice key, distkv_slice value, bool keys_only);

/* transact.c */
void transact(struct call *call);

/* work.c */
void work(struct call *call);

/* handles.c */

/* A watch, a lease, a lock or a job. */
struct handle {
    cJSON *name;
    distkv_watch *watch;
    distkv_event *last_event;
    distkv_lease *lease;
    distkv_lock *lock;
    distkv_job *job;
    struct handle *older;
};
struct handles {
    pthread_mutex_t mutex;
    struct handle *newest;
};
enum { WATCH = 1, LEASE = 2, LOCK = 4, JOB = 8 };

void keep_handle(struct call *call, const char *name, struct handle handle);
/* The newest handle with a name. Unless it is one of `kinds`, the call fails and the result is an empty handle. */
struct handle *find_handle(struct call *call, const cJSON *name, int kinds);
uint64_t lease_of(struct call *call, const cJSON *name);
distkv_fence fence_of(struct call *call, const cJSON *name);
void free_handles(struct handles *handles);

/* coordination.c: each makes a blocking call. */
void read_ttl(struct call *call);
void set_ttl(struct call *call);
void create_lease(struct call *call);
void revoke_lease(struct call *call);
void acquire(struct call *call);
void leader(struct call *call);
void release(struct call *call);
void claim(struct call *call);
void ack(struct call *call);
void retry(struct call *call);
void release_job(struct call *call);
void fail_job(struct call *call);
void renew(struct call *call);
void is_lost(struct call *call);
void wait_lost(struct call *call);
void open_watch(struct call *call);
void take_events(struct call *call);
void unwatch(struct call *call);

/* cluster.c: each makes the call, or begins it. */
void close_client(struct call *call);
void node_id(struct call *call);
void node_cluster(struct call *call);
void node_address(struct call *call);
void node_client(struct call *call);
void node_drain(struct call *call);
void node_leave(struct call *call);
void node_departed(struct call *call);
void close_node(struct call *call);
void open_node(struct call *call);
void connect_client(struct call *call);
void write_file(struct call *call);

/* stage.c */
bool play(const cJSON *script, bool thin, struct why *why);

#endif
