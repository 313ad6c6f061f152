/* distkv: a distributed, strongly consistent key-value store inside your process.
 *
 * Generated from bindings/c by `make generate`; do not edit. */

#ifndef DISTKV_H
#define DISTKV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/**
 * @file distkv.h
 * distkv: a strongly consistent, distributed key-value store inside the process that uses it.
 *
 * A process either starts a node, which stores data, votes and serves clients, or connects to remote
 * nodes. Both provide a distkv_client for key-value operations.
 *
 * Errors: a function that can fail returns a distkv_error *, NULL on success; free it with
 * distkv_error_free. After a failure every output argument is zero (NULL, false, 0). Passing NULL for a
 * required pointer returns DISTKV_INVALID_ARGUMENT with the argument's name; it never crashes. With TLS,
 * any call over the network may also return DISTKV_UNAUTHENTICATED or DISTKV_PERMISSION_DENIED.
 *
 * Handles (distkv_options, distkv_node, distkv_client, distkv_scan, distkv_batch, distkv_answers,
 * distkv_transaction, distkv_checks, distkv_lease, distkv_lock, distkv_job, distkv_watch, distkv_event, distkv_future,
 * distkv_bytes, distkv_error) are allocated by the library. Free each exactly once with its _free function,
 * when no other thread is using it; freeing NULL does nothing. Closing does not free: calls on a closed
 * handle return DISTKV_CLOSED, while using a freed handle is undefined behaviour.
 *
 * Futures: calls block until they complete. Their _async forms return a distkv_future immediately, which
 * any thread can wait for, poll, cancel or attach a callback to.
 *
 * Bytes: inputs are copied or read during the call and never retained. The caller frees a returned
 * distkv_bytes. A returned distkv_slice is borrowed from its handle; each function documents the lifetime.
 *
 * Threads: nodes, clients, transactions, leases, locks, jobs, watches and futures are thread-safe. A scan is for
 * one thread at a time. Other handles may be read concurrently, but not while another thread modifies or
 * frees them.
 *
 * fork(): in the child, an inherited node, client, scan, transaction, lease, lock, job, watch or future returns
 * DISTKV_FORKED, and freeing it does nothing, because its threads exist only in the parent. The parent is
 * unaffected and keeps its leases and locks. The child can open its own handles. If the parent had a node
 * on disk open at the fork, the child cannot open one. If it ever had, the child's exit() skips the exit
 * handlers and static destructors that the parent registered. Only fork() is detected, not vfork() or a raw
 * clone(), after which only exec and _exit are allowed anyway.
 *
 * The library installs no signal handlers, never unwinds into the caller (an internal bug returns
 * DISTKV_INTERNAL), and stays loaded after dlclose().
 */

/**
 * Starts a node; see distkv_node_open_v.
 */
#define distkv_node_open(options, node) distkv_node_open_v(DISTKV_API_VERSION, (options), (node))

/**
 * Connects a client; see distkv_client_open_v.
 */
#define distkv_client_open(endpoints, options, client) \
    distkv_client_open_v(DISTKV_API_VERSION, (endpoints), (options), (client))

/**
 * Starts a node asynchronously; see distkv_node_open_async_v.
 */
#define distkv_node_open_async(options) distkv_node_open_async_v(DISTKV_API_VERSION, (options))

/**
 * Connects a client asynchronously; see distkv_client_open_async_v.
 */
#define distkv_client_open_async(endpoints, options) \
    distkv_client_open_async_v(DISTKV_API_VERSION, (endpoints), (options))

/**
 * The version of the ABI this header describes, incremented with every addition. The macros distkv_node_open
 * and distkv_client_open pass it on, so that a library older than the header returns DISTKV_UNSUPPORTED instead
 * of misbehaving.
 */
#define DISTKV_API_VERSION 15

/**
 * No error.
 */
#define DISTKV_OK 0

/**
 * An argument is invalid; the message names it.
 */
#define DISTKV_INVALID_ARGUMENT 1

/**
 * An administrative object does not exist, a lease has ended, or the history that a watch needs is no longer kept.
 * A missing key is not an error.
 */
#define DISTKV_NOT_FOUND 2

/**
 * A conditional write or a check failed, a transaction conflicted until its timeout, a wait for a lock timed out,
 * or the lock of a fence was lost. See distkv_error_revision and distkv_error_failed_check.
 */
#define DISTKV_CONFLICT 3

/**
 * A size or count exceeds its limit; the message gives both.
 */
#define DISTKV_TOO_LARGE 4

/**
 * No quorum or leader was available before the timeout.
 */
#define DISTKV_UNAVAILABLE 5

/**
 * The call timed out after the command had been proposed: the outcome is unknown.
 */
#define DISTKV_TIMEOUT 6

/**
 * A queue or table is full; retry later.
 */
#define DISTKV_OVERLOADED 7

/**
 * The disk is full. Writes resume once space is freed.
 */
#define DISTKV_STORAGE_FULL 8

/**
 * Stored data is corrupt.
 */
#define DISTKV_CORRUPTION 9

/**
 * The caller is not authenticated.
 */
#define DISTKV_UNAUTHENTICATED 10

/**
 * The caller lacks permission for the operation.
 */
#define DISTKV_PERMISSION_DENIED 11

/**
 * The handle was closed.
 */
#define DISTKV_CLOSED 12

/**
 * The handle was created before a fork and used in the child.
 */
#define DISTKV_FORKED 13

/**
 * A blocking function was called inside a callback.
 */
#define DISTKV_WOULD_DEADLOCK 14

/**
 * The peer belongs to another cluster.
 */
#define DISTKV_WRONG_CLUSTER 15

/**
 * The caller cancelled the call; the outcome is unknown.
 */
#define DISTKV_CANCELLED 16

/**
 * The version of the peer or library does not support the operation.
 */
#define DISTKV_UNSUPPORTED 17

/**
 * A bug in distkv.
 */
#define DISTKV_INTERNAL 18

/**
 * The client session expired, so a retry could not be deduplicated.
 */
#define DISTKV_SESSION_EXPIRED 19

/**
 * A read sees every write that was acknowledged before it began: the leader confirms its leadership with a
 * quorum (ReadIndex).
 */
#define DISTKV_CONSISTENCY_LINEARIZABLE 0

/**
 * The leader relies on its lease and skips the quorum check. Linearizable as long as the nodes' clocks run at
 * nearly the same rate.
 */
#define DISTKV_CONSISTENCY_LEASE 1

/**
 * Reads a replica's local state, which may lag; a later read may return older data. Needs no quorum.
 */
#define DISTKV_CONSISTENCY_STALE 2

/**
 * The leader serves reads.
 */
#define DISTKV_PREFER_LEADER 0

/**
 * The in-process replica, or any connected replica, serves reads. It gets the read index from the leader, so
 * the requested consistency level still holds.
 */
#define DISTKV_PREFER_NEAREST 1

/**
 * Permission to get and scan keys.
 */
#define DISTKV_ACCESS_READ 1

/**
 * Permission to put and delete keys.
 */
#define DISTKV_ACCESS_WRITE 2

/**
 * Permission to read and write keys.
 */
#define DISTKV_ACCESS_READWRITE 3

/**
 * Log level: a failure.
 */
#define DISTKV_LOG_ERROR 1

/**
 * Log level: something that needs attention.
 */
#define DISTKV_LOG_WARN 2

/**
 * Log level: a normal event, such as a join or an administrative action.
 */
#define DISTKV_LOG_INFO 3

/**
 * Log level: detail for diagnosis.
 */
#define DISTKV_LOG_DEBUG 4

/**
 * The results of a multi-key call: one per key, change or scanned pair, in order and indexed from 0. Owned by
 * the caller, who frees it with distkv_answers_free; it depends on no other handle. May be read from any
 * thread.
 */
typedef struct distkv_answers distkv_answers;

/**
 * An ordered list of puts and deletes. Owned by the caller, who frees it with distkv_batch_free; it depends on
 * no other handle. Only one thread may modify it at a time.
 */
typedef struct distkv_batch distkv_batch;

/**
 * An immutable buffer that the caller owns and frees with distkv_bytes_free. It stays valid after its client or
 * node is closed or freed.
 */
typedef struct distkv_bytes distkv_bytes;

/**
 * The conditions of distkv_client_commit, indexed from 0 in the order they were added. Owned by the caller, who
 * frees it with distkv_checks_free; it depends on no other handle. Only one thread may modify it at a time.
 */
typedef struct distkv_checks distkv_checks;

/**
 * A client for key-value operations, through an in-process node or over the network. May be used from any
 * number of threads at once.
 */
typedef struct distkv_client distkv_client;

/**
 * The error of a failed call. Owned by the caller, who frees it with distkv_error_free; it depends on no other
 * handle. May be read from any thread.
 */
typedef struct distkv_error distkv_error;

/**
 * A put or delete that a watch delivered. Owned by the caller, who frees it with distkv_event_free; it depends on
 * no other handle. May be read from any thread.
 */
typedef struct distkv_event distkv_event;

/**
 * An asynchronous call and its result. Every _async function returns a future immediately, never NULL, and
 * reports all errors through it, including invalid arguments. Owned by the caller, who frees it with
 * distkv_future_free. May be used from any number of threads at once, and outlives the client, scan or node it
 * came from. It always completes: by the call's timeout, on cancellation, or when its client or node closes.
 * Waits for a lock, a job, an event or the loss of a lease have no timeout by default.
 */
typedef struct distkv_future distkv_future;

/**
 * A claimed job of a queue. By default the library renews the claim in the background. Freeing a job that was not
 * acknowledged retries it. May be used from any number of threads at once.
 */
typedef struct distkv_job distkv_job;

/**
 * A lease. The library renews it in the background until it is revoked or freed, or its client is closed. The keys
 * attached to it are deleted when it ends. May be used from any number of threads at once.
 */
typedef struct distkv_lease distkv_lease;

/**
 * An acquired lock, or the leadership of an election. By default the library renews it in the background. Freeing it
 * releases it. May be used from any number of threads at once.
 */
typedef struct distkv_lock distkv_lock;

/**
 * A node: one member of a cluster, running in this process. May be used from any number of threads
 * at once.
 */
typedef struct distkv_node distkv_node;

/**
 * Options for a node, a client, a call, a scan, a watch, a backup, a restore or cluster tuning. Functions copy
 * the options that they are given, so the caller may change, reuse or free them afterwards. A function ignores
 * settings that do not apply to it, except that a write rejects a TTL, lease or fence that it cannot apply.
 */
typedef struct distkv_options distkv_options;

/**
 * An iterator over a key range, in key order, that reads on demand. Use it from one thread at a time, because
 * each call invalidates the slices from the previous one. Only distkv_scan_close may be called concurrently.
 */
typedef struct distkv_scan distkv_scan;

/**
 * One attempt of a strictly serializable transaction. It buffers writes until the commit, and its reads see
 * them. Once it is committed or aborted, calls on it return DISTKV_CLOSED. May be used from any number of threads
 * at once.
 */
typedef struct distkv_transaction distkv_transaction;

/**
 * The context passed to a distkv_change callback. Owned by the library and valid until the callback returns.
 */
typedef struct distkv_update distkv_update;

/**
 * The changes of a key or prefix, in order per key. It reconnects by itself. May be used from any number of threads
 * at once; each event goes to one of them.
 */
typedef struct distkv_watch distkv_watch;

/**
 * Runs handlers for the jobs of queues until it is stopped. It needs no client until it runs, so it can be created
 * before a signal handler is installed. May be used from any number of threads at once.
 */
typedef struct distkv_worker distkv_worker;

/**
 * A borrowed byte range. The library reads input slices during the call and keeps no pointer to them. Output
 * slices belong to the library, and the function that returns one documents its lifetime. A length of 0 is an
 * empty value; the pointer is then ignored and may be NULL.
 */
typedef struct {
  /**
   * The first byte.
   */
  const uint8_t *data;
  /**
   * The length in bytes.
   */
  size_t len;
} distkv_slice;

/**
 * Computes a key's new value and sets it with distkv_update_put; without that call nothing is written. It may
 * run several times, and only its last result is written. It must return, and not leave by longjmp or a C++
 * exception. `found` says whether the key has a value, and `value` is that value, borrowed until the function
 * returns, empty if there is none; `user_data` is what was passed to distkv_client_update.
 */
typedef void (*distkv_change)(distkv_update *update, bool found, distkv_slice value, void *user_data);

/**
 * A completion callback. It receives the registered user_data, which the library never dereferences. It must
 * return, and not leave by longjmp or a C++ exception.
 */
typedef void (*distkv_callback)(void *user_data);

/**
 * The body of a transaction. Returns NULL to commit, or an error to commit nothing: one from a failed call, or
 * its own from distkv_error_new. The library takes ownership of that error. The function may run several times,
 * so it should have no side effects other than setting `user_data`. It must return, and not leave by longjmp or a
 * C++ exception. `transaction` is valid until it returns; do not commit, abort or free it.
 */
typedef distkv_error *(*distkv_transaction_body)(const distkv_transaction *transaction,
                                                 void *user_data);

/**
 * A part of a key: a text or an integer.
 */
typedef struct {
  /**
   * UTF-8. Ignored for an integer.
   */
  distkv_slice text;
  /**
   * Whether the part is `integer`.
   */
  bool is_integer;
  /**
   * Ignored for a text.
   */
  int64_t integer;
} distkv_key_part;

/**
 * Identifies one acquisition of a lock. A write with a fence is refused once that lock is lost. It is plain data:
 * `key` is the key that stores the lock, `token` is the fencing token, and both may be sent to another process.
 */
typedef struct {
  distkv_slice key;
  uint64_t token;
} distkv_fence;

/**
 * Handles one job, on a thread of the worker. It may block and call the library. It returns NULL to acknowledge the
 * job, or an error to fail the attempt: one from a call or from distkv_error_new, which the library frees. It may
 * instead end the job itself, with a blocking call or distkv_transaction_ack. The job is borrowed until it returns.
 * It must return, and not leave by longjmp, pthread_exit or a C++ exception.
 */
typedef distkv_error *(*distkv_worker_handler)(const distkv_job *job, void *user_data);

/**
 * Receives a log record. `level` is a DISTKV_LOG_ constant; `logger` is "distkv.audit" or names a layer, as in
 * "distkv.node"; `message` is one line with control characters escaped. Both strings are NUL-terminated UTF-8,
 * valid until the callback returns. It must not leave by longjmp or a C++ exception.
 */
typedef void (*distkv_log_callback)(int level,
                                    const char *logger,
                                    const char *message,
                                    void *user_data);

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * The version of the library, such as "0.5.0". The string is static; do not free it. This function will never
 * change. Thread-safe.
 */
const char *distkv_version(void);

/**
 * Creates an application error for a distkv_transaction_body or distkv_worker_handler to return. It is neither
 * retryable nor maybe applied.
 *
 * @param code    A negative number. The library never uses those.
 * @param message UTF-8, NUL-terminated. Copied.
 * @return The error, never NULL; one with DISTKV_INVALID_ARGUMENT if an argument is invalid. Thread-safe.
 */
distkv_error *distkv_error_new(int code,
                               const char *message);

/**
 * The error's code, one of the DISTKV_ constants; a newer library may return one that this header does not
 * know. Negative for an error from distkv_error_new. DISTKV_OK if `error` is NULL. Thread-safe.
 */
int distkv_error_code(const distkv_error *error);

/**
 * Whether the same call may succeed if made again. false if `error` is NULL. Thread-safe.
 */
bool distkv_error_retryable(const distkv_error *error);

/**
 * Whether the change may have been made although the call failed. If false, it was not made and
 * never will be. false if `error` is NULL. Thread-safe.
 */
bool distkv_error_maybe_applied(const distkv_error *error);

/**
 * The current revision, for DISTKV_CONFLICT (0: the key is absent); 0 for all other errors and if `error` is
 * NULL. Thread-safe.
 */
uint64_t distkv_error_revision(const distkv_error *error);

/**
 * The index of the check that failed, for DISTKV_CONFLICT from distkv_client_commit; -1 for all other errors and
 * if `error` is NULL. Thread-safe.
 */
int64_t distkv_error_failed_check(const distkv_error *error);

/**
 * Returns the human-readable message: a lowercase sentence in UTF-8 with name=`value` pairs last,
 * NUL-terminated. Belongs to the error and is valid until that is freed; never NULL; empty if `error` is NULL.
 * Thread-safe.
 */
const char *distkv_error_message(const distkv_error *error);

/**
 * Frees an error, and with it its message. NULL does nothing. No other thread may be using it.
 */
void distkv_error_free(distkv_error *error);

/**
 * Returns a slice that borrows a NUL-terminated string, excluding the NUL. NULL makes an empty slice.
 * Thread-safe.
 */
distkv_slice distkv_slice_text(const char *text);

/**
 * Returns a pointer to the data, valid until the buffer is freed; NULL if `bytes` is NULL. Do not dereference
 * it if the length is 0. Thread-safe.
 */
const uint8_t *distkv_bytes_data(const distkv_bytes *bytes);

/**
 * Returns the length in bytes; 0 if `bytes` is NULL. Thread-safe.
 */
size_t distkv_bytes_len(const distkv_bytes *bytes);

/**
 * Returns the consistency level of the read, one of the DISTKV_CONSISTENCY_ constants: the requested level or
 * stronger; a newer library may return one that this header does not know. -1 if the buffer is not the result
 * of a read, or if `bytes` is NULL. Thread-safe.
 */
int distkv_bytes_consistency(const distkv_bytes *bytes);

/**
 * Frees bytes. NULL does nothing. No other thread may be using them.
 */
void distkv_bytes_free(distkv_bytes *bytes);

/**
 * New options, all at their defaults; never NULL. Free them with distkv_options_free. Thread-safe;
 * the options themselves may be changed by one thread at a time.
 */
distkv_options *distkv_options_new(void);

/**
 * Frees options. NULL does nothing. No other thread may be using them.
 */
void distkv_options_free(distkv_options *options);

/**
 * Sets a node or client option by name, replacing any earlier value.
 *
 * @param name  A key of the `distkv serve` config file, such as "memory_limit". For a
 *              client: "secret", "secret_file", the "tls_" settings, "token", "cluster_name", or "timeout", which
 *              applies to opening it and becomes the default for its operations.
 * @param value The value as text: "true" or "false", a number, seconds ("0.5"), a size ("512MiB"), addresses
 *              separated by commas, a string or a path. It is copied. Ranges are validated on opening.
 * @return NULL, or DISTKV_INVALID_ARGUMENT for a malformed value or an unknown name; the message then lists
 * the known names. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set(distkv_options *options,
                                 const char *name,
                                 const char *value);

/**
 * Node: the address to listen on, "IP:PORT"; port 0 picks a free port. Default: "127.0.0.1:0". The string
 * is copied, and validated when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_listen(distkv_options *options,
                                        const char *listen);

/**
 * Node: the address that other nodes and clients connect to, "HOST:PORT". Default: the listen address. The
 * string is copied, and validated when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_advertise(distkv_options *options,
                                           const char *advertise);

/**
 * Node: the directory for its identity, log and data. Default: none; data is kept in memory and lost when
 * the node stops, which a cluster member must confirm with the option "in_memory". The path is copied and need not be UTF-8.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_data_dir(distkv_options *options,
                                          const char *data_dir);

/**
 * Node: adds the address, "HOST:PORT", of a member of the cluster to join. Default: none; a node without
 * data bootstraps a new cluster. The string is copied, and validated when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_add_join(distkv_options *options,
                                      const char *address);

/**
 * Node: its failure zone (rack, data centre). Two replicas of a partition share a zone only if no other
 * zone is available. Default: none. The string is copied.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_zone(distkv_options *options,
                                      const char *zone);

/**
 * Node: its relative share of the data, 0.01 to 100. Default: 1.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_weight(distkv_options *options, double weight);

/**
 * Node: bytes of memory for caches and memtables, or for all data if there is no data directory. 16 MiB to
 * 1 TiB. Default: 512 MiB, at most a quarter of the cgroup's limit.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_memory_limit(distkv_options *options,
                                              uint64_t bytes);

/**
 * Node: bytes that the Raft logs of all its replicas may use. 64 MiB to 1 TiB. Default: 1 GiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_log_budget(distkv_options *options, uint64_t bytes);

/**
 * Node: bytes reserved for recovery from a full disk, at most a sixteenth of the file system. 0, or 1 MiB
 * to 1 TiB. Default: 256 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_disk_reserve(distkv_options *options,
                                              uint64_t bytes);

/**
 * Node: the rate limit for sending snapshots, in bytes per second. 1 MiB to just below 4 GiB. Default: 16
 * MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_snapshot_rate(distkv_options *options,
                                               uint64_t bytes_per_second);

/**
 * Node: the rate limit for background disk writes, in bytes per second. 1 MiB to 16 GiB. Default: 256 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_compaction_rate(distkv_options *options,
                                                 uint64_t bytes_per_second);

/**
 * Node: milliseconds between Raft heartbeats, 10 to a third of the election timeout; keep it above the
 * round trip between nodes. Default: a quarter of the election timeout. Checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_heartbeat_interval_ms(distkv_options *options,
                                                       uint32_t interval_ms);

/**
 * Node: milliseconds that followers wait for a silent leader before they may elect another, 100 to
 * 10,000. Default: 1,000. Checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_election_timeout_ms(distkv_options *options, uint32_t timeout_ms);

/**
 * Tuning: the maximum number of concurrent replica moves to one node, 1 to 64. Default: unchanged (1 in a
 * new cluster).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_moves_per_node(distkv_options *options,
                                                uint32_t moves);

/**
 * Tuning: each node's rate limit for sending replicas, in bytes per second, 1 MiB to just below 4 GiB. A
 * node's own snapshot rate applies if it is lower, or if this is 0. Default: unchanged (0 in a new
 * cluster).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_move_rate(distkv_options *options,
                                           uint64_t bytes_per_second);

/**
 * Tuning: pauses rebalancing. Moves in flight finish, and no new ones start. Default: unchanged (false in
 * a new cluster).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_paused(distkv_options *options,
                                        bool paused);

/**
 * Tuning: milliseconds after which an unreachable node is declared dead and its replicas are rebuilt on
 * other nodes, 1,000 to 86,400,000. Default: unchanged (300,000 in a new cluster).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_dead_node_timeout_ms(distkv_options *options,
                                                      uint64_t timeout_ms);

/**
 * Tuning: if at least this fraction of the nodes is unreachable at once, none is declared dead. 0.001 to
 * 1.001, rounded to thousandths; 1.001 disables the check. Default: unchanged (0.5 in a new cluster).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_max_dead_fraction(distkv_options *options,
                                                   double fraction);

/**
 * The timeout, in milliseconds and at least 1, of the call that is given these options: opening a node
 * (default: 60,000), opening a client (default: 5,000) or a client operation. The timeout that a client
 * was opened with is the default for its operations.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_timeout_ms(distkv_options *options,
                                            uint32_t timeout_ms);

/**
 * Node: create a cluster once this many nodes are up, every address to join answers, and none belongs to a
 * cluster. Give all nodes the same value and addresses. Default: not set.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_bootstrap_expect(distkv_options *options,
                                                  uint32_t nodes);

/**
 * Node: whether to bootstrap a new cluster if none of the join addresses belongs to one. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_bootstrap(distkv_options *options,
                                           bool bootstrap);

/**
 * Node: the number of partitions at bootstrap, a power of two from 1 to 4096. Setting it turns automatic splits
 * off in a new cluster. Default: auto for a new cluster, otherwise the cluster's value.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_partitions(distkv_options *options,
                                            uint32_t partitions);

/**
 * Node: the number of replicas per partition at bootstrap, 1 to 9; distkv_client_rescale changes it later.
 * Default: 3 for a new cluster, otherwise the cluster's value.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_replication_factor(distkv_options *options,
                                                    uint32_t replication_factor);

/**
 * Node: the number of virtual nodes on the ring for a node of weight 1, 1 to 4096; fixed at bootstrap.
 * Default: 64 for a new cluster, otherwise the cluster's value.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_vnodes(distkv_options *options,
                                        uint32_t vnodes);

/**
 * Node: the feature level of a new cluster. 19 by default; 18 admits nodes of 0.4.0.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_feature_level(distkv_options *options, uint32_t level);

/**
 * Call: a put or delete is done only if the key has this revision; an absent key has revision 0. Otherwise it
 * returns DISTKV_CONFLICT, with the current revision (distkv_error_revision). A multi-key call returns
 * DISTKV_INVALID_ARGUMENT. Default: unconditional.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_if_revision(distkv_options *options,
                                             uint64_t revision);

/**
 * Call: a put is done only if the key is absent; the same as distkv_options_set_if_revision with 0. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_if_absent(distkv_options *options,
                                           bool if_absent);

/**
 * Call or scan: the consistency level of reads, one of the DISTKV_CONSISTENCY_ constants. Default:
 * DISTKV_CONSISTENCY_LINEARIZABLE.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_consistency(distkv_options *options, int consistency);

/**
 * Call or scan: which replica serves reads, one of the DISTKV_PREFER_ constants. Any replica may serve a stale
 * read. Default: DISTKV_PREFER_LEADER.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_prefer(distkv_options *options,
                                        int prefer);

/**
 * Scan or watch: only keys with this prefix (copied, at most 16 KiB, empty for all keys). The start and end of a
 * scan narrow it further. Cannot be combined with the key of a watch. Default for a scan: all keys.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_prefix(distkv_options *options,
                                        distkv_slice prefix);

/**
 * Scan: inclusive start of the range (copied, at most 16 KiB, empty for unbounded). The key need not exist.
 * Default: unbounded.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_start(distkv_options *options,
                                       distkv_slice start);

/**
 * Scan: exclusive end of the range (copied, at most 16 KiB, empty for unbounded). The key need not exist. The
 * range is empty unless the end is greater than the start. Default: unbounded.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_end(distkv_options *options,
                                     distkv_slice end);

/**
 * Scan: continue after this key, in the direction of the scan (copied, at most 16 KiB, empty for none). Give the
 * last key of one page to get the next. Default: none.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_after(distkv_options *options,
                                       distkv_slice after);

/**
 * Scan: use descending key order. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_reverse(distkv_options *options, bool reverse);

/**
 * Scan: maximum number of pairs; 0 for none, UINT64_MAX for no limit. Default: no limit.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_limit(distkv_options *options, uint64_t limit);

/**
 * Scan: return keys only, with empty values. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_keys_only(distkv_options *options, bool keys_only);

/**
 * Starts a node and blocks until it is a member of a cluster and can serve. Call it as
 * distkv_node_open(options, &node), which passes the version.
 *
 * @param api_version DISTKV_API_VERSION at compile time.
 * @param options     The node's settings; NULL for the defaults: a node in memory, on a free port of the
 *                    loopback interface, that bootstraps a cluster. Read during the call only.
 * @param node        Receives the node, NULL on failure. Stop it with distkv_node_close, free it with
 *                    distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (a setting out of range, an address or directory in use, settings
 * that differ from the cluster's), DISTKV_WRONG_CLUSTER, DISTKV_UNAVAILABLE (no member to join responded in
 * time), DISTKV_CORRUPTION, DISTKV_STORAGE_FULL, DISTKV_UNSUPPORTED (the library is older than the header),
 * DISTKV_INTERNAL. A failure leaves nothing running. Thread-safe.
 */
distkv_error *distkv_node_open_v(uint32_t api_version,
                                 const distkv_options *options,
                                 distkv_node **node);

/**
 * Asynchronous form of distkv_node_open. Call it as distkv_node_open_async(options), which passes the version.
 * The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_node returns its result. Thread-safe.
 */
distkv_future *distkv_node_open_async_v(uint32_t api_version,
                                        const distkv_options *options);

/**
 * Takes the result of distkv_node_open_async. Blocks until the future is complete. A node that is never taken
 * is closed when the future is freed.
 *
 * @param node Receives the node, NULL on failure. Stop it with distkv_node_close, free it with
 *             distkv_node_free.
 * @return As distkv_node_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_node(const distkv_future *future,
                                     distkv_node **node);

/**
 * The node's id: 16 hexadecimal digits, NUL-terminated.
 *
 * @param id Receives the text. It belongs to the node and is valid until distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_id(const distkv_node *node, const char **id);

/**
 * The id of the cluster the node belongs to: 32 hexadecimal digits, NUL-terminated.
 *
 * @param cluster Receives the text. It belongs to the node and is valid until distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_cluster(const distkv_node *node, const char **cluster);

/**
 * The address advertised to other nodes and clients: "HOST:PORT", NUL-terminated.
 *
 * @param address Receives the text. It belongs to the node and is valid until distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_address(const distkv_node *node, const char **address);

/**
 * The address of /metrics, /livez and /readyz: "IP:PORT", NUL-terminated.
 *
 * @param address Receives the text, or NULL without the option "http_listen". It belongs to the node and is
 *                valid until distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_http_address(const distkv_node *node,
                                       const char **address);

/**
 * Returns the node's metrics in the Prometheus text format, with or without "http_listen".
 *
 * @param text Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *             distkv_bytes_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_node_metrics(const distkv_node *node, distkv_bytes **text);

/**
 * Asynchronous form of distkv_node_metrics.
 *
 * @return A future, never NULL; distkv_future_get_text returns its result. Thread-safe.
 */
distkv_future *distkv_node_metrics_async(const distkv_node *node);

/**
 * Creates an in-process client of this node.
 *
 * @param client Receives the client, NULL on failure. Each call makes one more handle, to be freed with
 *               distkv_client_free, before or after the node; once the node is closed, calls on it return
 *               DISTKV_CLOSED.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_client(const distkv_node *node,
                                 distkv_client **client);

/**
 * Moves the replicas and the vote of an ephemeral node to other members, and blocks for up to "drain_timeout". Call
 * it when the program is told to stop, but not in a signal handler. The node's clients keep working, and it gets no
 * data until it is closed. Idempotent.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT (it is not ephemeral), DISTKV_TIMEOUT (with the reason; the drain
 * continues), DISTKV_UNAVAILABLE (it is the last member), DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_node_drain(const distkv_node *node);

/**
 * Asynchronous form of distkv_node_drain. Cancelling the future stops only the wait.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_node_drain_async(const distkv_node *node);

/**
 * Decommissions the node, and blocks until its replicas have moved and it is no longer a member. Close and free
 * it afterwards. Its id can never rejoin; with an empty directory it starts as a new node.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit. After DISTKV_TIMEOUT the node continues to
 *                   leave; call again to keep waiting.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as when no node would remain to hold its replicas),
 * DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED,
 * DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_node_leave(const distkv_node *node,
                                uint32_t timeout_ms);

/**
 * Asynchronous form of distkv_node_leave. The future is complete once the node is no longer a member, however
 * long that takes; cancelling it stops only the wait.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_node_leave_async(const distkv_node *node);

/**
 * Blocks until the node is no longer a member of its cluster, because it has left or was removed. Close and
 * free it afterwards.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
 * @param departed   Receives whether it is no longer a member, false on timeout and on failure.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED. Thread-safe.
 */
distkv_error *distkv_node_wait_departed(const distkv_node *node,
                                        uint32_t timeout_ms,
                                        bool *departed);

/**
 * Asynchronous form of distkv_node_wait_departed. The future is complete, without an error, once the node is no
 * longer a member.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_node_wait_departed_async(const distkv_node *node);

/**
 * Stops the node and blocks until all acknowledged writes are on disk and its threads have exited. Calls in
 * flight end; later ones on this handle return DISTKV_CLOSED. The handle must still be freed. Closing twice is
 * not an error; a second close waits for the first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK (inside a callback: nothing is
 * closed), or a shutdown error (the node is closed regardless). Thread-safe.
 */
distkv_error *distkv_node_close(const distkv_node *node);

/**
 * Frees a node, and closes it first if it is still open, as distkv_node_close would; shutdown errors are
 * printed. NULL does nothing; neither does a node created before a fork, in the child. No other thread may be
 * using the handle.
 */
void distkv_node_free(distkv_node *node);

/**
 * Connects a client to a cluster and blocks until a member has answered. Call it as
 * distkv_client_open(endpoints, options, &client), which passes the version.
 *
 * @param api_version DISTKV_API_VERSION at compile time.
 * @param endpoints   Member addresses, "HOST:PORT", several separated by commas; NUL-terminated. The client
 *                    discovers the other members. Or a URL with settings, "distkv://HOST:PORT?tls_dir=DIR", or a
 *                    directory that starts with "/" or "./", which is opened shared. Read during the call only.
 * @param options     The client's settings, NULL for the defaults. Read during the call only.
 * @param client      Receives the client, NULL on failure. Free it with distkv_client_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (an address that does not parse), DISTKV_UNAVAILABLE (no member
 * responded in time), DISTKV_UNAUTHENTICATED (a certificate or token was rejected), DISTKV_PERMISSION_DENIED,
 * DISTKV_UNSUPPORTED (the library is older than the header), DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_open_v(uint32_t api_version,
                                   const char *endpoints,
                                   const distkv_options *options,
                                   distkv_client **client);

/**
 * Asynchronous form of distkv_client_open. Call it as distkv_client_open_async(endpoints, options), which
 * passes the version. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
 */
distkv_future *distkv_client_open_async_v(uint32_t api_version,
                                          const char *endpoints,
                                          const distkv_options *options);

/**
 * Takes the result of distkv_client_open_async or distkv_client_snapshot_async. Blocks until the future is complete.
 *
 * @param client Receives the client, NULL on failure. Free it with distkv_client_free.
 * @return As distkv_client_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_client(const distkv_future *future,
                                       distkv_client **client);

/**
 * Sets the value of a key, and blocks until the write is committed by a quorum of the key's replicas.
 *
 * @param key      1 byte to 16 KiB. Borrowed for the call.
 * @param value    0 bytes to 8 MiB. Borrowed for the call.
 * @param options  Call options (timeout, if_revision, ttl, lease, fence), NULL for the client's defaults. Read
 *                 during the call only.
 * @param revision Receives the value's revision, 0 on failure. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE, DISTKV_UNAVAILABLE,
 * DISTKV_TIMEOUT, DISTKV_OVERLOADED, DISTKV_STORAGE_FULL, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED, DISTKV_SESSION_EXPIRED, DISTKV_INTERNAL. Nothing is written with DISTKV_CONFLICT (the key does
 * not have the revision if_revision, or the lock of the fence is lost) and DISTKV_NOT_FOUND (the lease has ended).
 * Thread-safe.
 */
distkv_error *distkv_client_put(const distkv_client *client,
                                distkv_slice key,
                                distkv_slice value,
                                const distkv_options *options,
                                uint64_t *revision);

/**
 * Asynchronous form of distkv_client_put. Returns as soon as the key and the value are copied. The arguments
 * are the same.
 *
 * @return A future, never NULL; distkv_future_get_revision returns its result. Thread-safe.
 */
distkv_future *distkv_client_put_async(const distkv_client *client,
                                       distkv_slice key,
                                       distkv_slice value,
                                       const distkv_options *options);

/**
 * Reads the value of a key. By default the read is linearizable: it sees every write acknowledged before the
 * call. An absent key is not an error.
 *
 * @param key      1 byte to 16 KiB. Borrowed for the call.
 * @param options  Call options (timeout, consistency, prefer), NULL for the client's defaults. Read during the
 *                 call only.
 * @param found    Receives whether the key has a value, false on failure. May be NULL.
 * @param value    Receives the value, NULL if the key is absent and on failure; an empty value is not NULL.
 *                 distkv_bytes_consistency returns its consistency level. Free it with distkv_bytes_free.
 * @param revision Receives the revision that wrote the value, 0 if the key is absent and on failure. May be
 *                 NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE, DISTKV_UNAVAILABLE,
 * DISTKV_TIMEOUT, DISTKV_OVERLOADED, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED,
 * DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_get(const distkv_client *client,
                                distkv_slice key,
                                const distkv_options *options,
                                bool *found,
                                distkv_bytes **value,
                                uint64_t *revision);

/**
 * Asynchronous form of distkv_client_get, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_value returns its result. Thread-safe.
 */
distkv_future *distkv_client_get_async(const distkv_client *client,
                                       distkv_slice key,
                                       const distkv_options *options);

/**
 * Removes a key, and blocks until the delete is committed by a quorum of the key's replicas. An absent key is
 * not an error.
 *
 * @param key     1 byte to 16 KiB. Borrowed for the call.
 * @param options Call options (timeout, if_revision, fence), NULL for the client's defaults. Read during the
 *                call only.
 * @param existed Receives whether the key had a value, false on failure. May be NULL.
 * @return As distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_delete(const distkv_client *client,
                                   distkv_slice key,
                                   const distkv_options *options,
                                   bool *existed);

/**
 * Asynchronous form of distkv_client_delete, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
 */
distkv_future *distkv_client_delete_async(const distkv_client *client,
                                          distkv_slice key,
                                          const distkv_options *options);

/**
 * Closes a client: calls in flight end with DISTKV_CLOSED or DISTKV_CANCELLED, later ones on this handle return
 * DISTKV_CLOSED. The handle must still be freed. Its watches end, and its leases and locks are no longer renewed,
 * so they expire. Other clients and the in-process node are unaffected. Closing twice is not an error; a second
 * close waits for the first, except inside a callback.
 *
 * Only a client from distkv_client_open_store also closes its node, and returns the result of distkv_node_close.
 * Inside a callback it stays open and returns DISTKV_WOULD_DEADLOCK.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, or in the last process of a shared store the result of
 * distkv_node_close. Thread-safe.
 */
distkv_error *distkv_client_close(const distkv_client *client);

/**
 * Frees a client, and closes it first if it is still open. NULL does nothing; neither does a client created
 * before a fork, in the child. No other thread may be using the handle.
 */
void distkv_client_free(distkv_client *client);

/**
 * Sets the new value; the last call within a callback wins. An invalid value, such as one above 8 MiB, makes
 * distkv_client_update fail without writing. Call it only on the callback's thread.
 *
 * @param value 0 bytes to 8 MiB. Copied.
 */
void distkv_update_put(distkv_update *update,
                       distkv_slice value);

/**
 * Atomic read-modify-write: reads a key, calls `change`, and writes the result if the key is unchanged. Retries
 * conflicts within the call's timeout. Blocks until the write is committed by a quorum.
 *
 * @param key       1 byte to 16 KiB. Borrowed for the call.
 * @param change    The function. It is called on the calling thread, and may use the client itself.
 * @param user_data Passed to it. May be NULL.
 * @param options   Call options (timeout, ttl or keep_ttl), NULL for the client's defaults.
 *                  Read during the call only.
 * @param revision  Receives the revision of the new value; 0 if the function set none, and on failure. May be
 *                  NULL.
 * @return As distkv_client_put; DISTKV_CONFLICT after 1000 conflicts, or if conflicts last until the timeout.
 * Thread-safe.
 */
distkv_error *distkv_client_update(const distkv_client *client,
                                   distkv_slice key,
                                   distkv_change change,
                                   void *user_data,
                                   const distkv_options *options,
                                   uint64_t *revision);

/**
 * Asynchronous form of distkv_client_update, with the additional argument `release`. Copies the key before it
 * returns. `change` runs on the callback thread (see distkv_future_on_ready), where it may block but delays
 * other callbacks. Library calls that would block return DISTKV_WOULD_DEADLOCK there.
 *
 * @param release Called exactly once with `user_data` when it is no longer needed, however the call ends;
 *                `change` may still be running after distkv_future_cancel. Runs on the same thread as `change`,
 *                or on the calling thread before this returns if the call is rejected. May be NULL.
 * @return A future, never NULL; distkv_future_get_revision returns its result. Thread-safe.
 */
distkv_future *distkv_client_update_async(const distkv_client *client,
                                          distkv_slice key,
                                          distkv_change change,
                                          distkv_callback release,
                                          void *user_data,
                                          const distkv_options *options);

/**
 * Creates a scan across all partitions, in bytewise key order; iterate with distkv_scan_next. Each page of
 * about a thousand pairs comes from a point-in-time view of a partition; different pages use different views. A
 * value above 1 MiB, or above 128 KiB with 64 partitions, is fetched separately and may be newer than its page.
 * A key that exists throughout the scan is returned exactly once, despite concurrent writes. Does not block:
 * nothing is read before the first distkv_scan_next.
 *
 * @param options The scan's settings (prefix, start, end, after, reverse, limit, keys_only; consistency,
 *                prefer; timeout, which applies to each distkv_scan_next), NULL for all keys. Read during the call
 *                only.
 * @param scan    Receives the scan, NULL on failure. Free it with distkv_scan_free, before or after the client;
 *                once that is closed, distkv_scan_next returns DISTKV_CLOSED as soon as it needs another page.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_scan(const distkv_client *client,
                                 const distkv_options *options,
                                 distkv_scan **scan);

/**
 * Returns the next pair of a scan. Blocks when it must fetch a page.
 *
 * The key and value are borrowed; do not free them. They are valid until the next distkv_scan_next on this scan
 * or distkv_scan_free, even if the scan, client or node is closed.
 *
 * @param found    Receives whether there was one more pair; false once the scan is exhausted and on failure.
 * @param key      Receives the key, borrowed; empty if there is none. May be NULL.
 * @param value    Receives the value, borrowed; empty if there is no pair, and in a keys-only scan. May be
 *                 NULL.
 * @param revision Receives the revision that wrote the value, 0 if there is none. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_OVERLOADED,
 * DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_CORRUPTION,
 * DISTKV_INTERNAL. After a failure it may be called again, and resumes at the
 * same position. For one thread at a time; others wait.
 */
distkv_error *distkv_scan_next(const distkv_scan *scan,
                               bool *found,
                               distkv_slice *key,
                               distkv_slice *value,
                               uint64_t *revision);

/**
 * Returns the buffered pairs of a scan, about a thousand, or blocks to fetch the next page. It may be mixed
 * with distkv_scan_next, and invalidates the slices that function returned.
 *
 * @param answers Receives the pairs, in order, NULL on failure; empty only at the end of the scan.
 *                distkv_answers_key, distkv_answers_value and distkv_answers_revision read them. Free them with
 *                distkv_answers_free.
 * @return As distkv_scan_next. For one thread at a time.
 */
distkv_error *distkv_scan_next_many(const distkv_scan *scan,
                                    distkv_answers **answers);

/**
 * Asynchronous form of distkv_scan_next_many. Wait for it to complete before starting another. Pairs that are
 * not taken are returned by the next call.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. For one thread at a time.
 */
distkv_future *distkv_scan_next_many_async(const distkv_scan *scan);

/**
 * Closes a scan early: nothing more is read, and later calls of distkv_scan_next return DISTKV_CLOSED; one in
 * flight completes normally. The handle must still be freed. Closing twice is not an error.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_scan_close(const distkv_scan *scan);

/**
 * Frees a scan, and closes it first if it is still open; slices borrowed from it become invalid. NULL does
 * nothing; neither does a scan created before a fork, in the child. No other thread may be using the handle.
 */
void distkv_scan_free(distkv_scan *scan);

/**
 * Opens a store in a directory: a node in this process, and a client over it. Closing or freeing the client stops
 * the node. Without TLS, on loopback it serves only this OS user and root.
 *
 * @param data_dir The directory, which is created if it is missing. NUL-terminated; need not be UTF-8. Borrowed
 *                 for the call.
 * @param options  The node's settings, NULL for the defaults. Read during the call only.
 * @param client   Receives the client, NULL on failure. Free it with distkv_client_free.
 * @return As distkv_node_open. Thread-safe.
 */
distkv_error *distkv_client_open_store(const char *data_dir,
                                       const distkv_options *options,
                                       distkv_client **client);

/**
 * Asynchronous form of distkv_client_open_store, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
 */
distkv_future *distkv_client_open_store_async(const char *data_dir, const distkv_options *options);

/**
 * Opens a store that other processes of this machine may open in the same way, and blocks until it serves. One
 * of them runs the node, and another takes over when that one closes its client or dies. Without TLS, on
 * loopback it serves only this OS user and root.
 *
 * @param data_dir The directory, which is created if it is missing. NUL-terminated; need not be UTF-8. Borrowed
 *                 for the call.
 * @param options  The node's settings, which apply while this process runs it; NULL for the defaults. Read
 *                 during the call only.
 * @param client   Receives the client, NULL on failure. Free it with distkv_client_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as a directory that is open and not shared), DISTKV_UNAVAILABLE
 * (the host did not answer within the start timeout), or another error of distkv_node_open. Thread-safe.
 */
distkv_error *distkv_client_open_shared(const char *data_dir,
                                        const distkv_options *options,
                                        distkv_client **client);

/**
 * Asynchronous form of distkv_client_open_shared, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
 */
distkv_future *distkv_client_open_shared_async(const char *data_dir, const distkv_options *options);

/**
 * Returns the number of results. 0 if `answers` is NULL. Thread-safe.
 */
size_t distkv_answers_len(const distkv_answers *answers);

/**
 * Returns the error of one result, as the single-key call would report it. Each call allocates a new error;
 * free it with distkv_error_free.
 *
 * @param index Zero-based index of the result.
 * @return NULL if the key was read or the change was made; else what distkv_client_get, distkv_client_put or
 * distkv_client_delete return; DISTKV_INVALID_ARGUMENT also if `answers` is NULL or the index is out of range.
 * Thread-safe.
 */
distkv_error *distkv_answers_error(const distkv_answers *answers,
                                   size_t index);

/**
 * Fails unless every key was read or changed. Only a call with distkv_options_set_by_partition can succeed for
 * some keys and fail for others; it then returns NULL, so call this or distkv_answers_error afterwards.
 *
 * @return NULL, or a new error for the first failed result. If other writes may have been applied, it says so, and a
 * retryable one becomes DISTKV_TIMEOUT. DISTKV_INVALID_ARGUMENT if `answers` is NULL. Thread-safe.
 */
distkv_error *distkv_answers_check(const distkv_answers *answers);

/**
 * Returns the key of a scan result; empty for other results. Borrowed; do not free it. Valid until
 * distkv_answers_free. Thread-safe.
 */
distkv_slice distkv_answers_key(const distkv_answers *answers, size_t index);

/**
 * Returns whether a read found the key; always true for scan results. false for an absent key, a change, an
 * error, and if the index is out of range. Thread-safe.
 */
bool distkv_answers_found(const distkv_answers *answers,
                          size_t index);

/**
 * The value of a key that was read; empty wherever distkv_answers_found is false, and in a keys-only scan.
 * Borrowed; do not free it. Valid until distkv_answers_free, also when the client or node is gone. Thread-safe.
 */
distkv_slice distkv_answers_value(const distkv_answers *answers,
                                  size_t index);

/**
 * The revision of the value that was read or put; 0 for an absent key, a delete, an error, and if the index is
 * out of range. Thread-safe.
 */
uint64_t distkv_answers_revision(const distkv_answers *answers,
                                 size_t index);

/**
 * Returns whether a deleted key existed; false for other results. Thread-safe.
 */
bool distkv_answers_existed(const distkv_answers *answers, size_t index);

/**
 * Returns the consistency level of the read, one of the DISTKV_CONSISTENCY_ constants: the requested level or
 * stronger; a newer library may return one that this header does not know. -1 wherever distkv_answers_found is
 * false, and for scan results. Thread-safe.
 */
int distkv_answers_consistency(const distkv_answers *answers,
                               size_t index);

/**
 * Frees the results and invalidates the slices borrowed from them. NULL does nothing. No other thread may be
 * using them. The first time that a process frees results with a failure that it has not asked for, it gets a warning.
 */
void distkv_answers_free(distkv_answers *answers);

/**
 * Reads many keys. They are read at one instant, unless the read is stale or has
 * distkv_options_set_by_partition. Absent and duplicate keys are allowed.
 *
 * @param keys    `count` keys, each 1 byte to 16 KiB. The array and what it points to are borrowed for the
 *                call. May be NULL if `count` is 0.
 * @param count   How many keys: 0 to 10,000.
 * @param options Call options (timeout, consistency, prefer, by_partition), NULL for the client's defaults. Read
 *                during the call only.
 * @param answers Receives one result per key, in order, NULL on failure. Free it with distkv_answers_free.
 * @return NULL; DISTKV_INVALID_ARGUMENT (such as an empty key, or if_revision among the options), DISTKV_TOO_LARGE
 * (also for more than 256 MiB of values), or as distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_get_many(const distkv_client *client,
                                     const distkv_slice *keys,
                                     size_t count,
                                     const distkv_options *options,
                                     distkv_answers **answers);

/**
 * Asynchronous form of distkv_client_get_many. Returns as soon as the keys are copied. The arguments are the
 * same.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
 */
distkv_future *distkv_client_get_many_async(const distkv_client *client,
                                            const distkv_slice *keys,
                                            size_t count,
                                            const distkv_options *options);

/**
 * Sets the values of many keys, and blocks until each write is committed by a quorum. Equivalent to
 * distkv_client_batch with only puts. A ttl, lease or keep_ttl in the options applies to every key.
 *
 * @param keys    `count` keys, each 1 byte to 16 KiB. The array and what it points to are borrowed for the
 *                call. May be NULL if `count` is 0.
 * @param values  The value of each of them, 0 bytes to 8 MiB. Borrowed in the same way.
 * @param count   Number of pairs: 0 to 10,000, and 16 MiB in total, counting 64 bytes of overhead per pair.
 * @param options Call options (timeout, by_partition), NULL for the client's defaults. Read during the call only.
 * @param answers Receives one result per key, in order, NULL on failure: distkv_answers_revision has the
 *                revision of its value. Free it with distkv_answers_free.
 * @return As distkv_client_batch; DISTKV_INVALID_ARGUMENT also for an empty key. Thread-safe.
 */
distkv_error *distkv_client_put_many(const distkv_client *client,
                                     const distkv_slice *keys,
                                     const distkv_slice *values,
                                     size_t count,
                                     const distkv_options *options,
                                     distkv_answers **answers);

/**
 * Asynchronous form of distkv_client_put_many. Returns as soon as the keys and values are copied. The arguments
 * are the same.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
 */
distkv_future *distkv_client_put_many_async(const distkv_client *client,
                                            const distkv_slice *keys,
                                            const distkv_slice *values,
                                            size_t count,
                                            const distkv_options *options);

/**
 * Creates an empty batch; never NULL. Free it with distkv_batch_free. Thread-safe.
 */
distkv_batch *distkv_batch_new(void);

/**
 * Adds a put to a batch. Nothing is sent yet.
 *
 * @param key   1 byte to 16 KiB. Copied.
 * @param value 0 bytes to 8 MiB. Copied.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE (the key, the value, or the
 * batch, which holds up to 10,000 changes, and 16 MiB counting 64 bytes of overhead per change); the batch is
 * unchanged on failure. For one thread at a time.
 */
distkv_error *distkv_batch_put(distkv_batch *batch,
                               distkv_slice key,
                               distkv_slice value);

/**
 * Adds a delete to a batch. Nothing is sent yet.
 *
 * @param key 1 byte to 16 KiB. Copied.
 * @return As distkv_batch_put.
 */
distkv_error *distkv_batch_delete(distkv_batch *batch, distkv_slice key);

/**
 * Appends an addition to a key's integer, as by distkv_transaction_add. Such a batch needs distkv_client_commit,
 * whose result for it is that of a put.
 *
 * @param key 1 byte to 16 KiB. Copied.
 * @param by  May be negative.
 * @return As distkv_batch_put.
 */
distkv_error *distkv_batch_add(distkv_batch *batch,
                               distkv_slice key,
                               int64_t by);

/**
 * Frees a batch. NULL does nothing. No other thread may be using it.
 */
void distkv_batch_free(distkv_batch *batch);

/**
 * Applies a batch, and blocks until each change is committed by a quorum. The changes are applied in order, all
 * or none, unless the call has distkv_options_set_by_partition. Conditions, TTLs, leases and fences need distkv_client_commit.
 *
 * @param batch   The changes; there may be none. Read during the call only, and not changed: it may be added
 *                to, sent again, or freed.
 * @param options Call options (timeout, by_partition), NULL for the client's defaults. Read during the call only.
 * @param answers Receives one result per change, in order, NULL on failure: distkv_answers_revision has the
 *                revision of a put, distkv_answers_existed whether a deleted key existed. Free it
 *                with distkv_answers_free.
 * @return NULL; DISTKV_INVALID_ARGUMENT (such as if_revision among the options), DISTKV_TOO_LARGE, or as
 * distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_batch(const distkv_client *client,
                                  const distkv_batch *batch,
                                  const distkv_options *options,
                                  distkv_answers **answers);

/**
 * Asynchronous form of distkv_client_batch, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
 */
distkv_future *distkv_client_batch_async(const distkv_client *client,
                                         const distkv_batch *batch,
                                         const distkv_options *options);

/**
 * Runs a function in a transaction and commits its writes atomically. After a conflict it runs the function
 * again, until the timeout. For an asynchronous transaction, use distkv_client_begin_transaction.
 *
 * @param body      The function. It is called on the calling thread.
 * @param user_data Passed to it. May be NULL.
 * @param options   Call options (timeout, which covers all attempts), NULL for the client's defaults. Read during
 *                  the call only.
 * @return NULL if it committed; the error that `body` returned; or as distkv_transaction_commit. Thread-safe.
 */
distkv_error *distkv_transact(const distkv_client *client,
                              distkv_transaction_body body,
                              void *user_data,
                              const distkv_options *options);

/**
 * Begins the first attempt of a transaction whose retry loop the caller runs. End it with
 * distkv_transaction_commit or distkv_transaction_abort. Does not block.
 *
 * @param options     Call options (timeout, which covers all attempts), NULL for the client's defaults. Read
 *                    during the call only.
 * @param transaction Receives the transaction, NULL on failure. Free it with distkv_transaction_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as a condition or a weaker consistency among the options),
 * DISTKV_CLOSED, DISTKV_FORKED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_begin_transaction(const distkv_client *client,
                                              const distkv_options *options,
                                              distkv_transaction **transaction);

/**
 * Reads a key in a transaction. An absent key is not an error.
 *
 * @param key   1 byte to 16 KiB. Borrowed for the call.
 * @param found Receives whether the key has a value, false on failure. May be NULL.
 * @param value Receives the value, NULL if the key is absent and on failure; an empty value is not NULL. Free it
 *              with distkv_bytes_free.
 * @return As distkv_client_get; DISTKV_TOO_LARGE also above the limits of a transaction. Return the error from
 * the body, or abort the transaction. Thread-safe.
 */
distkv_error *distkv_transaction_get(const distkv_transaction *transaction,
                                     distkv_slice key,
                                     bool *found,
                                     distkv_bytes **value);

/**
 * Asynchronous form of distkv_transaction_get, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_value returns its result, with revision 0. Thread-safe.
 */
distkv_future *distkv_transaction_get_async(const distkv_transaction *transaction,
                                            distkv_slice key);

/**
 * Reads many keys in a transaction.
 *
 * @param keys    `count` keys, each 1 byte to 16 KiB. Borrowed for the call. May be NULL if `count` is 0.
 * @param count   How many keys: 0 to 10,000.
 * @param answers Receives one result per key, in order, NULL on failure. There are no per-key errors, and
 *                revisions are 0. Free it with distkv_answers_free.
 * @return As distkv_transaction_get.
 */
distkv_error *distkv_transaction_get_many(const distkv_transaction *transaction,
                                          const distkv_slice *keys,
                                          size_t count,
                                          distkv_answers **answers);

/**
 * Asynchronous form of distkv_transaction_get_many, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
 */
distkv_future *distkv_transaction_get_many_async(const distkv_transaction *transaction,
                                                 const distkv_slice *keys,
                                                 size_t count);

/**
 * Reads a whole key range in a transaction. The commit conflicts if a key in the part that was read has been
 * added, changed or deleted since.
 *
 * @param options The scan's settings (prefix, start, end, after, reverse, limit, keys_only), NULL for all keys.
 *                Read during the call only.
 * @param answers Receives all pairs, in order, NULL on failure. distkv_answers_key and distkv_answers_value read
 *                them; revisions are 0. Free it with distkv_answers_free.
 * @return As distkv_transaction_get.
 */
distkv_error *distkv_transaction_scan(const distkv_transaction *transaction,
                                      const distkv_options *options,
                                      distkv_answers **answers);

/**
 * Asynchronous form of distkv_transaction_scan, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
 */
distkv_future *distkv_transaction_scan_async(const distkv_transaction *transaction,
                                             const distkv_options *options);

/**
 * Buffers a put until the commit. Does not block.
 *
 * @param key   1 byte to 16 KiB. Copied.
 * @param value 0 bytes to 8 MiB. Copied.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE, DISTKV_CLOSED, DISTKV_FORKED. After a failure the
 * commit fails too. Thread-safe.
 */
distkv_error *distkv_transaction_put(const distkv_transaction *transaction,
                                     distkv_slice key,
                                     distkv_slice value);

/**
 * Buffers a delete until the commit. Does not block.
 *
 * @param key 1 byte to 16 KiB. Copied.
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_delete(const distkv_transaction *transaction, distkv_slice key);

/**
 * Adds to a key's integer at the commit, without reading it, so transactions that only add to a key do not
 * conflict. An absent key counts as 0, and the key keeps its TTL or lease. The commit returns
 * DISTKV_INVALID_ARGUMENT if the value is no integer or the sum overflows. Does not block.
 *
 * @param key 1 byte to 16 KiB. Copied.
 * @param by  May be negative.
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_add(const distkv_transaction *transaction,
                                     distkv_slice key,
                                     int64_t by);

/**
 * Commits a transaction from distkv_client_begin_transaction. The handle must still be freed.
 *
 * @param next Receives NULL if the transaction committed, and on failure. After a conflict it receives the next
 *             attempt: repeat the reads and writes on it, and free it with distkv_transaction_free.
 * @return As distkv_client_put; DISTKV_CONFLICT if conflicts last until the timeout; the error of an earlier failed write. Thread-safe.
 */
distkv_error *distkv_transaction_commit(const distkv_transaction *transaction,
                                        distkv_transaction **next);

/**
 * Asynchronous form of distkv_transaction_commit. The transaction may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_get_transaction returns its result. Thread-safe.
 */
distkv_future *distkv_transaction_commit_async(const distkv_transaction *transaction);

/**
 * Ends a transaction from distkv_client_begin_transaction without writing, and checks that its reads were
 * consistent. Call it before acting on a failure that depends on those reads. The handle must still be freed.
 *
 * @param next Receives NULL if the reads were consistent, and on failure. Otherwise it receives the next attempt,
 *             as from distkv_transaction_commit.
 * @return As distkv_client_get; DISTKV_CONFLICT if conflicts last until the timeout. Thread-safe.
 */
distkv_error *distkv_transaction_abort(const distkv_transaction *transaction,
                                       distkv_transaction **next);

/**
 * Asynchronous form of distkv_transaction_abort. The transaction may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_get_transaction returns its result. Thread-safe.
 */
distkv_future *distkv_transaction_abort_async(const distkv_transaction *transaction);

/**
 * Takes the result of distkv_transaction_commit_async or distkv_transaction_abort_async. Blocks until the future
 * is complete.
 *
 * @param next Receives the next attempt after a conflict, otherwise NULL. Free it with distkv_transaction_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_transaction(const distkv_future *future,
                                            distkv_transaction **next);

/**
 * Frees a transaction without blocking. If no commit was started, nothing is written. NULL does nothing; neither
 * does a transaction created before a fork, in the child. No other thread may be using the handle.
 */
void distkv_transaction_free(distkv_transaction *transaction);

/**
 * Creates an empty list of checks; never NULL. Free it with distkv_checks_free. Thread-safe.
 */
distkv_checks *distkv_checks_new(void);

/**
 * Adds a check that a key has a revision.
 *
 * @param key      1 byte to 16 KiB. Copied.
 * @param revision The expected revision; 0 for an absent key.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE; after a failure, a commit with this list fails too.
 * distkv_client_commit validates the list as a whole. For one thread at a time.
 */
distkv_error *distkv_checks_revision(distkv_checks *checks,
                                     distkv_slice key,
                                     uint64_t revision);

/**
 * Adds a check that a key is absent.
 *
 * @param key 1 byte to 16 KiB. Copied.
 * @return As distkv_checks_revision.
 */
distkv_error *distkv_checks_absent(distkv_checks *checks, distkv_slice key);

/**
 * Adds a check that a range holds no keys except those that revision checks of the same commit name.
 *
 * @param start Inclusive, at most 16 KiB, empty for unbounded. Copied.
 * @param end   Exclusive, at most 16 KiB, empty for unbounded. Copied.
 * @return As distkv_checks_revision.
 */
distkv_error *distkv_checks_range(distkv_checks *checks,
                                  distkv_slice start,
                                  distkv_slice end);

/**
 * Adds a range check for all keys with a prefix.
 *
 * @param prefix At most 16 KiB, empty for all keys. Copied.
 * @return As distkv_checks_revision.
 */
distkv_error *distkv_checks_prefix(distkv_checks *checks, distkv_slice prefix);

/**
 * Frees a list of checks. NULL does nothing. No other thread may be using it.
 */
void distkv_checks_free(distkv_checks *checks);

/**
 * Applies all writes atomically, across partitions, if all checks hold.
 *
 * @param checks  Up to 10,000 key checks and 256 range checks; there may be none. Read during the call only.
 * @param writes  The puts, deletes and adds; there may be none. Read during the call only.
 * @param options Call options (timeout, fence), NULL for the client's defaults. Read during the call only.
 * @param answers Receives one result per write, as from distkv_client_batch but without per-key errors; NULL on
 *                failure. Free it with distkv_answers_free. May be NULL.
 * @return As distkv_client_put; DISTKV_CONFLICT if a check fails, in
 * which case nothing is written and distkv_error_failed_check has its index. Thread-safe.
 */
distkv_error *distkv_client_commit(const distkv_client *client,
                                   const distkv_checks *checks,
                                   const distkv_batch *writes,
                                   const distkv_options *options,
                                   distkv_answers **answers);

/**
 * Asynchronous form of distkv_client_commit, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
 */
distkv_future *distkv_client_commit_async(const distkv_client *client,
                                          const distkv_checks *checks,
                                          const distkv_batch *writes,
                                          const distkv_options *options);

/**
 * Takes a snapshot: a client whose gets, scans and counts read the state of all keys at one instant during this
 * call. It holds no lock, has no limit on the keys that are read, and refuses writes.
 *
 * The nodes keep the values that are replaced meanwhile, so free it after its use. It also ends with `client`,
 * after 10 minutes without a read, and if a node that holds a part of it stops. In the last two cases its reads
 * return DISTKV_UNAVAILABLE.
 *
 * @param options  Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param snapshot Receives the snapshot, NULL on failure. Free it with distkv_client_free.
 * @return As distkv_client_get; DISTKV_OVERLOADED also if too many snapshots are open. Thread-safe.
 */
distkv_error *distkv_client_snapshot(const distkv_client *client,
                                     const distkv_options *options,
                                     distkv_client **snapshot);

/**
 * Asynchronous form of distkv_client_snapshot, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
 */
distkv_future *distkv_client_snapshot_async(const distkv_client *client,
                                            const distkv_options *options);

/**
 * Joins parts into a key, such as "tickets/acme/#b42/". No text can reach into another part, and integers sort by
 * value. The result is also the prefix of all keys that begin with these parts, and of no others.
 *
 * @param parts `count` parts. Borrowed for the call.
 * @param key   Receives the key, NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. Thread-safe.
 */
distkv_error *distkv_make_key(const distkv_key_part *parts,
                              size_t count,
                              distkv_bytes **key);

/**
 * Reads one part of a key that distkv_make_key has made.
 *
 * @param key     Borrowed for the call.
 * @param index   Counted from 0.
 * @param found   Receives whether the key has that many parts, false on failure. May be NULL.
 * @param text    Receives the part if it is a text, otherwise NULL. Free it with distkv_bytes_free. May be NULL.
 * @param integer Receives the part if it is an integer, otherwise 0. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT for any other key, DISTKV_TOO_LARGE. Thread-safe.
 */
distkv_error *distkv_key_part_at(distkv_slice key,
                                 size_t index,
                                 bool *found,
                                 distkv_bytes **text,
                                 int64_t *integer);

/**
 * Call: distkv_client_put writes a key that is deleted after this many milliseconds, from 1 to 100 years. The put
 * validates it, and rejects it together with a lease. So do distkv_client_put_many and distkv_client_update. An increment
 * sets the TTL only if the key has no expiry. Other calls that write values return
 * DISTKV_INVALID_ARGUMENT. Default: the key does not expire, even if it had a TTL before.
 *
 * Worker: how long a claim outlasts a worker that has crashed; at least 100. Default: 30 s.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_ttl_ms(distkv_options *options,
                                        uint64_t ttl_ms);

/**
 * Like distkv_batch_put, for a key that is deleted `ttl_ms` milliseconds after the commit. Only
 * distkv_client_commit accepts such a batch, and it validates the TTL.
 *
 * @return As distkv_batch_put.
 */
distkv_error *distkv_batch_put_ttl(distkv_batch *batch,
                                   distkv_slice key,
                                   distkv_slice value,
                                   uint64_t ttl_ms);

/**
 * Like distkv_transaction_put, for a key that is deleted `ttl_ms` milliseconds after the commit.
 *
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_put_ttl(const distkv_transaction *transaction,
                                         distkv_slice key,
                                         distkv_slice value,
                                         uint64_t ttl_ms);

/**
 * Call: whether the key of a put, put_many, update or increment keeps its TTL or lease, or becomes permanent. Keeping
 * cannot be combined with a TTL or lease. Default: true for an update or increment without a TTL, otherwise false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_keep_ttl(distkv_options *options,
                                          bool keep_ttl);

/**
 * Like distkv_batch_put, for a key that keeps its TTL or lease. Only distkv_client_commit accepts such a batch.
 *
 * @return As distkv_batch_put.
 */
distkv_error *distkv_batch_put_keep_ttl(distkv_batch *batch,
                                        distkv_slice key,
                                        distkv_slice value);

/**
 * Like distkv_transaction_put, for a key that keeps its TTL or lease.
 *
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_put_keep_ttl(const distkv_transaction *transaction,
                                              distkv_slice key,
                                              distkv_slice value);

/**
 * Reads an integer, and buffers its sum with `by`; see distkv_client_increment. The key keeps its TTL or lease unless
 * keep_ttl is false. After a failure the commit fails too.
 *
 * @param key     1 byte to 16 KiB. Borrowed for the call.
 * @param options Call options (ttl or keep_ttl), or NULL. Read during the call only.
 * @param value   Receives the sum, 0 on failure. May be NULL.
 * @return As distkv_transaction_get and distkv_client_increment. Thread-safe.
 */
distkv_error *distkv_transaction_increment(const distkv_transaction *transaction,
                                           distkv_slice key,
                                           int64_t by,
                                           const distkv_options *options,
                                           int64_t *value);

/**
 * Asynchronous form of distkv_transaction_increment. If it has not completed before the commit, or was
 * cancelled, the commit returns DISTKV_INVALID_ARGUMENT and writes nothing.
 *
 * @return A future, never NULL; distkv_future_get_integer returns its result. Thread-safe.
 */
distkv_future *distkv_transaction_increment_async(const distkv_transaction *transaction,
                                                  distkv_slice key,
                                                  int64_t by,
                                                  const distkv_options *options);

/**
 * Reads the time until a key expires. An absent key is not an error.
 *
 * @param key          1 byte to 16 KiB. Borrowed for the call.
 * @param options      Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param found        Receives whether the key exists, false on failure. May be NULL.
 * @param remaining_ms Receives the remaining time of the key or of its lease; UINT64_MAX if it does not expire; 0
 *                     if it is absent and on failure. May be NULL.
 * @param leased       Receives whether the key is attached to a lease, false on failure. May be NULL.
 * @param revision     Receives the key's revision, 0 if it is absent and on failure. May be NULL.
 * @return As distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_ttl(const distkv_client *client,
                                distkv_slice key,
                                const distkv_options *options,
                                bool *found,
                                uint64_t *remaining_ms,
                                bool *leased,
                                uint64_t *revision);

/**
 * Asynchronous form of distkv_client_ttl, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_ttl returns its result. Thread-safe.
 */
distkv_future *distkv_client_ttl_async(const distkv_client *client,
                                       distkv_slice key,
                                       const distkv_options *options);

/**
 * Takes the result of distkv_client_ttl_async. Blocks until the future is complete. The outputs are those of
 * distkv_client_ttl.
 *
 * @return As distkv_client_ttl; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_ttl(const distkv_future *future,
                                    bool *found,
                                    uint64_t *remaining_ms,
                                    bool *leased,
                                    uint64_t *revision);

/**
 * Sets or renews the TTL of a key. Its value and revision stay, and watches get no event. An absent key is not an
 * error.
 *
 * @param key     1 byte to 16 KiB. Borrowed for the call.
 * @param ttl_ms  Milliseconds from now, from 1 to 100 years.
 * @param options Call options (timeout, if_revision), NULL for the client's defaults. Read during the call only.
 * @param existed Receives whether the key exists, false on failure. May be NULL.
 * @return As distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_set_ttl(const distkv_client *client,
                                    distkv_slice key,
                                    uint64_t ttl_ms,
                                    const distkv_options *options,
                                    bool *existed);

/**
 * Asynchronous form of distkv_client_set_ttl, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
 */
distkv_future *distkv_client_set_ttl_async(const distkv_client *client,
                                           distkv_slice key,
                                           uint64_t ttl_ms,
                                           const distkv_options *options);

/**
 * Removes the TTL of a key, so that it does not expire. The arguments are those of distkv_client_set_ttl.
 *
 * @return As distkv_client_set_ttl.
 */
distkv_error *distkv_client_clear_ttl(const distkv_client *client,
                                      distkv_slice key,
                                      const distkv_options *options,
                                      bool *existed);

/**
 * Asynchronous form of distkv_client_clear_ttl, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
 */
distkv_future *distkv_client_clear_ttl_async(const distkv_client *client,
                                             distkv_slice key,
                                             const distkv_options *options);

/**
 * Creates a lease.
 *
 * @param ttl_ms  How long it lasts without renewal, in milliseconds; at least 100.
 * @param options Options (timeout, manual renewal), NULL for the defaults. Read during the call only.
 * @param lease   Receives the lease, NULL on failure. Free it with distkv_lease_free, before the client.
 * @return As distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_lease(const distkv_client *client,
                                  uint64_t ttl_ms,
                                  const distkv_options *options,
                                  distkv_lease **lease);

/**
 * Asynchronous form of distkv_client_lease, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_lease returns its result. Thread-safe.
 */
distkv_future *distkv_client_lease_async(const distkv_client *client,
                                         uint64_t ttl_ms,
                                         const distkv_options *options);

/**
 * Takes the result of distkv_client_lease_async. Blocks until the future is complete. A lease that is never taken
 * is revoked in the background when the future is freed.
 *
 * @param lease Receives the lease, NULL on failure. Free it with distkv_lease_free.
 * @return As distkv_client_lease; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_lease(const distkv_future *future,
                                      distkv_lease **lease);

/**
 * Returns the id of a lease, which any client of the cluster may use. 0 if `lease` is NULL. Thread-safe.
 */
uint64_t distkv_lease_id(const distkv_lease *lease);

/**
 * Returns the TTL that a lease was created with, in milliseconds. 0 if `lease` is NULL. Thread-safe.
 */
uint64_t distkv_lease_ttl_ms(const distkv_lease *lease);

/**
 * Call: distkv_client_put attaches the key to the lease with this id (distkv_lease_id), and returns
 * DISTKV_NOT_FOUND if that has ended. Cannot be combined with a TTL. So does distkv_client_put_many; other calls that
 * write values return DISTKV_INVALID_ARGUMENT. Default: no lease, even if the key had one before.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_lease(distkv_options *options,
                                       uint64_t lease_id);

/**
 * Like distkv_batch_put, and attaches the key to a lease. Only distkv_client_commit accepts such a batch; it
 * returns DISTKV_NOT_FOUND if the lease has ended.
 *
 * @return As distkv_batch_put.
 */
distkv_error *distkv_batch_put_lease(distkv_batch *batch,
                                     distkv_slice key,
                                     distkv_slice value,
                                     uint64_t lease_id);

/**
 * Like distkv_transaction_put, and attaches the key to a lease. The commit returns DISTKV_NOT_FOUND if the lease
 * has ended.
 *
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_put_lease(const distkv_transaction *transaction,
                                           distkv_slice key,
                                           distkv_slice value,
                                           uint64_t lease_id);

/**
 * Returns whether a lease may have ended: no renewal was confirmed for a whole TTL, it was revoked, or its client
 * was closed. Once true, it stays true. true also if `lease` is NULL, and in a forked child. Never blocks.
 * Thread-safe.
 */
bool distkv_lease_is_lost(const distkv_lease *lease);

/**
 * Blocks until distkv_lease_is_lost is true.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
 * @param lost       Receives whether it is lost, false on timeout and on failure. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK. Thread-safe.
 */
distkv_error *distkv_lease_wait_lost(const distkv_lease *lease, uint32_t timeout_ms, bool *lost);

/**
 * Asynchronous form of distkv_lease_wait_lost, without a time limit. Cancel the future to stop waiting.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_lease_wait_lost_async(const distkv_lease *lease);

/**
 * Restarts the TTL of a lease; see distkv_options_set_manual_renewal.
 *
 * @return As distkv_client_put; DISTKV_NOT_FOUND if the lease may have been lost.
 */
distkv_error *distkv_lease_renew(const distkv_lease *lease);

/**
 * Asynchronous form of distkv_lease_renew.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_lease_renew_async(const distkv_lease *lease);

/**
 * Ends a lease, and blocks until its keys are deleted. The handle must still be freed. Revoking twice is not an
 * error.
 *
 * @return As distkv_client_put.
 */
distkv_error *distkv_lease_revoke(const distkv_lease *lease);

/**
 * Asynchronous form of distkv_lease_revoke. The lease may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_lease_revoke_async(const distkv_lease *lease);

/**
 * Ends the lease with this id, which any process may have created, and blocks until its keys are deleted. A lease
 * that has already ended is not an error.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return As distkv_client_lease.
 */
distkv_error *distkv_client_revoke_lease(const distkv_client *client,
                                         uint64_t lease_id,
                                         const distkv_options *options);

/**
 * Asynchronous form of distkv_client_revoke_lease, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_revoke_lease_async(const distkv_client *client,
                                                uint64_t lease_id,
                                                const distkv_options *options);

/**
 * Frees a lease. Unless distkv_lease_revoke or its asynchronous form was called, it revokes the lease first and
 * blocks for up to the client's timeout; inside a callback it revokes in the background. If that fails, the lease
 * expires. NULL does nothing; neither does a lease created before a fork, in the child. No other thread may be
 * using the handle.
 */
void distkv_lease_free(distkv_lease *lease);

/**
 * Acquires a lock, and blocks while another holder has it. Locks are not reentrant.
 *
 * @param name    The lock is stored in the key "_locks/NAME". Borrowed for the call.
 * @param ttl_ms  How long it lasts without renewal, in milliseconds; at least 100.
 * @param wait_ms Maximum wait in milliseconds; 0 for no limit. distkv_client_try_lock does not wait.
 * @param lock    Receives the lock, NULL on failure. Free it with distkv_lock_free, before the client.
 * @return As distkv_client_put; DISTKV_CONFLICT if the wait timed out.
 * Thread-safe.
 */
distkv_error *distkv_client_lock(const distkv_client *client,
                                 distkv_slice name,
                                 uint64_t ttl_ms,
                                 uint32_t wait_ms,
                                 distkv_lock **lock);

/**
 * Asynchronous form of distkv_client_lock, with the same arguments. Cancel the future to stop waiting; freeing it
 * does not.
 *
 * @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
 */
distkv_future *distkv_client_lock_async(const distkv_client *client,
                                        distkv_slice name,
                                        uint64_t ttl_ms,
                                        uint32_t wait_ms);

/**
 * Like distkv_client_lock, with options.
 *
 * @param options Options (label, manual renewal), NULL for the defaults. Read during the call only.
 * @return As distkv_client_lock.
 */
distkv_error *distkv_client_lock_with(const distkv_client *client,
                                      distkv_slice name,
                                      uint64_t ttl_ms,
                                      uint32_t wait_ms,
                                      const distkv_options *options,
                                      distkv_lock **lock);

/**
 * Asynchronous form of distkv_client_lock_with, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
 */
distkv_future *distkv_client_lock_with_async(const distkv_client *client,
                                             distkv_slice name,
                                             uint64_t ttl_ms,
                                             uint32_t wait_ms,
                                             const distkv_options *options);

/**
 * Acquires a lock if it is free. `name` and `ttl_ms` are as for distkv_client_lock.
 *
 * @param lock Receives the lock; NULL if another holder has it, which is not an error, and on failure. Free it with
 *             distkv_lock_free, before the client.
 * @return As distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_try_lock(const distkv_client *client,
                                     distkv_slice name,
                                     uint64_t ttl_ms,
                                     distkv_lock **lock);

/**
 * Asynchronous form of distkv_client_try_lock, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
 */
distkv_future *distkv_client_try_lock_async(const distkv_client *client,
                                            distkv_slice name,
                                            uint64_t ttl_ms);

/**
 * Like distkv_client_try_lock, with options.
 *
 * @param options Options (label, manual renewal), NULL for the defaults. Read during the call only.
 * @return As distkv_client_try_lock.
 */
distkv_error *distkv_client_try_lock_with(const distkv_client *client,
                                          distkv_slice name,
                                          uint64_t ttl_ms,
                                          const distkv_options *options,
                                          distkv_lock **lock);

/**
 * Asynchronous form of distkv_client_try_lock_with, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
 */
distkv_future *distkv_client_try_lock_with_async(const distkv_client *client,
                                                 distkv_slice name,
                                                 uint64_t ttl_ms,
                                                 const distkv_options *options);

/**
 * Takes the result of distkv_client_lock_async, distkv_client_try_lock_async or distkv_client_campaign_async.
 * Blocks until the future is complete. A lock that is never taken is released in the background when the future is
 * freed.
 *
 * @param lock Receives the lock; NULL if distkv_client_try_lock_async found it held, and on failure. Free it with
 *             distkv_lock_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_lock(const distkv_future *future,
                                     distkv_lock **lock);

/**
 * Returns the fencing token of a lock, which is higher for each later holder. 0 if `lock` is NULL. Thread-safe.
 */
uint64_t distkv_lock_token(const distkv_lock *lock);

/**
 * Returns the fence of a lock. Its key is borrowed, and valid until distkv_lock_free. If `lock` is NULL, the fence
 * is empty and every write with it fails. Thread-safe.
 */
distkv_fence distkv_lock_fence(const distkv_lock *lock);

/**
 * Call: distkv_client_put, distkv_client_delete and distkv_client_commit write only while the lock of this fence
 * (copied) is held, and otherwise return DISTKV_CONFLICT. Other calls that write keys return
 * DISTKV_INVALID_ARGUMENT; in a transaction, use distkv_transaction_fence. Default: no fence.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE; after a failure, writes with these options fail too.
 * For one thread at a time.
 */
distkv_error *distkv_options_set_fence(distkv_options *options,
                                       distkv_fence fence);

/**
 * Makes the commit of a transaction depend on a lock. If the lock is lost by then, the commit returns
 * DISTKV_CONFLICT and is not retried. Does not block.
 *
 * @param fence Copied.
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_fence(const distkv_transaction *transaction,
                                       distkv_fence fence);

/**
 * Returns whether a lock may have been lost: no renewal was confirmed for a whole TTL, it was released, or its
 * client was closed. Once true, it stays true. true also if `lock` is NULL, and in a forked child. The lock can be
 * lost right after this returns false, so protect writes with its fence. Never blocks. Thread-safe.
 */
bool distkv_lock_is_lost(const distkv_lock *lock);

/**
 * Blocks until distkv_lock_is_lost is true.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
 * @param lost       Receives whether it is lost, false on timeout and on failure. May be NULL.
 * @return As distkv_lease_wait_lost.
 */
distkv_error *distkv_lock_wait_lost(const distkv_lock *lock, uint32_t timeout_ms, bool *lost);

/**
 * Asynchronous form of distkv_lock_wait_lost, without a time limit. Cancel the future to stop waiting.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_lock_wait_lost_async(const distkv_lock *lock);

/**
 * Restarts the TTL of a lock; see distkv_options_set_manual_renewal.
 *
 * @return As distkv_client_put; DISTKV_CONFLICT if the lock may have been lost.
 */
distkv_error *distkv_lock_renew(const distkv_lock *lock);

/**
 * Asynchronous form of distkv_lock_renew.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_lock_renew_async(const distkv_lock *lock);

/**
 * Releases a lock, or resigns the leadership of an election. The handle must still be freed. Releasing twice is not
 * an error.
 *
 * @param held Receives whether the lock was still held, false on failure. May be NULL.
 * @return As distkv_client_put.
 */
distkv_error *distkv_lock_release(const distkv_lock *lock,
                                  bool *held);

/**
 * Asynchronous form of distkv_lock_release. The lock may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_get_existed returns whether the lock was still held. Thread-safe.
 */
distkv_future *distkv_lock_release_async(const distkv_lock *lock);

/**
 * Frees a lock. Unless distkv_lock_release or its asynchronous form was called, it releases the lock first and
 * blocks for up to the client's timeout; inside a callback it releases in the background. If that fails, the lock
 * expires. NULL does nothing; neither does a lock acquired before a fork, in the child. No other thread may be
 * using the handle.
 */
void distkv_lock_free(distkv_lock *lock);

/**
 * Watch: the one key to watch (copied, 1 byte to 16 KiB). A watch needs either this or distkv_options_set_prefix.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_key(distkv_options *options,
                                     distkv_slice key);

/**
 * Watch: deliver the existing keys in key order first, and then the changes, with no gap. Ignored if a cursor is
 * set. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_initial(distkv_options *options,
                                         bool initial);

/**
 * Watch: deliver one extra event (distkv_event_synced) when the watch has caught up with the state at its start.
 * Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_mark_synced(distkv_options *options,
                                             bool mark_synced);

/**
 * Watch: resume after this cursor (copied), from distkv_event_cursor or distkv_watch_cursor of a watch on the same
 * key or prefix and cluster. It is validated when the watch is opened. Default: start now.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_cursor(distkv_options *options,
                                        distkv_slice cursor);

/**
 * Opens a watch, and blocks until it is active: every later change is delivered.
 *
 * @param options The watch's settings: key or prefix; initial, mark_synced, cursor; timeout, which applies only to
 *                opening. Read during the call only.
 * @param watch   Receives the watch, NULL on failure. Free it with distkv_watch_free, before or after the client.
 * @return As distkv_client_get; DISTKV_INVALID_ARGUMENT also without exactly one of key and prefix, and for a
 * malformed or foreign cursor; DISTKV_NOT_FOUND if the history after the cursor is no longer kept. Thread-safe.
 */
distkv_error *distkv_client_watch(const distkv_client *client,
                                  const distkv_options *options,
                                  distkv_watch **watch);

/**
 * Asynchronous form of distkv_client_watch, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_watch returns its result. Thread-safe.
 */
distkv_future *distkv_client_watch_async(const distkv_client *client,
                                         const distkv_options *options);

/**
 * Takes the result of distkv_client_watch_async or distkv_client_observe_async. Blocks until the future is
 * complete. A watch that is never taken is closed when the future is freed.
 *
 * @param watch Receives the watch, NULL on failure. Free it with distkv_watch_free.
 * @return As distkv_client_watch; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_watch(const distkv_future *future,
                                      distkv_watch **watch);

/**
 * Takes the next event of a watch, and blocks until there is one.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
 * @param event      Receives the event; NULL on timeout, which is not an error, and on failure. Free it with
 *                   distkv_event_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK; or an error that ends the watch
 * and is returned by all later calls: DISTKV_NOT_FOUND (it fell too far behind, and history was lost),
 * DISTKV_PERMISSION_DENIED, DISTKV_CLOSED (the watch or its client was closed). Thread-safe.
 */
distkv_error *distkv_watch_next(const distkv_watch *watch,
                                uint32_t timeout_ms,
                                distkv_event **event);

/**
 * Takes the next event of a watch if one has arrived. Never blocks, and may be called inside a callback.
 *
 * @param event Receives the event; NULL if there is none yet, and on failure. Free it with distkv_event_free.
 * @return As distkv_watch_next.
 */
distkv_error *distkv_watch_try_next(const distkv_watch *watch,
                                    distkv_event **event);

/**
 * Returns a future that completes when distkv_watch_try_next has an event or an error. It takes no event, so
 * cancelling or freeing it loses none.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_watch_ready_async(const distkv_watch *watch);

/**
 * Returns the position after the last event that was taken, for distkv_options_set_cursor. It also advances while
 * nothing changes, and can be read after the watch is closed. Never blocks.
 *
 * @param cursor Receives printable ASCII, not NUL-terminated, NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_watch_cursor(const distkv_watch *watch,
                                  distkv_bytes **cursor);

/**
 * Closes a watch, and wakes the threads and futures that wait for it; distkv_watch_next then returns DISTKV_CLOSED.
 * The handle must still be freed. Closing twice is not an error. Never blocks.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_watch_close(const distkv_watch *watch);

/**
 * Frees a watch, and closes it first if it is still open. Its events stay valid. NULL does nothing; neither does a
 * watch opened before a fork, in the child. No other thread may be using the handle.
 */
void distkv_watch_free(distkv_watch *watch);

/**
 * Returns the key that changed; empty for the synced marker, and if `event` is NULL. Borrowed, and valid until
 * distkv_event_free. Thread-safe.
 */
distkv_slice distkv_event_key(const distkv_event *event);

/**
 * Returns the new value; empty for a delete, for the synced marker, and if `event` is NULL. Borrowed, and valid
 * until distkv_event_free. Thread-safe.
 */
distkv_slice distkv_event_value(const distkv_event *event);

/**
 * Returns whether the key was deleted or has expired. false for the synced marker, and if `event` is NULL.
 * Thread-safe.
 */
bool distkv_event_deleted(const distkv_event *event);

/**
 * Returns whether this is the marker that distkv_options_set_mark_synced asks for, and not a change. false if
 * `event` is NULL. Thread-safe.
 */
bool distkv_event_synced(const distkv_event *event);

/**
 * Returns the revision of the change; 0 if `event` is NULL. Thread-safe.
 */
uint64_t distkv_event_revision(const distkv_event *event);

/**
 * Returns the position after this event, for distkv_options_set_cursor: printable ASCII, not NUL-terminated; empty
 * if `event` is NULL. Borrowed, and valid until distkv_event_free. Thread-safe.
 */
distkv_slice distkv_event_cursor(const distkv_event *event);

/**
 * Frees an event and invalidates the slices borrowed from it. NULL does nothing. No other thread may be using it.
 */
void distkv_event_free(distkv_event *event);

/**
 * Blocks until the caller is the leader of an election. Resign with distkv_lock_release. `ttl_ms`, `wait_ms` and
 * `lock` are as for distkv_client_lock.
 *
 * @param name  The election is stored in the key "_elections/NAME". Borrowed for the call.
 * @param value What others read while the caller leads, such as its address. Borrowed for the call.
 * @return As distkv_client_lock.
 */
distkv_error *distkv_client_campaign(const distkv_client *client,
                                     distkv_slice name,
                                     distkv_slice value,
                                     uint64_t ttl_ms,
                                     uint32_t wait_ms,
                                     distkv_lock **lock);

/**
 * Asynchronous form of distkv_client_campaign, with the same arguments. Cancel the future to stop waiting; freeing
 * it does not.
 *
 * @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
 */
distkv_future *distkv_client_campaign_async(const distkv_client *client,
                                            distkv_slice name,
                                            distkv_slice value,
                                            uint64_t ttl_ms,
                                            uint32_t wait_ms);

/**
 * Like distkv_client_campaign, with options.
 *
 * @param options Options (manual renewal), NULL for the defaults. Read during the call only.
 * @return As distkv_client_campaign.
 */
distkv_error *distkv_client_campaign_with(const distkv_client *client,
                                          distkv_slice name,
                                          distkv_slice value,
                                          uint64_t ttl_ms,
                                          uint32_t wait_ms,
                                          const distkv_options *options,
                                          distkv_lock **lock);

/**
 * Asynchronous form of distkv_client_campaign_with, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
 */
distkv_future *distkv_client_campaign_with_async(const distkv_client *client,
                                                 distkv_slice name,
                                                 distkv_slice value,
                                                 uint64_t ttl_ms,
                                                 uint32_t wait_ms,
                                                 const distkv_options *options);

/**
 * Reads the current leader of an election. An election without a leader is not an error.
 *
 * @param name    Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param value   Receives the leader's value, NULL if there is no leader and on failure. Free it with
 *                distkv_bytes_free.
 * @param token   Receives the leader's fencing token, 0 if there is no leader and on failure. May be NULL.
 * @return As distkv_client_get.
 */
distkv_error *distkv_client_leader(const distkv_client *client,
                                   distkv_slice name,
                                   const distkv_options *options,
                                   distkv_bytes **value,
                                   uint64_t *token);

/**
 * Asynchronous form of distkv_client_leader, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_value returns its result, with the token as the revision.
 * Thread-safe.
 */
distkv_future *distkv_client_leader_async(const distkv_client *client,
                                          distkv_slice name,
                                          const distkv_options *options);

/**
 * Watches an election. The events are the current leader, if there is one, and then each change. An event has the
 * leader's value, and its token as the revision; distkv_event_deleted means that there is no leader.
 *
 * @param name    Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param watch   Receives the watch, NULL on failure. Free it with distkv_watch_free.
 * @return As distkv_client_watch.
 */
distkv_error *distkv_client_observe(const distkv_client *client,
                                    distkv_slice name,
                                    const distkv_options *options,
                                    distkv_watch **watch);

/**
 * Asynchronous form of distkv_client_observe, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_watch returns its result. Thread-safe.
 */
distkv_future *distkv_client_observe_async(const distkv_client *client,
                                           distkv_slice name,
                                           const distkv_options *options);

/**
 * Lock: UTF-8 text (copied) that describes the holder to callers whose wait times out. Above 256 bytes, acquiring
 * returns DISTKV_TOO_LARGE. An election rejects it. Default: NULL, for no label.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_label(distkv_options *options,
                                       const char *label);

/**
 * Lock, election, lease or claim: only distkv_lock_renew, distkv_lease_renew or distkv_job_renew renews it, so a
 * holder that hangs loses it. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_manual_renewal(distkv_options *options,
                                                bool manual);

/**
 * Claim or worker: a job that was claimed this often and not acknowledged goes to the dead-letter list. At least 1.
 * Default: 25.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_max_attempts(distkv_options *options,
                                              uint32_t attempts);

/**
 * Claims the first ready job of a queue, and blocks while there is none.
 *
 * @param queue   The name of the queue. Borrowed for the call.
 * @param ttl_ms  How long the claim lasts without renewal, in milliseconds; at least 100.
 * @param wait_ms Maximum wait in milliseconds; 0 for no limit. A ready job is claimed however short the wait is.
 * @param options Options (max attempts, backoff, max backoff, manual renewal), NULL for the defaults.
 *                Read during the call only.
 * @param job     Receives the job; NULL if there was none in time, which is not an error, and on failure. Free it
 *                with distkv_job_free, before the client.
 * @return As distkv_client_enqueue.
 */
distkv_error *distkv_client_claim(const distkv_client *client,
                                  distkv_slice queue,
                                  uint64_t ttl_ms,
                                  uint32_t wait_ms,
                                  const distkv_options *options,
                                  distkv_job **job);

/**
 * Asynchronous form of distkv_client_claim, with the same arguments. Cancel the future to stop waiting; freeing it
 * does not.
 *
 * @return A future, never NULL; distkv_future_get_job returns its result. Thread-safe.
 */
distkv_future *distkv_client_claim_async(const distkv_client *client,
                                         distkv_slice queue,
                                         uint64_t ttl_ms,
                                         uint32_t wait_ms,
                                         const distkv_options *options);

/**
 * Takes the result of distkv_client_claim_async. Blocks until the future is complete. A job that is never taken is
 * released when the future is freed, without using up an attempt.
 *
 * @param job Receives the job; NULL if there was none in time, and on failure. Free it with distkv_job_free.
 * @return As distkv_client_claim; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 */
distkv_error *distkv_future_get_job(const distkv_future *future,
                                    distkv_job **job);

/**
 * Returns the id of a job, which is the same in every attempt. Borrowed, not NUL-terminated, and valid until
 * distkv_job_free. Empty if `job` is NULL. Thread-safe.
 */
distkv_slice distkv_job_id(const distkv_job *job);

/**
 * Returns the name of a job's queue. Borrowed, not NUL-terminated, and valid until distkv_job_free. Empty if `job` is
 * NULL. Thread-safe.
 */
distkv_slice distkv_job_queue(const distkv_job *job);

/**
 * Returns the value of a job. Borrowed, and valid until distkv_job_free. Empty if `job` is NULL. Thread-safe.
 */
distkv_slice distkv_job_value(const distkv_job *job);

/**
 * Returns how often a job has been claimed, including this time. 0 if `job` is NULL. Thread-safe.
 */
uint32_t distkv_job_attempts(const distkv_job *job);

/**
 * Deletes a job, because it is done. The handle must still be freed.
 *
 * @return As distkv_client_put; DISTKV_CONFLICT if the claim has ended.
 */
distkv_error *distkv_job_ack(const distkv_job *job);

/**
 * Asynchronous form of distkv_job_ack. The job may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_job_ack_async(const distkv_job *job);

/**
 * Returns a job to the end of its queue after `delay_ms` milliseconds. After its last attempt it goes to the
 * dead-letter list instead. The handle must still be freed. To use the claim's backoff, call distkv_job_fail.
 *
 * @return As distkv_job_ack.
 */
distkv_error *distkv_job_retry(const distkv_job *job,
                               uint64_t delay_ms);

/**
 * Asynchronous form of distkv_job_retry. The job may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_job_retry_async(const distkv_job *job, uint64_t delay_ms);

/**
 * As distkv_job_retry, with the claim's backoff as the delay.
 *
 * @param error The text that the dead-letter list keeps after the last attempt, cut to 1,000 bytes. NUL-terminated;
 *              invalid UTF-8 is replaced. May be NULL. Borrowed for the call.
 * @return As distkv_job_ack.
 */
distkv_error *distkv_job_fail(const distkv_job *job,
                              const char *error);

/**
 * Asynchronous form of distkv_job_fail. The job may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_job_fail_async(const distkv_job *job, const char *error);

/**
 * Returns a job to the end of its queue, without using up an attempt. The handle must still be freed.
 *
 * @return As distkv_job_ack.
 */
distkv_error *distkv_job_release(const distkv_job *job);

/**
 * Asynchronous form of distkv_job_release. The job may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_job_release_async(const distkv_job *job);

/**
 * Restarts the TTL of a claim; see distkv_options_set_manual_renewal.
 *
 * @return As distkv_client_put; DISTKV_CONFLICT if the claim may have been lost.
 */
distkv_error *distkv_job_renew(const distkv_job *job);

/**
 * Asynchronous form of distkv_job_renew. The job may be freed before the future completes.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_job_renew_async(const distkv_job *job);

/**
 * Returns whether a claim may have ended: no renewal was confirmed for a whole TTL, the job was acknowledged,
 * retried or deleted, or its client was closed. Once true, it stays true. true also if `job` is NULL, and in a
 * forked child. Never blocks. Thread-safe.
 */
bool distkv_job_is_lost(const distkv_job *job);

/**
 * Blocks until distkv_job_is_lost is true.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
 * @param lost       Receives whether it is lost, false on timeout and on failure. May be NULL.
 * @return As distkv_lease_wait_lost.
 */
distkv_error *distkv_job_wait_lost(const distkv_job *job, uint32_t timeout_ms, bool *lost);

/**
 * Asynchronous form of distkv_job_wait_lost, without a time limit. Cancel the future to stop waiting.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_job_wait_lost_async(const distkv_job *job);

/**
 * Frees a job without blocking. Unless it was acknowledged or retried, or a call in flight does so, it is retried
 * in the background. NULL does nothing; neither does a job claimed before a fork, in the child. No other thread may
 * be using the handle.
 */
void distkv_job_free(distkv_job *job);

/**
 * Adds a job to a queue when the transaction commits. The arguments are as for distkv_client_enqueue. Does not
 * block.
 *
 * @param id Receives the id of the job, NULL on failure. Free it with distkv_bytes_free. May be NULL.
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_enqueue(const distkv_transaction *transaction,
                                         distkv_slice queue,
                                         distkv_slice value,
                                         uint64_t delay_ms,
                                         distkv_bytes **id);

/**
 * Acknowledges a job when the transaction commits, so that its writes happen exactly once. If the claim is lost by
 * then, the commit returns DISTKV_CONFLICT and is not retried. Does not block.
 *
 * @return As distkv_transaction_put.
 */
distkv_error *distkv_transaction_ack(const distkv_transaction *transaction,
                                     const distkv_job *job);

/**
 * Creates a worker; never NULL. Free it with distkv_worker_free. Thread-safe.
 */
distkv_worker *distkv_worker_new(void);

/**
 * Calls a handler for each job of the queues, which take turns. Failed jobs are retried with backoff, and outages of
 * the store are waited out. A handler's error goes to the log callback, or to stderr if there is none.
 *
 * Blocks until the worker has stopped and all handlers have returned. After its time limit or the stop timeout a
 * handler loses its job but is not interrupted, so a long one should check distkv_job_is_lost.
 *
 * @param queues    An array of `count` names, 1 to 64. Borrowed for the call.
 * @param options   Options (concurrency, TTL of a claim, max attempts, backoff, max backoff, time limit, stop
 *                  timeout), NULL for the defaults. The default TTL is 30 s. Read during the call only.
 * @param user_data Passed to the handler. May be NULL. It is not used after the call.
 * @return NULL after a stop; DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK; DISTKV_OVERLOADED if a
 * thread cannot be started; DISTKV_CLOSED or DISTKV_CANCELLED if the client is closed; or an error that waiting
 * cannot resolve, such as DISTKV_PERMISSION_DENIED. Thread-safe; a stop ends all runs of the worker.
 */
distkv_error *distkv_worker_run(const distkv_worker *worker,
                                const distkv_client *client,
                                const distkv_slice *queues,
                                size_t count,
                                const distkv_options *options,
                                distkv_worker_handler handler,
                                void *user_data);

/**
 * Stops a worker permanently, also before it runs. Running handlers get the stop timeout; then their jobs are
 * released without using up an attempt. NULL does nothing. Never blocks. Thread-safe and async-signal-safe, so a
 * SIGTERM handler may call it.
 */
void distkv_worker_stop(const distkv_worker *worker);

/**
 * As distkv_worker_stop, but releases the jobs of running handlers without the stop timeout. Thread-safe and
 * async-signal-safe.
 */
void distkv_worker_stop_now(const distkv_worker *worker);

/**
 * Frees a worker. NULL does nothing. No other thread or signal handler may be using it.
 */
void distkv_worker_free(distkv_worker *worker);

/**
 * Claim or worker: the delay after a job's first failure. It doubles with each attempt, and jitter takes off up to
 * half. Default: 1 s.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_backoff_ms(distkv_options *options,
                                            uint64_t backoff_ms);

/**
 * Claim or worker: the delay at which the backoff stops doubling. Default: 10 minutes.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_max_backoff_ms(distkv_options *options, uint64_t max_backoff_ms);

/**
 * Worker: how many handlers run at once, each on its own thread; 1 to 4,096. Default: 1.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_concurrency(distkv_options *options, uint32_t concurrency);

/**
 * Worker: an attempt fails if its handler takes longer. Above 0. Default: 30 minutes.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_time_limit_ms(distkv_options *options, uint64_t time_limit_ms);

/**
 * Worker: how long running handlers get after a stop, before their jobs are released. Default: 10 s.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_stop_timeout_ms(distkv_options *options,
                                                 uint64_t stop_timeout_ms);

/**
 * Atomically adds `by`, which may be negative, to a signed 64-bit integer stored as decimal text, and returns
 * the new value. An absent key counts as 0.
 *
 * By default the key keeps its TTL or lease. A TTL that is given is set only if the key has no expiry yet, so
 * later increments do not extend it.
 *
 * DISTKV_INVALID_ARGUMENT if the value is not such an integer or the sum overflows.
 *
 * @param key 1 byte to 16 KiB. Borrowed for the call.
 * @param options Call options (timeout, ttl or keep_ttl), NULL for the client's defaults. Read during the call
 * only.
 * @param value Receives the result, 0 on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_increment(const distkv_client *client,
                                      distkv_slice key,
                                      int64_t by,
                                      const distkv_options *options,
                                      int64_t *value);

/**
 * Asynchronous form of distkv_client_increment, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_integer returns its result. Thread-safe.
 */
distkv_future *distkv_client_increment_async(const distkv_client *client,
                                             distkv_slice key,
                                             int64_t by,
                                             const distkv_options *options);

/**
 * Returns the number of keys with a prefix; with an empty one, of all keys. Like a scan, it does not read from a
 * single point in time, and the timeout applies to each page.
 *
 * @param prefix At most 16 KiB. Borrowed for the call.
 * @param options Call options (timeout, consistency, prefer), NULL for the client's defaults. Read during the
 * call only.
 * @param count Receives the result, 0 on failure.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_count(const distkv_client *client,
                                  distkv_slice prefix,
                                  const distkv_options *options,
                                  uint64_t *count);

/**
 * Asynchronous form of distkv_client_count, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
 */
distkv_future *distkv_client_count_async(const distkv_client *client,
                                         distkv_slice prefix,
                                         const distkv_options *options);

/**
 * Deletes the keys with a prefix and returns their number. It is not atomic: after a failure, some may be
 * deleted. The timeout applies to each page.
 *
 * It leaves the keys of locks, elections and queues, unless the prefix starts with `_locks/`, `_elections/` or
 * `_queues/`. An empty prefix deletes all other keys, and fails with DISTKV_INVALID_ARGUMENT unless `allow_all`
 * is set.
 *
 * @param prefix At most 16 KiB. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param count Receives the result, 0 on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_delete_prefix(const distkv_client *client,
                                          distkv_slice prefix,
                                          bool allow_all,
                                          const distkv_options *options,
                                          uint64_t *count);

/**
 * Asynchronous form of distkv_client_delete_prefix, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
 */
distkv_future *distkv_client_delete_prefix_async(const distkv_client *client,
                                                 distkv_slice prefix,
                                                 bool allow_all,
                                                 const distkv_options *options);

/**
 * Deletes the keys with a prefix, except those of locks and elections, and returns their number. It leaves those
 * of queues unless the prefix starts with `_queues/`. It is not atomic. The timeout applies to each page.
 *
 * An empty prefix fails with DISTKV_INVALID_ARGUMENT unless `allow_all` is set.
 *
 * @param prefix At most 16 KiB. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param count Receives the result, 0 on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_delete_prefix_keeping_locks(const distkv_client *client,
                                                        distkv_slice prefix,
                                                        bool allow_all,
                                                        const distkv_options *options,
                                                        uint64_t *count);

/**
 * Asynchronous form of distkv_client_delete_prefix_keeping_locks, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
 */
distkv_future *distkv_client_delete_prefix_keeping_locks_async(const distkv_client *client,
                                                               distkv_slice prefix,
                                                               bool allow_all,
                                                               const distkv_options *options);

/**
 * Deletes the keys with a prefix, except those of locks, elections and queues, and returns their number. It is
 * not atomic. The timeout applies to each page.
 *
 * An empty prefix fails with DISTKV_INVALID_ARGUMENT unless `allow_all` is set.
 *
 * @param prefix At most 16 KiB. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param count Receives the result, 0 on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_delete_prefix_keeping_locks_and_jobs(const distkv_client *client,
                                                                 distkv_slice prefix,
                                                                 bool allow_all,
                                                                 const distkv_options *options,
                                                                 uint64_t *count);

/**
 * Asynchronous form of distkv_client_delete_prefix_keeping_locks_and_jobs, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
 */
distkv_future *distkv_client_delete_prefix_keeping_locks_and_jobs_async(const distkv_client *client,
                                                                        distkv_slice prefix,
                                                                        bool allow_all,
                                                                        const distkv_options *options);

/**
 * Keeps the keys that share `prefix` and their next `segments` segments in one partition. The prefix's last byte
 * separates segments: with "user/" and 1, everything under "user/7/" is a group. A scan, count, watch or
 * transaction within a group involves only its partition. The rule is permanent, and repeating it succeeds. For
 * administrators only.
 *
 * DISTKV_INVALID_ARGUMENT if the prefix has keys, is reserved or overlaps another rule.
 *
 * @param prefix 1 to 256 bytes. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_colocate(const distkv_client *client,
                                     distkv_slice prefix,
                                     uint32_t segments,
                                     const distkv_options *options);

/**
 * Asynchronous form of distkv_client_colocate, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_colocate_async(const distkv_client *client,
                                            distkv_slice prefix,
                                            uint32_t segments,
                                            const distkv_options *options);

/**
 * Returns the rules that distkv_client_colocate has declared, oldest first.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, [{"prefix": [byte values], "segments"}] (later versions may add
 * fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_colocations_json(const distkv_client *client,
                                             const distkv_options *options,
                                             distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_colocations_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_colocations_json_async(const distkv_client *client,
                                                    const distkv_options *options);

/**
 * Adds a job to a queue, and returns its id. The job becomes ready after the delay. Queues need not be created.
 *
 * DISTKV_INVALID_ARGUMENT for a name that is empty, has a "/" or more than 200 bytes.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param value Any bytes. Borrowed for the call.
 * @param delay_ms In milliseconds; 0 for none.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param id Receives the result, in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_enqueue(const distkv_client *client,
                                    distkv_slice queue,
                                    distkv_slice value,
                                    uint64_t delay_ms,
                                    const distkv_options *options,
                                    distkv_bytes **id);

/**
 * Asynchronous form of distkv_client_enqueue, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_text returns its result. Thread-safe.
 */
distkv_future *distkv_client_enqueue_async(const distkv_client *client,
                                           distkv_slice queue,
                                           distkv_slice value,
                                           uint64_t delay_ms,
                                           const distkv_options *options);

/**
 * Adds jobs to a queue atomically and in order, and returns their ids.
 *
 * DISTKV_TOO_LARGE above 5,000 jobs or 16 MiB; otherwise it fails as distkv_client_enqueue does.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param values An array of `count` values; may be NULL if that is 0. Borrowed for the call.
 * @param delay_ms In milliseconds; 0 for none.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param ids Receives the result as JSON, [string], in UTF-8 and not NUL-terminated; NULL on failure. Free it
 * with distkv_bytes_free. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_enqueue_many(const distkv_client *client,
                                         distkv_slice queue,
                                         const distkv_slice *values,
                                         size_t count,
                                         uint64_t delay_ms,
                                         const distkv_options *options,
                                         distkv_bytes **ids);

/**
 * Asynchronous form of distkv_client_enqueue_many, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_enqueue_many_async(const distkv_client *client,
                                                distkv_slice queue,
                                                const distkv_slice *values,
                                                size_t count,
                                                uint64_t delay_ms,
                                                const distkv_options *options);

/**
 * Adds a job, unless the queue got one with the same `key` within that job's window. Returns the id of either,
 * so the call can be repeated after a timeout. The window starts when the job is added, and continues after it
 * is done.
 *
 * DISTKV_INVALID_ARGUMENT for a key that is empty or above 1,024 bytes; otherwise it fails as
 * distkv_client_enqueue does.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param value Any bytes. Borrowed for the call.
 * @param key 1 to 1,024 bytes. Borrowed for the call.
 * @param window_ms In milliseconds. The other languages default to 600000 (10 minutes).
 * @param delay_ms In milliseconds; 0 for none.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param id Receives the result, in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_enqueue_once(const distkv_client *client,
                                         distkv_slice queue,
                                         distkv_slice value,
                                         distkv_slice key,
                                         uint64_t window_ms,
                                         uint64_t delay_ms,
                                         const distkv_options *options,
                                         distkv_bytes **id);

/**
 * Asynchronous form of distkv_client_enqueue_once, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_text returns its result. Thread-safe.
 */
distkv_future *distkv_client_enqueue_once_async(const distkv_client *client,
                                                distkv_slice queue,
                                                distkv_slice value,
                                                distkv_slice key,
                                                uint64_t window_ms,
                                                uint64_t delay_ms,
                                                const distkv_options *options);

/**
 * Lists the queues that have jobs, sorted by name. The timeout applies to each request.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, [{"name": [byte values], "stats": {"ready", "delayed", "claimed",
 * "dead", "oldest_age_ms"}}] (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure.
 * Free it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_queues_json(const distkv_client *client,
                                        const distkv_options *options,
                                        distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_queues_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_queues_json_async(const distkv_client *client,
                                               const distkv_options *options);

/**
 * Counts the jobs of a queue, at a cost that does not depend on their number.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"ready", "delayed", "claimed", "dead", "oldest_age_ms"} (later
 * versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_queue_stats_json(const distkv_client *client,
                                             distkv_slice queue,
                                             const distkv_options *options,
                                             distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_queue_stats_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_queue_stats_json_async(const distkv_client *client,
                                                    distkv_slice queue,
                                                    const distkv_options *options);

/**
 * Returns the oldest `limit` jobs of a queue's dead-letter list. DISTKV_INVALID_ARGUMENT for a limit above
 * 1,000.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, [{"id", "value": [byte values], "attempts", "error", "died_at_ms"}]
 * (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_dead_jobs_json(const distkv_client *client,
                                           distkv_slice queue,
                                           uint32_t limit,
                                           const distkv_options *options,
                                           distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_dead_jobs_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_dead_jobs_json_async(const distkv_client *client,
                                                  distkv_slice queue,
                                                  uint32_t limit,
                                                  const distkv_options *options);

/**
 * Moves a job from the dead-letter list to the end of its queue, with no attempts. Returns whether it was in
 * that list.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param id The id of the job, 32 hexadecimal digits. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param existed Receives the result, false on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_requeue_job(const distkv_client *client,
                                        distkv_slice queue,
                                        distkv_slice id,
                                        const distkv_options *options,
                                        bool *existed);

/**
 * Asynchronous form of distkv_client_requeue_job, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
 */
distkv_future *distkv_client_requeue_job_async(const distkv_client *client,
                                               distkv_slice queue,
                                               distkv_slice id,
                                               const distkv_options *options);

/**
 * Requeues all jobs of a queue's dead-letter list, oldest first, and returns their number. It is not atomic.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param count Receives the result, 0 on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_requeue_dead_jobs(const distkv_client *client,
                                              distkv_slice queue,
                                              const distkv_options *options,
                                              uint64_t *count);

/**
 * Asynchronous form of distkv_client_requeue_dead_jobs, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
 */
distkv_future *distkv_client_requeue_dead_jobs_async(const distkv_client *client,
                                                     distkv_slice queue,
                                                     const distkv_options *options);

/**
 * Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed.
 *
 * @param queue The name of the queue: 1 to 200 bytes, without "/". Borrowed for the call.
 * @param id The id of the job, 32 hexadecimal digits. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param existed Receives the result, false on failure. May be NULL.
 * @return NULL, or an error named above or at distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_delete_job(const distkv_client *client,
                                       distkv_slice queue,
                                       distkv_slice id,
                                       const distkv_options *options,
                                       bool *existed);

/**
 * Asynchronous form of distkv_client_delete_job, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
 */
distkv_future *distkv_client_delete_job_async(const distkv_client *client,
                                              distkv_slice queue,
                                              distkv_slice id,
                                              const distkv_options *options);

/**
 * Returns the status of the responding node and its cluster.
 *
 * @param json Receives the result as JSON, {"node", "cluster", "address", "version", "epoch", "partitions",
 * "replication_factor", "replicas", "leaders", "leaderless", "lagging", "moves", "under_replicated", "durable",
 * "damaged", "full", "leaving", "metadata_leader", "snapshot_bytes_received", "joint", "learners", "stuck"}
 * (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_status_json(const distkv_client *client,
                                        distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_status_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_status_json_async(const distkv_client *client);

/**
 * Returns the members of the cluster, as the responding node sees them. A member's state is "up", "down",
 * "leaving" or "dead".
 *
 * @param json Receives the result as JSON, [{"id", "address", "state", "weight", "zone", "replicas", "leaders"}]
 * (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_members_json(const distkv_client *client,
                                         distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_members_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_members_json_async(const distkv_client *client);

/**
 * Returns the replicas and leaders per node and the moves in progress, as the responding node sees them.
 *
 * @param json Receives the result as JSON, {"epoch", "partitions", "replication_factor", "nodes": [{"id",
 * "address", "state", "weight", "zone", "replicas", "leaders", "bytes", "target"}], "moves": [{"partition",
 * "from", "to", "bytes", "sent"}], "tuning": {"moves_per_node", "move_rate", "paused", "dead_node_timeout_ms",
 * "max_dead_fraction"}} (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free
 * it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_ring_json(const distkv_client *client,
                                      distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_ring_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_ring_json_async(const distkv_client *client);

/**
 * Returns the rebalance plan, assuming that the given nodes join and those with the given ids leave. Changes
 * nothing. The first added node is called "new-1".
 *
 * DISTKV_NOT_FOUND for an unknown id; DISTKV_INVALID_ARGUMENT for a weight out of range, or if no node would
 * remain.
 *
 * @param with Comma-separated nodes to add, each WEIGHT (0.01 to 100) or WEIGHT:ZONE, as in "1:rack-2,0.5".
 * Zones that contain a comma are not supported. NULL or "": none. Borrowed for the call.
 * @param without Comma-separated ids of members. NULL or "": none. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"epoch", "moves": [{"partition", "from", "to", "bytes"}], "bytes",
 * "seconds", "nodes": [{"id", "now", "then"}]} (later versions may add fields), in UTF-8 and not NUL-terminated;
 * NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_plan_json(const distkv_client *client,
                                      const char *with,
                                      const char *without,
                                      const distkv_options *options,
                                      distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_plan_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_plan_json_async(const distkv_client *client,
                                             const char *with,
                                             const char *without,
                                             const distkv_options *options);

/**
 * Moves the replicas and the vote of this client's ephemeral node to other members, and waits up to the node's
 * drain timeout. Call it when the instance is told to stop. All calls keep working, and the node gets no data
 * until it is closed. In a shared store, any process may call it. Idempotent. After a timeout or a cancellation,
 * the drain continues.
 *
 * DISTKV_INVALID_ARGUMENT for a thin client, or if the node is not ephemeral; DISTKV_TIMEOUT, with the reason,
 * if data remains; DISTKV_UNAVAILABLE if it is the last member.
 *
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_drain(const distkv_client *client);

/**
 * Asynchronous form of distkv_client_drain, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_drain_async(const distkv_client *client);

/**
 * Decommissions the member with this id: its replicas move to other nodes, then it is removed. Returns once the
 * request is committed; distkv_client_ring_json shows progress. Idempotent.
 *
 * DISTKV_NOT_FOUND for an unknown id; DISTKV_INVALID_ARGUMENT if no node would remain to hold its replicas.
 *
 * @param node The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_leave(const distkv_client *client,
                                  const char *node,
                                  const distkv_options *options);

/**
 * Asynchronous form of distkv_client_leave, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_leave_async(const distkv_client *client,
                                         const char *node,
                                         const distkv_options *options);

/**
 * Cancels the leave of the member with this id, so that it stays and gets its share of the replicas back. Does
 * nothing if it is not leaving.
 *
 * DISTKV_NOT_FOUND if it has already left.
 *
 * @param node The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_cancel_leave(const distkv_client *client,
                                         const char *node,
                                         const distkv_options *options);

/**
 * Asynchronous form of distkv_client_cancel_leave, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_cancel_leave_async(const distkv_client *client,
                                                const char *node,
                                                const distkv_options *options);

/**
 * Removes a permanently failed member and rebuilds its replicas elsewhere. Its id can never rejoin.
 *
 * DISTKV_NOT_FOUND for an unknown id; DISTKV_INVALID_ARGUMENT if it is up, has the last copy of any data, or is
 * needed for a partition's quorum. `force` removes it anyway, and data that only it holds is lost.
 *
 * @param node The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_remove(const distkv_client *client,
                                   const char *node,
                                   bool force,
                                   const distkv_options *options);

/**
 * Asynchronous form of distkv_client_remove, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_remove_async(const distkv_client *client,
                                          const char *node,
                                          bool force,
                                          const distkv_options *options);

/**
 * Transfers the leadership of a partition, counted from 0, to another replica. Returns once the request is
 * committed; the transfer follows once the target has caught up.
 *
 * DISTKV_NOT_FOUND if there is no such partition or the node does not hold it.
 *
 * @param node The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_transfer(const distkv_client *client,
                                     uint32_t partition,
                                     const char *node,
                                     const distkv_options *options);

/**
 * Asynchronous form of distkv_client_transfer, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_transfer_async(const distkv_client *client,
                                            uint32_t partition,
                                            const char *node,
                                            const distkv_options *options);

/**
 * Changes the given settings for rebalancing and dead node detection, and returns the resulting settings. Their
 * fields document the units.
 *
 * DISTKV_INVALID_ARGUMENT for a setting out of range.
 *
 * @note Give the settings with distkv_options_set_moves_per_node, _move_rate, _paused, _dead_node_timeout_ms and
 * _max_dead_fraction.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"moves_per_node", "move_rate", "paused", "dead_node_timeout_ms",
 * "max_dead_fraction"} (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free
 * it with distkv_bytes_free. May be NULL.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_tune(const distkv_client *client,
                                 const distkv_options *options,
                                 distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_tune, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_tune_async(const distkv_client *client, const distkv_options *options);

/**
 * Returns the cluster's problems, one sentence each. The list is empty if the cluster is healthy: every member
 * answers and every replica is up to date. To get an error otherwise, call distkv_client_health. A successful
 * call only means that the check ran. It passed if the JSON is "[]".
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, [string], in UTF-8 and not NUL-terminated; NULL on failure. Free it
 * with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_health_json(const distkv_client *client,
                                        const distkv_options *options,
                                        distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_health_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_health_json_async(const distkv_client *client,
                                               const distkv_options *options);

/**
 * Succeeds only if the cluster is healthy: every member answers and every replica is up to date. Warnings do not
 * count.
 *
 * DISTKV_UNAVAILABLE, with the problems in its message, if it is not.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_health(const distkv_client *client,
                                   const distkv_options *options);

/**
 * Asynchronous form of distkv_client_health, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_health_async(const distkv_client *client,
                                          const distkv_options *options);

/**
 * Returns the cluster's problems, and warnings of risks that do not make it unhealthy, such as an expiring
 * certificate. The cluster is healthy only if there are no problems.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"problems", "warnings", "clock_skew_ms", "backup_age_ms",
 * "archive_lag_ms"} (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it
 * with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_health_report_json(const distkv_client *client,
                                               const distkv_options *options,
                                               distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_health_report_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_health_report_json_async(const distkv_client *client,
                                                      const distkv_options *options);

/**
 * Returns the reasons why the member with this id must not be stopped now. The list is empty if it may be
 * stopped: every partition and the metadata group keep a quorum without it, and no two members depend on it as
 * their only relay. To get an error otherwise, call distkv_client_ok_to_stop.
 *
 * DISTKV_NOT_FOUND for an unknown id. A successful call only means that the check ran. It passed if the JSON is
 * "[]".
 *
 * @param node The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, [string], in UTF-8 and not NUL-terminated; NULL on failure. Free it
 * with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_ok_to_stop_json(const distkv_client *client,
                                            const char *node,
                                            const distkv_options *options,
                                            distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_ok_to_stop_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_ok_to_stop_json_async(const distkv_client *client,
                                                   const char *node,
                                                   const distkv_options *options);

/**
 * Succeeds only if the member with this id may be stopped now: every partition and the metadata group keep a
 * quorum without it, and no two members depend on it as their only relay.
 *
 * DISTKV_UNAVAILABLE, with the reasons in its message, if it must not be stopped; DISTKV_NOT_FOUND for an
 * unknown id.
 *
 * @param node The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_ok_to_stop(const distkv_client *client,
                                       const char *node,
                                       const distkv_options *options);

/**
 * Asynchronous form of distkv_client_ok_to_stop, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_ok_to_stop_async(const distkv_client *client,
                                              const char *node,
                                              const distkv_options *options);

/**
 * Returns the cluster's feature level, and the highest level that each member supports. For administrators only.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"level", "members": [{"id", "address", "supported"}]} (later
 * versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_upgrade_status_json(const distkv_client *client,
                                                const distkv_options *options,
                                                distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_upgrade_status_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_upgrade_status_json_async(const distkv_client *client,
                                                       const distkv_options *options);

/**
 * Raises the cluster's feature level, after all nodes were upgraded. Older versions can then neither join nor
 * open the data. Calling it again changes nothing.
 *
 * DISTKV_INVALID_ARGUMENT while a member runs an older version; DISTKV_UNAVAILABLE while one is down.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_finalize_upgrade(const distkv_client *client,
                                             const distkv_options *options);

/**
 * Asynchronous form of distkv_client_finalize_upgrade, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_finalize_upgrade_async(const distkv_client *client,
                                                    const distkv_options *options);

/**
 * Returns the scaling settings, each partition with its load, and the running and waiting splits. A split's
 * stage is "waiting", "copying" or "finishing".
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"roots", "settings": {"replication_factor", "auto_split",
 * "split_size"}, "partitions": [{"partition", "root", "share", "leader", "nodes", "bytes",
 * "requests_per_second", "hot"}], "splits": [{"partition", "into", "stage", "waiting_for", "bytes", "copied"}]}
 * (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_scaling_json(const distkv_client *client,
                                         const distkv_options *options,
                                         distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_scaling_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_scaling_json_async(const distkv_client *client,
                                                const distkv_options *options);

/**
 * Changes whichever is given of the replication factor (1 to 9), automatic splitting and the split size (1 MiB
 * to 1 TiB), and returns the resulting settings. Replicas are then added or removed one at a time;
 * distkv_client_ring_json shows progress.
 *
 * DISTKV_INVALID_ARGUMENT for a setting out of range.
 *
 * @note Give the settings with distkv_options_set_target_replication_factor, _auto_split and _split_size.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"replication_factor", "auto_split", "split_size"} (later versions
 * may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with distkv_bytes_free. May be
 * NULL.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_rescale(const distkv_client *client,
                                    const distkv_options *options,
                                    distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_rescale, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_rescale_async(const distkv_client *client,
                                           const distkv_options *options);

/**
 * Splits a partition in two. Returns once the request is committed; distkv_client_scaling_json shows progress.
 * Does nothing if the partition has split already. Partitions cannot be merged.
 *
 * DISTKV_NOT_FOUND if there is no such partition; DISTKV_INVALID_ARGUMENT if it cannot be split further.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_split(const distkv_client *client,
                                  uint32_t partition,
                                  const distkv_options *options);

/**
 * Asynchronous form of distkv_client_split, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_split_async(const distkv_client *client,
                                         uint32_t partition,
                                         const distkv_options *options);

/**
 * Like distkv_client_plan_json, but also assumes the given settings of distkv_client_rescale, and lists the
 * splits that precede the moves. Changes nothing. A split's reason is "requested", "size" or "nodes".
 *
 * @param with Comma-separated nodes to add, each WEIGHT (0.01 to 100) or WEIGHT:ZONE, as in "1:rack-2,0.5".
 * Zones that contain a comma are not supported. NULL or "": none. Borrowed for the call.
 * @param without Comma-separated ids of members. NULL or "": none. Borrowed for the call.
 * @note Give the settings with distkv_options_set_target_replication_factor, _auto_split and _split_size.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"epoch", "moves": [{"partition", "from", "to", "bytes"}], "bytes",
 * "seconds", "nodes": [{"id", "now", "then"}], "splits": [{"partition", "into", "reason", "bytes"}], "blocked"}
 * (later versions may add fields), in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_plan_scaling_json(const distkv_client *client,
                                              const char *with,
                                              const char *without,
                                              const distkv_options *options,
                                              distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_plan_scaling_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_plan_scaling_json_async(const distkv_client *client,
                                                     const char *with,
                                                     const char *without,
                                                     const distkv_options *options);

/**
 * Creates a user without roles. Succeeds if it exists. Names of users and roles have 1 to 64 bytes of letters,
 * digits and "-_.@:".
 *
 * All changes to users, roles and tokens fail with DISTKV_PERMISSION_DENIED unless the caller is an
 * administrator, with DISTKV_INVALID_ARGUMENT for a malformed or built-in name, and with DISTKV_TOO_LARGE at the
 * limit of the policy's size.
 *
 * @param user NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_add_user(const distkv_client *client,
                                     const char *user,
                                     const distkv_options *options);

/**
 * Asynchronous form of distkv_client_add_user, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_add_user_async(const distkv_client *client,
                                            const char *user,
                                            const distkv_options *options);

/**
 * Removes a user and its tokens. DISTKV_NOT_FOUND if there is no such user.
 *
 * @param user NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_remove_user(const distkv_client *client,
                                        const char *user,
                                        const distkv_options *options);

/**
 * Asynchronous form of distkv_client_remove_user, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_remove_user_async(const distkv_client *client,
                                               const char *user,
                                               const distkv_options *options);

/**
 * Creates a role without grants. Succeeds if it exists.
 *
 * @param role NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_add_role(const distkv_client *client,
                                     const char *role,
                                     const distkv_options *options);

/**
 * Asynchronous form of distkv_client_add_role, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_add_role_async(const distkv_client *client,
                                            const char *role,
                                            const distkv_options *options);

/**
 * Removes a role, from its users too. DISTKV_NOT_FOUND if there is no such role.
 *
 * @param role NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_remove_role(const distkv_client *client,
                                        const char *role,
                                        const distkv_options *options);

/**
 * Asynchronous form of distkv_client_remove_role, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_remove_role_async(const distkv_client *client,
                                               const char *role,
                                               const distkv_options *options);

/**
 * Gives a role to a user. The built-in role "admin" allows everything. DISTKV_NOT_FOUND if either does not
 * exist.
 *
 * @param user NUL-terminated. Borrowed for the call.
 * @param role NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_grant_role(const distkv_client *client,
                                       const char *user,
                                       const char *role,
                                       const distkv_options *options);

/**
 * Asynchronous form of distkv_client_grant_role, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_grant_role_async(const distkv_client *client,
                                              const char *user,
                                              const char *role,
                                              const distkv_options *options);

/**
 * Takes a role from a user. DISTKV_NOT_FOUND if there is no such user, or it does not have the role.
 *
 * @param user NUL-terminated. Borrowed for the call.
 * @param role NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_revoke_role(const distkv_client *client,
                                        const char *user,
                                        const char *role,
                                        const distkv_options *options);

/**
 * Asynchronous form of distkv_client_revoke_role, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_revoke_role_async(const distkv_client *client,
                                               const char *user,
                                               const char *role,
                                               const distkv_options *options);

/**
 * Sets a role's permission on the keys with a prefix. An empty prefix covers all keys. DISTKV_NOT_FOUND if there
 * is no such role.
 *
 * @param role NUL-terminated. Borrowed for the call.
 * @param prefix At most 16 KiB. Borrowed for the call.
 * @param permission A DISTKV_ACCESS_ constant.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_grant_prefix(const distkv_client *client,
                                         const char *role,
                                         distkv_slice prefix,
                                         int permission,
                                         const distkv_options *options);

/**
 * Asynchronous form of distkv_client_grant_prefix, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_grant_prefix_async(const distkv_client *client,
                                                const char *role,
                                                distkv_slice prefix,
                                                int permission,
                                                const distkv_options *options);

/**
 * Removes a role's grant on exactly this prefix. DISTKV_NOT_FOUND if there is no such role or grant.
 *
 * @param role NUL-terminated. Borrowed for the call.
 * @param prefix At most 16 KiB. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_revoke_prefix(const distkv_client *client,
                                          const char *role,
                                          distkv_slice prefix,
                                          const distkv_options *options);

/**
 * Asynchronous form of distkv_client_revoke_prefix, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_revoke_prefix_async(const distkv_client *client,
                                                 const char *role,
                                                 distkv_slice prefix,
                                                 const distkv_options *options);

/**
 * Returns a new token for a user. Only its hash is stored, so it cannot be shown again. DISTKV_NOT_FOUND if
 * there is no such user.
 *
 * @param user NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param token Receives the result, in UTF-8 and not NUL-terminated; NULL on failure. Free it with
 * distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_create_token(const distkv_client *client,
                                         const char *user,
                                         const distkv_options *options,
                                         distkv_bytes **token);

/**
 * Asynchronous form of distkv_client_create_token, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_text returns its result. Thread-safe.
 */
distkv_future *distkv_client_create_token_async(const distkv_client *client,
                                                const char *user,
                                                const distkv_options *options);

/**
 * Revokes the token "dkv_ID_SECRET", given its ID from distkv_client_access_list_json or the whole token.
 * DISTKV_NOT_FOUND if there is no such token.
 *
 * @param id NUL-terminated. Borrowed for the call.
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_revoke_token(const distkv_client *client,
                                         const char *id,
                                         const distkv_options *options);

/**
 * Asynchronous form of distkv_client_revoke_token, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
 */
distkv_future *distkv_client_revoke_token_async(const distkv_client *client,
                                                const char *id,
                                                const distkv_options *options);

/**
 * Returns all users and roles. Tokens are listed by id. For administrators only.
 *
 * @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
 * @param json Receives the result as JSON, {"users": [{"name", "roles", "tokens"}], "roles": [{"name", "grants":
 * [{"prefix": [byte values], "permission"}]}]} (later versions may add fields), in UTF-8 and not NUL-terminated;
 * NULL on failure. Free it with distkv_bytes_free.
 * @return NULL, or an error named above or at distkv_client_get. Thread-safe.
 */
distkv_error *distkv_client_access_list_json(const distkv_client *client,
                                             const distkv_options *options,
                                             distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_access_list_json, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_access_list_json_async(const distkv_client *client,
                                                    const distkv_options *options);

/**
 * Call: in distkv_client_batch, distkv_client_put_many and distkv_client_get_many, only the keys of one
 * partition are atomic, which avoids a transaction. The call then fails only if it has for every key, so check its
 * answers with distkv_answers_check. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_by_partition(distkv_options *options,
                                              bool by_partition);

/**
 * Scaling: the new number of replicas per partition, 1 to 9. distkv_options_set_replication_factor does not
 * affect a running cluster. Default: unchanged.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_target_replication_factor(distkv_options *options,
                                                           uint32_t replication_factor);

/**
 * Scaling: whether partitions split automatically. Default: unchanged (true in a new cluster, unless it was
 * created with a partition count).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_auto_split(distkv_options *options,
                                            bool auto_split);

/**
 * Scaling: the stored bytes above which a partition splits automatically, 1 MiB to 1 TiB. Default: unchanged
 * (1 GiB in a new cluster).
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_split_size(distkv_options *options,
                                            uint64_t bytes);

/**
 * Backup: the rate limit in uncompressed bytes per second; 0 for none. Default: 100 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_backup_rate(distkv_options *options, uint64_t bytes_per_second);

/**
 * Restore: new revisions and fencing tokens are higher than this, and always higher than those of the backup.
 * Default: 0.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_revision_floor(distkv_options *options,
                                                uint64_t revision);

/**
 * Restore: whether to restore the backup's access tokens, including any that have been revoked since, or to leave
 * them out. There is no default: until this is set, a backup that has tokens is refused.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
 */
distkv_error *distkv_options_set_keep_tokens(distkv_options *options,
                                             bool keep_tokens);

/**
 * Writes a backup of the whole cluster at one instant, with its users and roles. Writes pause briefly at the
 * start. Leased keys, locks and elections are left out. The file gets its name only when it is complete and
 * synced.
 *
 * @param path    The backup file, on this machine. NUL-terminated; need not be UTF-8. Borrowed for the call.
 * @param options The backup rate and the timeout of each request, NULL for the defaults. Read during the call
 *                only.
 * @param json    Receives a summary, a JSON object {"format", "cluster", "created_ms", "partitions",
 *                "replication_factor", "revision", "salvaged", "keys", "bytes", "omitted", "users",
 *                "file_bytes"} to which later versions may add fields, in UTF-8 and not NUL-terminated; NULL on
 *                failure. Free it with distkv_bytes_free. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (the file cannot be created, is being written, or exists and is not
 * a backup), DISTKV_PERMISSION_DENIED (no role `admin` or `distkv:backup`), DISTKV_UNAVAILABLE, DISTKV_TIMEOUT,
 * DISTKV_STORAGE_FULL, DISTKV_CLOSED, DISTKV_FORKED,
 * DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_backup(const distkv_client *client,
                                   const char *path,
                                   const distkv_options *options,
                                   distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_backup, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_backup_async(const distkv_client *client,
                                          const char *path,
                                          const distkv_options *options);

/**
 * Reads a backup file completely and checks it. Needs no node.
 *
 * @param path The backup file. NUL-terminated; need not be UTF-8. Borrowed for the call.
 * @param json Receives a summary, as in distkv_client_backup. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (the file cannot be opened or is not a backup), DISTKV_CORRUPTION
 * (it is truncated or corrupt), DISTKV_UNSUPPORTED (it has a newer format), DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_verify_backup(const char *path,
                                   distkv_bytes **json);

/**
 * Asynchronous form of distkv_verify_backup, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_verify_backup_async(const char *path);

/**
 * Restores a backup file into a running cluster that has never been written to. The cluster may be in memory.
 * The file is verified first. Other calls fail with DISTKV_UNAVAILABLE until the restore is complete; after an
 * interruption, call this again.
 *
 * @param path    The backup file, on this machine. NUL-terminated; need not be UTF-8. Borrowed for the call.
 * @param options The revision floor, whether to keep tokens, and the timeout of each request. NULL for the
 *                defaults. Read during the call only.
 * @param json    Receives a summary, as in distkv_client_backup. May be NULL.
 * @return As distkv_verify_backup and distkv_client_put; DISTKV_INVALID_ARGUMENT also if the cluster has been
 * written to; DISTKV_PERMISSION_DENIED unless the caller is an
 * administrator. Thread-safe.
 */
distkv_error *distkv_client_restore(const distkv_client *client,
                                    const char *path,
                                    const distkv_options *options,
                                    distkv_bytes **json);

/**
 * Asynchronous form of distkv_client_restore, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_client_restore_async(const distkv_client *client,
                                           const char *path,
                                           const distkv_options *options);

/**
 * Restores a backup file into a data directory. A node started on it is the first of a new cluster, which
 * others join. On failure or cancellation, what was written is removed.
 *
 * @param path     The backup file. NUL-terminated; need not be UTF-8. Borrowed for the call.
 * @param data_dir The directory to create. NUL-terminated; need not be UTF-8. Borrowed for the call.
 * @param options  The revision floor, whether to keep tokens, the partitions (default: the backup's) and the replication
 *                 factor (default: the backup's). NULL for the defaults. Read during the call only.
 * @param json     Receives a summary, as in distkv_client_backup. May be NULL.
 * @return As distkv_verify_backup; DISTKV_INVALID_ARGUMENT also if the directory is in use or holds a node's
 * data; DISTKV_STORAGE_FULL, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_restore(const char *path,
                             const char *data_dir,
                             const distkv_options *options,
                             distkv_bytes **json);

/**
 * Asynchronous form of distkv_restore, with the same arguments.
 *
 * @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
 */
distkv_future *distkv_restore_async(const char *path,
                                    const char *data_dir,
                                    const distkv_options *options);

/**
 * Blocks until a future is complete.
 *
 * @param timeout_ms Maximum wait in milliseconds; 0 for no limit but the call's own timeout.
 * @param ready      Receives whether it is complete, false on timeout and on failure. May be NULL.
 * @return NULL, even if the call itself failed; or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED,
 * DISTKV_WOULD_DEADLOCK. Thread-safe.
 */
distkv_error *distkv_future_wait(const distkv_future *future, uint32_t timeout_ms, bool *ready);

/**
 * Whether a future is complete, so that its result can be taken without blocking. true also for one that can
 * never be waited for (NULL, or created before a fork): taking its result returns the error. Never blocks.
 * Thread-safe.
 */
bool distkv_future_is_ready(const distkv_future *future);

/**
 * Registers a callback that runs exactly once when the future completes, even if its client or node is closed.
 * If the future is already complete, the callback runs on the calling thread before this returns. Otherwise it
 * runs on the library's callback thread, where it may block but delays other callbacks. A callback may take the
 * result, start asynchronous calls and free futures, including this one. Library calls that would block return
 * DISTKV_WOULD_DEADLOCK.
 *
 * @param callback  The function. A future has one at most.
 * @param user_data Passed to it. May be NULL. It must stay valid until the callback has run, even if the future
 *                  is freed before.
 * @return NULL, or, without registering the callback, DISTKV_INVALID_ARGUMENT (such as a second callback),
 * DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_future_on_ready(const distkv_future *future,
                                     distkv_callback callback,
                                     void *user_data);

/**
 * Blocks until the future completes and returns its error, if any. Use it for calls with no result, such as
 * distkv_client_leave_async. Does not consume the result, and allocates a new error each time.
 *
 * @return NULL if the call succeeded, else what the blocking form of the call returns; also
 * DISTKV_INVALID_ARGUMENT (`future` is NULL), DISTKV_FORKED, DISTKV_WOULD_DEADLOCK. Thread-safe.
 */
distkv_error *distkv_future_error(const distkv_future *future);

/**
 * Takes the result of distkv_client_put_async or distkv_client_update_async. Blocks until the future is
 * complete.
 *
 * @param revision Receives the value's revision, 0 on failure, and if an update has changed nothing. May be
 *                 NULL.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also for a future of another result type,
 * which keeps its result, and for a result that was already taken. Thread-safe.
 */
distkv_error *distkv_future_get_revision(const distkv_future *future,
                                         uint64_t *revision);

/**
 * Takes the result of distkv_client_get_async, distkv_transaction_get_async or distkv_client_leader_async. Blocks
 * until the future is complete.
 *
 * @param found    Receives whether the key has a value, false on failure. May be NULL.
 * @param value    Receives the value, NULL if the key is absent and on failure; an empty value is not NULL.
 *                 Free it with distkv_bytes_free.
 * @param revision Receives the revision that wrote the value, 0 if the key is absent and on failure. May be
 *                 NULL.
 * @return As distkv_client_get; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_value(const distkv_future *future,
                                      bool *found,
                                      distkv_bytes **value,
                                      uint64_t *revision);

/**
 * Takes the result of distkv_client_delete_async, distkv_client_set_ttl_async, distkv_client_clear_ttl_async,
 * distkv_lock_release_async, distkv_client_requeue_job_async or distkv_client_delete_job_async. Blocks until the
 * future is complete.
 *
 * @param existed Receives whether the key or job existed or the lock was held, false on failure. May be NULL.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_existed(const distkv_future *future,
                                        bool *existed);

/**
 * Takes the result of distkv_client_get_many_async, distkv_client_put_many_async, distkv_client_batch_async,
 * distkv_client_commit_async, distkv_scan_next_many_async, distkv_transaction_get_many_async or
 * distkv_transaction_scan_async. Blocks until the future is complete.
 *
 * @param answers Receives the answers, NULL on failure. Free them with distkv_answers_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_answers(const distkv_future *future,
                                        distkv_answers **answers);

/**
 * Takes the result of a call that returns JSON, such as distkv_client_status_json_async or
 * distkv_client_backup_async. Blocks until the future is complete.
 *
 * @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *             distkv_bytes_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_json(const distkv_future *future,
                                     distkv_bytes **json);

/**
 * Takes the result of distkv_client_create_token_async, distkv_client_enqueue_async or distkv_node_metrics_async.
 * Blocks until the future is complete.
 *
 * @param text Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *             distkv_bytes_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_text(const distkv_future *future,
                                     distkv_bytes **text);

/**
 * Takes the result of distkv_client_increment_async. Blocks until the future is complete.
 *
 * @param value Receives the new value, 0 on failure. May be NULL.
 * @return As distkv_client_increment; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_integer(const distkv_future *future,
                                        int64_t *value);

/**
 * Takes the result of distkv_client_count_async or distkv_client_delete_prefix_async. Blocks until the future is
 * complete.
 *
 * @param count Receives the number of keys, 0 on failure. May be NULL.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_count(const distkv_future *future,
                                      uint64_t *count);

/**
 * Cancels a call: its future fails with DISTKV_CANCELLED unless it is already complete. A write already sent
 * may still be applied. NULL does nothing; neither does a future created before a fork, in the child.
 * Thread-safe.
 */
void distkv_future_cancel(const distkv_future *future);

/**
 * Frees a future, and with it a result that was not taken. A call in flight is neither waited for nor
 * cancelled, and its callback will still run. NULL does nothing; neither does a future created before a fork,
 * in the child. No other thread may be using the handle.
 */
void distkv_future_free(distkv_future *future);

/**
 * Sends the log records of all nodes and clients in this process to a callback. An earlier callback is removed as
 * by distkv_log_clear_callback.
 *
 * The callback runs on one library thread and may call the library. If it is slow, records are dropped and counted;
 * nodes never wait for it. A forked child starts without a callback. exit() discards queued records and waits up
 * to a second for a running callback, before it destroys the static objects constructed before this call.
 *
 * @param level     The most verbose level to deliver, a DISTKV_LOG_ constant.
 * @param callback  The function.
 * @param release   Called once on the same thread after the last record, to free user_data; not called if this
 *                  function fails. May be NULL.
 * @param user_data Passed to both functions. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT or DISTKV_WOULD_DEADLOCK (inside a future's callback), which change
 * nothing; or DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_log_set_callback(int level,
                                      distkv_log_callback callback,
                                      distkv_callback release,
                                      void *user_data);

/**
 * Removes the log callback, if any. Delivers queued records for up to a second, then waits for the callback to
 * return, so do not hold a lock that it needs. Inside the log callback it discards queued records and returns at
 * once. Either way the callback is not called again.
 *
 * @return NULL, or DISTKV_WOULD_DEADLOCK (inside a future's callback; nothing changes), DISTKV_INTERNAL.
 * Thread-safe.
 */
distkv_error *distkv_log_clear_callback(void);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* DISTKV_H */
