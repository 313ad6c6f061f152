/* distkv: a distributed, strongly consistent key-value store inside your process.
 *
 * Generated from bindings/c by `make header`; do not edit. */

#ifndef DISTKV_H
#define DISTKV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/**
 * @file distkv.h
 * distkv: a strongly consistent, distributed key-value store inside the process that uses it.
 *
 * A process starts a node (it holds data, votes, and serves anyone), or connects a client to nodes
 * elsewhere; both lead to a distkv_client, which has the verbs.
 *
 * Errors: a function that can fail returns a distkv_error *, NULL for success; free it with
 * distkv_error_free. After a failure every output argument is zero (NULL, false, 0). A required
 * pointer that is NULL is DISTKV_INVALID_ARGUMENT, and the message names it; it never crashes.
 *
 * Handles (distkv_options, distkv_node, distkv_client, distkv_scan, distkv_batch, distkv_answers,
 * distkv_future, distkv_bytes, distkv_error) are made by the library and freed by the function ending
 * in _free, exactly once, when no other thread is using them; freeing NULL does nothing. Closing is not
 * freeing: after close every call on the handle answers DISTKV_CLOSED, while using a handle after it
 * was freed is undefined, as with free().
 *
 * Futures: a call blocks until it is over; its form that ends in _async returns a distkv_future at once,
 * to be waited for, asked, cancelled, or called back from, on any thread.
 *
 * Bytes: what the caller passes is copied or read during the call, never kept. What the library gives
 * as distkv_bytes is the caller's to free; what it lends as distkv_slice belongs to the handle it came
 * from, and the function says how long it may be read.
 *
 * Threads: nodes, clients and futures may be used from any number of threads at once. A scan is for one thread
 * at a time. The other handles may be read by many threads, but not be read by one while another
 * changes or frees them.
 *
 * fork(): a node, client, scan or future made before a fork answers DISTKV_FORKED in the child, and freeing it
 * there does nothing, on purpose: its threads stayed with the parent. The parent goes on as if
 * nothing had happened; the child opens its own, but no node on disk if the parent has had one: the exit() of such
 * a child also leaves out the exit handlers and static destructors that the parent had registered. Noticed is what
 * goes through fork(), not vfork() or a bare clone(), after which only exec and _exit are allowed anyway.
 *
 * The library installs no signal handlers, never unwinds into its host (a defect of its own is
 * DISTKV_INTERNAL), and stays in memory after dlclose().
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
 * Begins to start a node; see distkv_node_open_async_v.
 */
#define distkv_node_open_async(options) distkv_node_open_async_v(DISTKV_API_VERSION, (options))

/**
 * Begins to connect a client; see distkv_client_open_async_v.
 */
#define distkv_client_open_async(endpoints, options) \
    distkv_client_open_async_v(DISTKV_API_VERSION, (endpoints), (options))

/**
 * The version of the ABI this header describes: +1 whenever something is added. The macros
 * distkv_node_open and distkv_client_open pass it on, so that a library older than the header
 * answers DISTKV_UNSUPPORTED instead of doing something else than was meant.
 */
#define DISTKV_API_VERSION 2

/**
 * No error.
 */
#define DISTKV_OK 0

/**
 * The caller asked for something that makes no sense; the message names it.
 */
#define DISTKV_INVALID_ARGUMENT 1

/**
 * An administrative object does not exist. A missing key is no error.
 */
#define DISTKV_NOT_FOUND 2

/**
 * A condition did not hold; distkv_error_revision has the current revision.
 */
#define DISTKV_CONFLICT 3

/**
 * Something is above its limit; the message names both.
 */
#define DISTKV_TOO_LARGE 4

/**
 * No quorum or no leader in time.
 */
#define DISTKV_UNAVAILABLE 5

/**
 * The time was up after the command had been proposed: the outcome is unknown.
 */
#define DISTKV_TIMEOUT 6

/**
 * A queue or table is full; later may be better.
 */
#define DISTKV_OVERLOADED 7

/**
 * The disk is full. Heals when space returns.
 */
#define DISTKV_STORAGE_FULL 8

/**
 * Stored bytes are not what was written.
 */
#define DISTKV_CORRUPTION 9

/**
 * The caller did not say who it is.
 */
#define DISTKV_UNAUTHENTICATED 10

/**
 * The caller may not do that.
 */
#define DISTKV_PERMISSION_DENIED 11

/**
 * The handle was closed.
 */
#define DISTKV_CLOSED 12

/**
 * The handle was made before a fork and used in the child.
 */
#define DISTKV_FORKED 13

/**
 * A blocking call inside a callback.
 */
#define DISTKV_WOULD_DEADLOCK 14

/**
 * The other side belongs to another cluster.
 */
#define DISTKV_WRONG_CLUSTER 15

/**
 * The caller cancelled the call; the outcome is unknown.
 */
#define DISTKV_CANCELLED 16

/**
 * The other side, or the library, is of another version and cannot do this.
 */
#define DISTKV_UNSUPPORTED 17

/**
 * A defect in distkv.
 */
#define DISTKV_INTERNAL 18

/**
 * The retry came too late to be recognized as one.
 */
#define DISTKV_SESSION_EXPIRED 19

/**
 * A read sees every write that was acknowledged before it began: the leader asks a majority whether it still
 * leads.
 */
#define DISTKV_CONSISTENCY_LINEARIZABLE 0

/**
 * The same as long as the clocks of the nodes run at nearly the same rate: the leader trusts its lease, and asks
 * nobody.
 */
#define DISTKV_CONSISTENCY_LEASE 1

/**
 * A read sees what whichever replica is asked has by now; it may lie behind, and a later read may even go back.
 * Nobody else is asked, so it also works where there is no majority.
 */
#define DISTKV_CONSISTENCY_STALE 2

/**
 * The leader answers reads.
 */
#define DISTKV_PREFER_LEADER 0

/**
 * The nearest replica answers reads: the one in this process, or any that the client has a link to. It asks the
 * leader how far it must be, and is as fresh as asked for.
 */
#define DISTKV_PREFER_NEAREST 1

/**
 * What a call for many keys came to: one answer for each key or change, or for each pair that a scan found, in their
 * order, counted from 0. Owned by the caller, who frees it with distkv_answers_free; it depends on no other handle.
 * May be read from any thread.
 */
typedef struct distkv_answers distkv_answers;

/**
 * Changes that are to be made together, in the order in which they were added. Owned by the caller, who frees it
 * with distkv_batch_free; it depends on no other handle. To be changed by one thread at a time.
 */
typedef struct distkv_batch distkv_batch;

/**
 * Bytes that the library gave to the caller, who frees them with distkv_bytes_free. They never
 * change and live on when the client or node they came from is closed or freed.
 */
typedef struct distkv_bytes distkv_bytes;

/**
 * A client: the verbs, over a node in this process or over the network. May be used from any number
 * of threads at once.
 */
typedef struct distkv_client distkv_client;

/**
 * What went wrong with a call. Owned by the caller, who frees it with distkv_error_free; it depends
 * on no other handle. May be read from any thread.
 */
typedef struct distkv_error distkv_error;

/**
 * A call under way, and later what it came to. Each function whose name ends in _async begins one and returns at
 * once, never NULL: what it refuses is told by the future, as any other error. Owned by the caller, who frees it
 * with distkv_future_free. May be used from any number of threads at once, and outlives the client, scan or node
 * it came from. It is over by the timeout of the call, when it is cancelled, or when what it runs on is closed, so
 * that nobody waits for ever.
 */
typedef struct distkv_future distkv_future;

/**
 * A node: one member of a cluster, running in this process. May be used from any number of threads
 * at once.
 */
typedef struct distkv_node distkv_node;

/**
 * Settings of a node, a client, a call, a scan, or the tuning of a cluster. Whatever takes options copies
 * them, so that the same ones may be changed, used again, or freed at once. What a setting has no meaning for
 * ignores it.
 */
typedef struct distkv_options distkv_options;

/**
 * A scan under way: the pairs of a range in the order of their keys, read as they are taken. For one thread at a
 * time, since each call ends what the one before has lent; only distkv_scan_close may be called meanwhile by
 * others.
 */
typedef struct distkv_scan distkv_scan;

/**
 * An update, as the function sees it that makes the new value. It belongs to the library, and is there until that
 * function returns.
 */
typedef struct distkv_update distkv_update;

/**
 * Bytes that belong to somebody else. Those that the caller passes are the caller's: the library reads them
 * during the call and keeps no pointer to them. Those that the library hands out are the library's: what hands
 * them out says until when they may be read. A length of 0 is an empty value, whatever the pointer, which may
 * be NULL.
 */
typedef struct {
  /**
   * The first byte.
   */
  const uint8_t *data;
  /**
   * How many bytes there are.
   */
  size_t len;
} distkv_slice;

/**
 * Makes a new value out of the one a key has: it calls distkv_update_put with it, or does not, and then nothing is
 * changed. It may be called several times, and only what it made last counts. It must return, and not leave by longjmp
 * or a C++ exception. `found` says whether the key has a value, and `value` is that value, lent until the function
 * returns, empty if there is none; `user_data` is what was passed to distkv_client_update.
 */
typedef void (*distkv_change)(distkv_update *update, bool found, distkv_slice value, void *user_data);

/**
 * What a future calls once it is over, with the user_data that was passed along, which the library never looks at.
 * It must return, and not leave by longjmp or a C++ exception.
 */
typedef void (*distkv_callback)(void *user_data);

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * The version of the library, such as "0.1.0". Static text: valid for ever, not to be freed. This
 * function will never change. Thread-safe.
 */
const char *distkv_version(void);

/**
 * The error's code, one of the DISTKV_ constants; a newer library may answer with one that this
 * header does not know. DISTKV_OK if `error` is NULL. Thread-safe.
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
 * The revision in force, for DISTKV_CONFLICT (0: the key is absent); 0 for all other errors and if
 * `error` is NULL. Thread-safe.
 */
uint64_t distkv_error_revision(const distkv_error *error);

/**
 * What happened, for people: a lowercase sentence in UTF-8 with name=`value` pairs last,
 * NUL-terminated. Belongs to the error and is valid until that is freed; never NULL; empty if
 * `error` is NULL. Thread-safe.
 */
const char *distkv_error_message(const distkv_error *error);

/**
 * Frees an error, and with it its message. NULL does nothing. No other thread may be using it.
 */
void distkv_error_free(distkv_error *error);

/**
 * The bytes of a NUL-terminated text, without the NUL, borrowed from it. NULL makes an empty slice.
 * Thread-safe.
 */
distkv_slice distkv_slice_text(const char *text);

/**
 * The first of the bytes; valid until they are freed. NULL if `bytes` is NULL; not to be read if
 * there are none. Thread-safe.
 */
const uint8_t *distkv_bytes_data(const distkv_bytes *bytes);

/**
 * How many bytes there are; 0 if `bytes` is NULL. Thread-safe.
 */
size_t distkv_bytes_len(const distkv_bytes *bytes);

/**
 * How the value of a key was read, one of the DISTKV_CONSISTENCY_ constants: as was asked for, or better; a newer
 * library may answer with one that this header does not know. -1 for bytes that are no such value, and if `bytes` is
 * NULL. Thread-safe.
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
 * Node: where to listen, "IP:PORT"; port 0 picks a free one. Default: "127.0.0.1:0". The text is
 * copied, and checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_listen(distkv_options *options, const char *listen);

/**
 * Node: what others are told to dial, "HOST:PORT". Default: the address listened on. The text is
 * copied, and checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_advertise(distkv_options *options, const char *advertise);

/**
 * Node: the directory that holds its identity, log and data. Default: none, the node keeps all in
 * memory and is forgotten with its process. The path is copied; it may be any bytes.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_data_dir(distkv_options *options, const char *data_dir);

/**
 * Node: adds the address of a member, "HOST:PORT", that may be asked to let the node in. Default:
 * none, the node founds a cluster of its own if its directory is empty. The text is copied, and
 * checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_add_join(distkv_options *options, const char *address);

/**
 * Node: its failure zone (rack, data centre). A zone repeats among the nodes of a partition only
 * when no other is left. Default: none. The text is copied.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_zone(distkv_options *options, const char *zone);

/**
 * Node: its share of the data against others', 0.01 to 100. Default: 1.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_weight(distkv_options *options, double weight);

/**
 * Node: bytes of memory for what it stores: with a data directory for caches and tables that are not
 * written out yet, without one for all keys and values. 16 MiB to 1 TiB. Default: 512 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_memory_limit(distkv_options *options,
                                              uint64_t bytes);

/**
 * Node: bytes that its log of all replicas may take. 64 MiB to 1 TiB. Default: 1 GiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_log_budget(distkv_options *options, uint64_t bytes);

/**
 * Node: bytes of disk held back to clear up with when it is full, a sixteenth of the file system at
 * most. 0, or 1 MiB to 1 TiB. Default: 256 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_disk_reserve(distkv_options *options, uint64_t bytes);

/**
 * Node: bytes a second that it sends of snapshots to other replicas. 1 MiB to just below 4 GiB.
 * Default: 16 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_snapshot_rate(distkv_options *options, uint64_t bytes_a_second);

/**
 * Node: bytes a second that are written to disk in the background. 1 MiB to 16 GiB. Default: 256 MiB.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_compaction_rate(distkv_options *options,
                                                 uint64_t bytes_a_second);

/**
 * Node: milliseconds between Raft heartbeats, 10 to a third of the election timeout; keep it above the
 * round trip between nodes. Default: a quarter of the election timeout. Checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_heartbeat_interval_ms(distkv_options *options,
                                                       uint32_t interval_ms);

/**
 * Node: milliseconds that followers wait for a silent leader before they may elect another, 100 to
 * 10,000. Default: 1,000. Checked when the node is opened.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_election_timeout_ms(distkv_options *options, uint32_t timeout_ms);

/**
 * Tuning: replicas on their way to one node at a time, 1 to 64. Default: stays as it is, 1 at first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_moves_per_node(distkv_options *options,
                                                uint32_t moves);

/**
 * Tuning: bytes a second that each node sends of replicas, 1 MiB to just below 4 GiB; a node whose own
 * snapshot rate is lower keeps to that. 0: each node's own. Default: stays as it is, 0 at first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_move_rate(distkv_options *options,
                                           uint64_t bytes_a_second);

/**
 * Tuning: whether no more moves are to begin; those under way are finished. Default: stays as it is,
 * false at first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_paused(distkv_options *options,
                                        bool paused);

/**
 * Tuning: milliseconds without a link after which a node counts as dead, and its replicas are made
 * anew on others; 1,000 to 86,400,000. Default: stays as it is, 300,000 at first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_dead_node_timeout_ms(distkv_options *options, uint64_t timeout_ms);

/**
 * Tuning: if this part of the nodes or more vanishes at once, none of it is taken for dead; 0.001 to
 * 1.001, which takes any number for dead. It is kept in thousandths. Default: stays as it is, 0.5 at
 * first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_max_dead_fraction(distkv_options *options,
                                                   double fraction);

/**
 * How long, in milliseconds and at least 1, the call may take that is given these options: opening a
 * node (default: 60,000), opening a client (default: 5,000), or a call of a client. What a client
 * was opened with is also the default of its calls.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_timeout_ms(distkv_options *options,
                                            uint32_t timeout_ms);

/**
 * Node: create a cluster once this many nodes are up, every address to join answers, and none belongs to a
 * cluster. Give all nodes the same value and addresses. Default: not set. Since API version 2.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_bootstrap_expect(distkv_options *options,
                                                  uint32_t nodes);

/**
 * Node: whether to found a cluster although there are addresses to join, if none of them belongs to
 * one. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_bootstrap(distkv_options *options, bool bootstrap);

/**
 * Node: how many partitions its cluster has, a power of two from 1 to 4096; fixed at the founding.
 * Default: 8 for a founder; a joining node takes what the cluster has.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_partitions(distkv_options *options, uint32_t partitions);

/**
 * Node: how many nodes hold each partition, 1 to 9; fixed at the founding. Default: 3 for a founder;
 * a joining node takes what the cluster has.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_replication_factor(distkv_options *options,
                                                    uint32_t replication_factor);

/**
 * Node: how many virtual nodes a node of weight 1 has on the ring, 1 to 4096; fixed at the founding.
 * Default: 64 for a founder; a joining node takes what the cluster has.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_vnodes(distkv_options *options,
                                        uint32_t vnodes);

/**
 * Node: the feature level of a new cluster; a lower one lets older versions join. Default: the highest
 * supported. Since API version 2.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_feature_level(distkv_options *options,
                                               uint32_t level);

/**
 * Call: a put or delete is done only if the key has this revision; an absent key has revision 0. Else it
 * answers DISTKV_CONFLICT, with the revision in force (distkv_error_revision). A call for many keys answers
 * DISTKV_INVALID_ARGUMENT. Default: whatever it has.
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
 * Call or scan: how fresh reads must be, one of the DISTKV_CONSISTENCY_ constants. Default:
 * DISTKV_CONSISTENCY_LINEARIZABLE.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_consistency(distkv_options *options, int consistency);

/**
 * Call or scan: who is to answer reads, one of the DISTKV_PREFER_ constants. A stale read is answered by any
 * replica, whatever this says. Default: DISTKV_PREFER_LEADER.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_prefer(distkv_options *options,
                                        int prefer);

/**
 * Scan: only keys that begin with this, which is copied; 16 KiB at most, and empty for all. Not together with a
 * start or an end. Default: all keys.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_prefix(distkv_options *options,
                                        distkv_slice prefix);

/**
 * Scan: from this key on, which is copied; 16 KiB at most, and empty for the first. It need not exist. Default:
 * from the first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_start(distkv_options *options,
                                       distkv_slice start);

/**
 * Scan: up to this key and without it; it is copied, 16 KiB at most, and empty for no end. It need not exist; if
 * it does not lie behind the start, nothing is found. Default: to the last.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
 */
distkv_error *distkv_options_set_end(distkv_options *options,
                                     distkv_slice end);

/**
 * Scan: whether it goes from the end to the start. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_reverse(distkv_options *options, bool reverse);

/**
 * Scan: pairs at most; 0 for none at all, UINT64_MAX for no limit. Default: no limit.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_limit(distkv_options *options, uint64_t limit);

/**
 * Scan: whether to leave out the values, which are empty then. Default: false.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
 */
distkv_error *distkv_options_set_keys_only(distkv_options *options, bool keys_only);

/**
 * Starts a node and blocks until it is a member of a cluster and can serve. Call it as
 * distkv_node_open(options, &node), which passes the version.
 *
 * @param api_version DISTKV_API_VERSION, as the program was compiled with.
 * @param options     The node's settings; NULL for the defaults: a node in memory, on a free port of
 *                    the loopback interface, that founds a cluster. Read during the call only.
 * @param node        Receives the node, NULL on failure. Stop it with distkv_node_close, free it with
 *                    distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (a setting out of range, an address or directory in use,
 * settings other than the cluster's), DISTKV_WRONG_CLUSTER, DISTKV_UNAVAILABLE (nobody to join
 * answered in time), DISTKV_CORRUPTION, DISTKV_STORAGE_FULL, DISTKV_UNSUPPORTED (the library is older
 * than the header), DISTKV_INTERNAL. A failure leaves nothing running. Thread-safe.
 */
distkv_error *distkv_node_open_v(uint32_t api_version,
                                 const distkv_options *options,
                                 distkv_node **node);

/**
 * Begins distkv_node_open and returns at once. Call it as distkv_node_open_async(options), which passes the version.
 * The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_node has its result. Thread-safe.
 */
distkv_future *distkv_node_open_async_v(uint32_t api_version,
                                        const distkv_options *options);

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
 * The address that others are told to dial: "HOST:PORT", NUL-terminated.
 *
 * @param address Receives the text. It belongs to the node and is valid until distkv_node_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_address(const distkv_node *node, const char **address);

/**
 * A client over this node, with no network between them.
 *
 * @param client Receives the client, NULL on failure. Each call makes one more handle, to be freed
 *               with distkv_client_free, before or after the node; once the node is closed, calls on
 *               it answer DISTKV_CLOSED.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_node_client(const distkv_node *node,
                                 distkv_client **client);

/**
 * Has the node leave its cluster, and blocks until what it holds has gone to others and it is no longer
 * a member. It is then to be closed and freed. It never becomes a member again; with an empty directory
 * it is a new node.
 *
 * @param timeout_ms How long to wait at most, in milliseconds; 0 for no bound. After DISTKV_TIMEOUT the
 *                   node goes on leaving; calling again waits on.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as nobody left to hold what it holds),
 * DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_node_leave(const distkv_node *node,
                                uint32_t timeout_ms);

/**
 * Begins distkv_node_leave and returns at once. The future is over once the node is no longer a member, however long
 * that takes; to cancel it ends the wait, not the leaving.
 *
 * @return A future, never NULL; distkv_future_error has its result. Thread-safe.
 */
distkv_future *distkv_node_leave_async(const distkv_node *node);

/**
 * Blocks until the node is no longer a member of its cluster, because it has left or was removed, by
 * whomever. It is then to be closed and freed.
 *
 * @param timeout_ms How long to wait at most, in milliseconds; 0 for no bound.
 * @param departed   Receives whether it is no longer a member, false if the time was up and on failure.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED. Thread-safe.
 */
distkv_error *distkv_node_wait_departed(const distkv_node *node,
                                        uint32_t timeout_ms,
                                        bool *departed);

/**
 * Begins distkv_node_wait_departed and returns at once. The future is over, without an error, once the node is no
 * longer a member.
 *
 * @return A future, never NULL; distkv_future_error has its result. Thread-safe.
 */
distkv_future *distkv_node_wait_departed_async(const distkv_node *node);

/**
 * Stops the node and blocks until all that was acknowledged is on disk and its threads are gone.
 * Calls under way end; later ones on this handle answer DISTKV_CLOSED. The handle is still to be
 * freed. Closing twice is no error; a second close waits for the first.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK (inside a callback:
 * nothing is closed), or what went wrong while closing (the node is closed all the same). Thread-safe.
 */
distkv_error *distkv_node_close(const distkv_node *node);

/**
 * Frees a node, and closes it first if that was not done, as distkv_node_close would; what went wrong
 * then is lost. NULL does nothing; neither does a node made before a fork, in the child. No other
 * thread may be using the handle.
 */
void distkv_node_free(distkv_node *node);

/**
 * Connects a client to a cluster and blocks until a member has answered. Call it as
 * distkv_client_open(endpoints, options, &client), which passes the version.
 *
 * @param api_version DISTKV_API_VERSION, as the program was compiled with.
 * @param endpoints   Members to ask, "HOST:PORT", several separated by commas; NUL-terminated. The
 *                    client finds the others by itself. Read during the call only.
 * @param options     The client's settings, NULL for the defaults. Read during the call only.
 * @param client      Receives the client, NULL on failure. Free it with distkv_client_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (an address that does not parse), DISTKV_UNAVAILABLE
 * (nobody answered in time), DISTKV_UNSUPPORTED (the library is older than the header),
 * DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_open_v(uint32_t api_version,
                                   const char *endpoints,
                                   const distkv_options *options,
                                   distkv_client **client);

/**
 * Begins distkv_client_open and returns at once. Call it as distkv_client_open_async(endpoints, options), which
 * passes the version. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_client has its result. Thread-safe.
 */
distkv_future *distkv_client_open_async_v(uint32_t api_version,
                                          const char *endpoints,
                                          const distkv_options *options);

/**
 * Sets the value of a key, and blocks until it is safe on a majority of the key's replicas.
 *
 * @param key      1 byte to 16 KiB. Borrowed for the call.
 * @param value    0 bytes to 8 MiB. Borrowed for the call.
 * @param options  The call's settings (timeout, if_revision), NULL for the client's. Read during the call only.
 * @param revision Receives the value's revision, 0 on failure. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE,
 * DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_OVERLOADED, DISTKV_STORAGE_FULL, DISTKV_CLOSED,
 * DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_SESSION_EXPIRED, DISTKV_INTERNAL; and
 * DISTKV_CONFLICT if the key has another revision than if_revision, and nothing has changed. Thread-safe.
 */
distkv_error *distkv_client_put(const distkv_client *client,
                                distkv_slice key,
                                distkv_slice value,
                                const distkv_options *options,
                                uint64_t *revision);

/**
 * Begins distkv_client_put and returns at once, when the key and the value are copied. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_revision has its result. Thread-safe.
 */
distkv_future *distkv_client_put_async(const distkv_client *client,
                                       distkv_slice key,
                                       distkv_slice value,
                                       const distkv_options *options);

/**
 * Reads the value of a key, as of now: every write acknowledged before the call is seen, unless the options
 * ask for less. An absent key is no error.
 *
 * @param key      1 byte to 16 KiB. Borrowed for the call.
 * @param options  The call's settings (timeout, consistency, prefer), NULL for the client's. Read during the
 *                 call only.
 * @param found    Receives whether the key has a value, false on failure. May be NULL.
 * @param value    Receives the value, NULL if the key is absent and on failure; an empty value is not
 *                 NULL. distkv_bytes_consistency says how it was read. Free it with distkv_bytes_free.
 * @param revision Receives the revision that wrote the value, 0 if the key is absent and on failure.
 *                 May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE,
 * DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_OVERLOADED, DISTKV_CLOSED, DISTKV_FORKED,
 * DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_get(const distkv_client *client,
                                distkv_slice key,
                                const distkv_options *options,
                                bool *found,
                                distkv_bytes **value,
                                uint64_t *revision);

/**
 * Begins distkv_client_get and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_value has its result. Thread-safe.
 */
distkv_future *distkv_client_get_async(const distkv_client *client,
                                       distkv_slice key,
                                       const distkv_options *options);

/**
 * Removes a key, and blocks until that is safe on a majority of the key's replicas. An absent key is
 * no error.
 *
 * @param key     1 byte to 16 KiB. Borrowed for the call.
 * @param options The call's settings (timeout, if_revision), NULL for the client's. Read during the call only.
 * @param existed Receives whether the key had a value, false on failure. May be NULL.
 * @return As distkv_client_put. Thread-safe.
 */
distkv_error *distkv_client_delete(const distkv_client *client,
                                   distkv_slice key,
                                   const distkv_options *options,
                                   bool *existed);

/**
 * Begins distkv_client_delete and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_existed has its result. Thread-safe.
 */
distkv_future *distkv_client_delete_async(const distkv_client *client,
                                          distkv_slice key,
                                          const distkv_options *options);

/**
 * Closes a client: calls under way end with DISTKV_CLOSED or DISTKV_CANCELLED, later ones on this
 * handle answer DISTKV_CLOSED. The handle is still to be freed. Other clients, and the node if there
 * is one in this process, go on. Closing twice is no error; a second close waits for the first, except inside a
 * callback.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_client_close(const distkv_client *client);

/**
 * Frees a client, and closes it first if that was not done. NULL does nothing; neither does a client
 * made before a fork, in the child. No other thread may be using the handle.
 */
void distkv_client_free(distkv_client *client);

/**
 * Says what the new value is. Of several in one call of the function the last one counts. A value that cannot be (such
 * as one of more than 8 MiB) is refused by distkv_client_update, and nothing is changed then. Only for the thread on which
 * the function was called.
 *
 * @param value 0 bytes to 8 MiB. Copied.
 */
void distkv_update_put(distkv_update *update,
                       distkv_slice value);

/**
 * Reads the value of a key, has a function make another one of it, and puts that in its place, unless somebody else
 * has changed it meanwhile: then all over again, within the call's timeout. Blocks until that is safe on a majority of
 * the key's replicas.
 *
 * @param key       1 byte to 16 KiB. Borrowed for the call.
 * @param change    The function. It is called on this very thread, and may use the client itself.
 * @param user_data Passed to it. May be NULL.
 * @param options   The call's settings (timeout), NULL for the client's. Read during the call only.
 * @param revision  Receives the revision of the new value; 0 if the function made none, and on failure. May be NULL.
 * @return As distkv_client_put; DISTKV_CONFLICT if others came in between 1000 times or until the time was up.
 * Thread-safe.
 */
distkv_error *distkv_client_update(const distkv_client *client,
                                   distkv_slice key,
                                   distkv_change change,
                                   void *user_data,
                                   const distkv_options *options,
                                   uint64_t *revision);

/**
 * Begins distkv_client_update and returns at once, when the key is copied. The arguments are the same, but for
 * `release`. The function is called where callbacks are, see distkv_future_on_ready: it may take its time, but others
 * wait for their turn behind it, and whatever would have to wait answers DISTKV_WOULD_DEADLOCK.
 *
 * @param release Called with `user_data` when that is not needed any more, exactly once, whatever ends the call; after
 *                distkv_future_cancel the function may still be at work. On the same thread as the function, or on
 *                this one before the call returns, if it is refused. May be NULL.
 * @return A future, never NULL; distkv_future_get_revision has its result. Thread-safe.
 */
distkv_future *distkv_client_update_async(const distkv_client *client,
                                          distkv_slice key,
                                          distkv_change change,
                                          distkv_callback release,
                                          void *user_data,
                                          const distkv_options *options);

/**
 * Begins a scan, in the order of keys by their bytes, over all partitions; distkv_scan_next answers its pairs.
 * Each page that is read, about a thousand pairs, is of one moment of a partition; the moments of different
 * pages are not the same. A value above 1 MiB, or above 128 KiB with 64 partitions, is read by itself when its turn
 * comes, and may be newer than its page. A key that is there all along comes exactly once, whatever is written meanwhile. Does
 * not block: nothing is read before the first distkv_scan_next.
 *
 * @param options The scan's settings (prefix, start, end, reverse, limit, keys_only; consistency, prefer; timeout,
 *                which is that of each distkv_scan_next), NULL for all keys. Read during the call only.
 * @param scan    Receives the scan, NULL on failure. Free it with distkv_scan_free, before or after the client;
 *                once that is closed, distkv_scan_next answers DISTKV_CLOSED as soon as it needs more than it has
 *                read.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as a prefix together with a start), DISTKV_CLOSED,
 * DISTKV_FORKED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_scan(const distkv_client *client,
                                 const distkv_options *options,
                                 distkv_scan **scan);

/**
 * The next pair of a scan. Blocks now and then, while the next pairs are read.
 *
 * What it lends is not to be freed, and is valid until the next call of distkv_scan_next on the same scan, or
 * until distkv_scan_free; neither distkv_scan_close nor the end of the client or node ends it.
 *
 * @param found    Receives whether there was one more pair; false at the end, where it stays, and on failure.
 * @param key      Receives the key, lent; empty if there is none. May be NULL.
 * @param value    Receives the value, lent; empty if there is no pair, and in a scan of keys only. May be NULL.
 * @param revision Receives the revision that wrote the value, 0 if there is none. May be NULL.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_OVERLOADED,
 * DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_CORRUPTION,
 * DISTKV_UNSUPPORTED (the node is of an older version), DISTKV_INTERNAL. After a failure it may be called again,
 * and goes on where it was. For one thread at a time; others wait.
 */
distkv_error *distkv_scan_next(const distkv_scan *scan,
                               bool *found,
                               distkv_slice *key,
                               distkv_slice *value,
                               uint64_t *revision);

/**
 * The next pairs of a scan in one piece: as many as it has at hand, about a thousand, or else reads. Blocks if it
 * must read. It may take turns with distkv_scan_next, and ends what that has lent.
 *
 * @param answers Receives the pairs, in their order, NULL on failure; at the end of the scan there are none, and only
 *                there. distkv_answers_key, distkv_answers_value and distkv_answers_revision read them. Free them with
 *                distkv_answers_free.
 * @return As distkv_scan_next. For one thread at a time.
 */
distkv_error *distkv_scan_next_many(const distkv_scan *scan,
                                    distkv_answers **answers);

/**
 * Begins distkv_scan_next_many and returns at once. The next one is to be begun when this one is over. What it finds
 * is not lost if it is not taken: it comes again.
 *
 * @return A future, never NULL; distkv_future_get_answers has its result. For one thread at a time.
 */
distkv_future *distkv_scan_next_many_async(const distkv_scan *scan);

/**
 * Ends a scan before its end: nothing more is read, and later calls of distkv_scan_next answer DISTKV_CLOSED; one
 * under way ends as it would have. The handle is still to be freed. Closing twice is no error.
 *
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
 */
distkv_error *distkv_scan_close(const distkv_scan *scan);

/**
 * Frees a scan, and closes it first if that was not done; what it has lent is gone then. NULL does nothing;
 * neither does a scan made before a fork, in the child. No other thread may be using the handle.
 */
void distkv_scan_free(distkv_scan *scan);

/**
 * How many answers there are: as many as there were keys or changes. 0 if `answers` is NULL. Thread-safe.
 */
size_t distkv_answers_len(const distkv_answers *answers);

/**
 * Whether one of the answers is an error: the one that a call for this key alone would have returned. It is a new
 * one each time, to be freed with distkv_error_free as any other.
 *
 * @param index Which answer, counted from 0.
 * @return NULL if the key was read or the change was made; else what distkv_client_get, distkv_client_put or
 * distkv_client_delete return; DISTKV_INVALID_ARGUMENT also if `answers` is NULL or there is no such answer.
 * Thread-safe.
 */
distkv_error *distkv_answers_error(const distkv_answers *answers,
                                   size_t index);

/**
 * The key that a scan found; empty for all other answers, whose keys the caller knows. Lent: not to be freed, and
 * valid until distkv_answers_free. Thread-safe.
 */
distkv_slice distkv_answers_key(const distkv_answers *answers,
                                size_t index);

/**
 * Whether a key that was read has a value, as all have that a scan found. false for an absent key, a change, an
 * error, and if there is no such answer. Thread-safe.
 */
bool distkv_answers_found(const distkv_answers *answers,
                          size_t index);

/**
 * The value of a key that was read; empty wherever distkv_answers_found is false, and in a scan of keys only. Lent: not to be freed, and valid
 * until distkv_answers_free, also when the client or node is gone. Thread-safe.
 */
distkv_slice distkv_answers_value(const distkv_answers *answers,
                                  size_t index);

/**
 * The revision of the value that was read or put; 0 for an absent key, a delete, an error, and if there is no such
 * answer. Thread-safe.
 */
uint64_t distkv_answers_revision(const distkv_answers *answers,
                                 size_t index);

/**
 * Whether a key that was deleted had a value. false for all else. Thread-safe.
 */
bool distkv_answers_existed(const distkv_answers *answers, size_t index);

/**
 * How the value of a key was read, one of the DISTKV_CONSISTENCY_ constants: as was asked for, or better; a newer
 * library may answer with one that this header does not know. -1 wherever distkv_answers_found is false, and for
 * what a scan found. Thread-safe.
 */
int distkv_answers_consistency(const distkv_answers *answers,
                               size_t index);

/**
 * Frees answers, and with them the values they have lent. NULL does nothing. No other thread may be using them.
 */
void distkv_answers_free(distkv_answers *answers);

/**
 * Reads the values of many keys. Those of one partition are of one moment, as far as they
 * take no more than 4 MiB; absent keys are no error. One key may
 * be asked for several times.
 *
 * @param keys    `count` keys, each 1 byte to 16 KiB. The array and what it points to are borrowed for the call.
 *                May be NULL if `count` is 0.
 * @param count   How many keys: 0 to 10,000.
 * @param options The call's settings (timeout, consistency, prefer), NULL for the client's. Read during the call
 *                only.
 * @param answers Receives one answer for each key, in their order, NULL on failure. Free it with
 *                distkv_answers_free. What went wrong with one key, distkv_answers_error says:
 *                DISTKV_TOO_LARGE for those that would have brought all values together above 256 MiB.
 * @return NULL, or, with nothing asked, DISTKV_INVALID_ARGUMENT (such as an empty key, or if_revision among the
 * options), DISTKV_TOO_LARGE, DISTKV_OVERLOADED, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_CANCELLED, DISTKV_UNAVAILABLE, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_get_many(const distkv_client *client,
                                     const distkv_slice *keys,
                                     size_t count,
                                     const distkv_options *options,
                                     distkv_answers **answers);

/**
 * Begins distkv_client_get_many and returns at once, when the keys are copied. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_answers has its result. Thread-safe.
 */
distkv_future *distkv_client_get_many_async(const distkv_client *client,
                                            const distkv_slice *keys,
                                            size_t count,
                                            const distkv_options *options);

/**
 * Sets the values of many keys, and blocks until that is safe on a majority of the replicas of each. As
 * distkv_client_batch, with nothing but puts.
 *
 * @param keys    `count` keys, each 1 byte to 16 KiB. The array and what it points to are borrowed for the call.
 *                May be NULL if `count` is 0.
 * @param values  The value of each of them, 0 bytes to 8 MiB. Borrowed in the same way.
 * @param count   How many there are of each: 0 to 10,000, and 16 MiB in all with 64 bytes for each.
 * @param options The call's settings (timeout), NULL for the client's. Read during the call only.
 * @param answers Receives one answer for each key, in their order, NULL on failure: distkv_answers_revision has
 *                the revision of its value, distkv_answers_error what went wrong with it. Free it with
 *                distkv_answers_free.
 * @return As distkv_client_batch; DISTKV_INVALID_ARGUMENT also for an empty key. Thread-safe.
 */
distkv_error *distkv_client_put_many(const distkv_client *client,
                                     const distkv_slice *keys,
                                     const distkv_slice *values,
                                     size_t count,
                                     const distkv_options *options,
                                     distkv_answers **answers);

/**
 * Begins distkv_client_put_many and returns at once, when the keys and values are copied. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_answers has its result. Thread-safe.
 */
distkv_future *distkv_client_put_many_async(const distkv_client *client,
                                            const distkv_slice *keys,
                                            const distkv_slice *values,
                                            size_t count,
                                            const distkv_options *options);

/**
 * A new batch, empty; never NULL. Free it with distkv_batch_free. Thread-safe.
 */
distkv_batch *distkv_batch_new(void);

/**
 * Adds to a batch that a key is to get a value. Nothing is sent yet.
 *
 * @param key   1 byte to 16 KiB. Copied.
 * @param value 0 bytes to 8 MiB. Copied.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE (the key, the value, or the
 * batch, which holds up to 10,000 changes, and 16 MiB with 64 bytes for each); the batch is as it was then. For one
 * thread at a time.
 */
distkv_error *distkv_batch_put(distkv_batch *batch,
                               distkv_slice key,
                               distkv_slice value);

/**
 * Adds to a batch that a key is to be removed. Nothing is sent yet.
 *
 * @param key 1 byte to 16 KiB. Copied.
 * @return As distkv_batch_put.
 */
distkv_error *distkv_batch_delete(distkv_batch *batch, distkv_slice key);

/**
 * Frees a batch. NULL does nothing. No other thread may be using it.
 */
void distkv_batch_free(distkv_batch *batch);

/**
 * Makes the changes of a batch, and blocks until they are safe on a majority of the replicas of each key. Those to
 * keys of one partition are made in their order, as one step: all of them or none, and nobody sees a part.
 * Partitions are independent of each other: some may be changed and others not. There are no conditions.
 *
 * @param batch   The changes; there may be none. Read during the call only, and not changed: it may be added to,
 *                sent again, or freed.
 * @param options The call's settings (timeout), NULL for the client's. Read during the call only.
 * @param answers Receives one answer for each change, in their order, NULL on failure: distkv_answers_revision has
 *                the revision of what was put, distkv_answers_existed whether there was something to delete,
 *                distkv_answers_error what went wrong. Free it with distkv_answers_free.
 * @return NULL, or, with nothing changed, DISTKV_INVALID_ARGUMENT (such as if_revision among the options),
 * DISTKV_TOO_LARGE, DISTKV_OVERLOADED, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
 * DISTKV_UNAVAILABLE; or, where some may have been made (distkv_error_maybe_applied), DISTKV_CANCELLED,
 * DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_batch(const distkv_client *client,
                                  const distkv_batch *batch,
                                  const distkv_options *options,
                                  distkv_answers **answers);

/**
 * Begins distkv_client_batch and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_answers has its result. Thread-safe.
 */
distkv_future *distkv_client_batch_async(const distkv_client *client,
                                         const distkv_batch *batch,
                                         const distkv_options *options);

/**
 * What the node that answers knows of itself and its cluster: a JSON object {"node", "cluster", "address", "version",
 * "epoch", "partitions", "replication_factor", "replicas", "leaders", "leaderless", "lagging", "moves",
 * "under_replicated", "durable", "damaged", "full", "leaving", "metadata_leader", "stuck", ..}; later versions may add
 * to it.
 *
 * @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *             distkv_bytes_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_CLOSED, DISTKV_FORKED,
 * DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_status_json(const distkv_client *client,
                                        distkv_bytes **json);

/**
 * Begins distkv_client_status_json and returns at once.
 *
 * @return A future, never NULL; distkv_future_get_json has its result. Thread-safe.
 */
distkv_future *distkv_client_status_json_async(const distkv_client *client);

/**
 * The members of the cluster, as the node that answers sees them: a JSON array of {"id", "address", "state", "weight",
 * "zone", "replicas", "leaders"}, where the state is "up", "down", "leaving" or "dead"; later versions may add to it.
 *
 * @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *             distkv_bytes_free.
 * @return As distkv_client_status_json. Thread-safe.
 */
distkv_error *distkv_client_members_json(const distkv_client *client,
                                         distkv_bytes **json);

/**
 * Begins distkv_client_members_json and returns at once.
 *
 * @return A future, never NULL; distkv_future_get_json has its result. Thread-safe.
 */
distkv_future *distkv_client_members_json_async(const distkv_client *client);

/**
 * Who holds and leads how much, and the moves under way, as the node that answers sees it: a JSON
 * object {"epoch", "partitions", "replication_factor", "nodes": [{"id", "address", "state", "weight",
 * "zone", "replicas", "leaders", "bytes", "target"}], "moves": [{"partition", "from", "to", "bytes",
 * "sent"}], "tuning"}; later versions may add to it.
 *
 * @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *             distkv_bytes_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_CLOSED, DISTKV_FORKED,
 * DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_UNSUPPORTED (the node is of an older version),
 * DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_ring_json(const distkv_client *client,
                                      distkv_bytes **json);

/**
 * Begins distkv_client_ring_json and returns at once.
 *
 * @return A future, never NULL; distkv_future_get_json has its result. Thread-safe.
 */
distkv_future *distkv_client_ring_json_async(const distkv_client *client);

/**
 * Which moves are to come; or would be, if nodes came and went. Changes nothing. A JSON object {"epoch",
 * "moves": [{"partition", "from", "to", "bytes"}], "bytes", "seconds", "nodes": [{"id", "now",
 * "then"}]}; later versions may add to it. The first newcomer is called "new-1".
 *
 * @param with    The nodes that would come, separated by commas: the weight of each, 0.01 to 100, and if
 *                it is in a zone a colon and the zone, as in "1:rack-2,0.5". A zone with a comma cannot be
 *                asked about. NULL or "": none. Borrowed for the call.
 * @param without The ids of the members that would leave, separated by commas. NULL or "": none. Borrowed
 *                for the call.
 * @param options The call's settings (timeout), NULL for the client's. Read during the call only.
 * @param json    Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
 *                distkv_bytes_free.
 * @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_NOT_FOUND (an id of no member), DISTKV_UNAVAILABLE,
 * DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED,
 * DISTKV_UNSUPPORTED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_plan_json(const distkv_client *client,
                                      const char *with,
                                      const char *without,
                                      const distkv_options *options,
                                      distkv_bytes **json);

/**
 * Begins distkv_client_plan_json and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_json has its result. Thread-safe.
 */
distkv_future *distkv_client_plan_json_async(const distkv_client *client,
                                             const char *with,
                                             const char *without,
                                             const distkv_options *options);

/**
 * Has a member leave: its replicas go to others, then it is removed from the cluster. Returns once that
 * is decided; distkv_client_ring_json shows how far it is. Asking again changes nothing.
 *
 * @param node    The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options The call's settings (timeout), NULL for the client's. Read during the call only.
 * @return NULL, or DISTKV_INVALID_ARGUMENT (such as nobody left to hold what it holds), DISTKV_NOT_FOUND
 * (an id of no member), DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED,
 * DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
 */
distkv_error *distkv_client_leave(const distkv_client *client,
                                  const char *node,
                                  const distkv_options *options);

/**
 * Begins distkv_client_leave and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_error says how it went. Thread-safe.
 */
distkv_future *distkv_client_leave_async(const distkv_client *client,
                                         const char *node,
                                         const distkv_options *options);

/**
 * Removes a member that will not come back; others get its replicas. It never becomes a member again
 * under that id.
 *
 * @param node    The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param force   Whether to remove it although it is up, has the last copy of something, or is needed for
 *                a majority of some partition's replicas; what it alone had is lost then.
 * @param options The call's settings (timeout), NULL for the client's. Read during the call only.
 * @return As distkv_client_leave; DISTKV_INVALID_ARGUMENT also for what needs force. Thread-safe.
 */
distkv_error *distkv_client_remove(const distkv_client *client,
                                   const char *node,
                                   bool force,
                                   const distkv_options *options);

/**
 * Begins distkv_client_remove and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_error says how it went. Thread-safe.
 */
distkv_future *distkv_client_remove_async(const distkv_client *client,
                                          const char *node,
                                          bool force,
                                          const distkv_options *options);

/**
 * Has a partition led by another one of the nodes that hold it. Returns once that is decided; the leader
 * follows within a moment, once the node is up to date.
 *
 * @param partition The partition, counted from 0.
 * @param node      The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
 * @param options   The call's settings (timeout), NULL for the client's. Read during the call only.
 * @return As distkv_client_leave; DISTKV_NOT_FOUND if there is no such partition or the node does not
 * hold it. Thread-safe.
 */
distkv_error *distkv_client_transfer(const distkv_client *client,
                                     uint32_t partition,
                                     const char *node,
                                     const distkv_options *options);

/**
 * Begins distkv_client_transfer and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_error says how it went. Thread-safe.
 */
distkv_future *distkv_client_transfer_async(const distkv_client *client,
                                            uint32_t partition,
                                            const char *node,
                                            const distkv_options *options);

/**
 * Raises the cluster's feature level, after all nodes were upgraded. Older versions can then neither join nor
 * open the data. Calling it again changes nothing. Since API version 2.
 *
 * @param options The call's settings (timeout), NULL for the client's. Read during the call only.
 * @return NULL; DISTKV_INVALID_ARGUMENT while a member runs an older version, DISTKV_UNAVAILABLE while one is
 * down. Thread-safe.
 */
distkv_error *distkv_client_finalize_upgrade(const distkv_client *client,
                                             const distkv_options *options);

/**
 * Begins distkv_client_finalize_upgrade and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_error says how it went. Thread-safe.
 */
distkv_future *distkv_client_finalize_upgrade_async(const distkv_client *client,
                                                    const distkv_options *options);

/**
 * Changes how eagerly the cluster moves replicas and what it takes for dead: whatever of
 * distkv_options_set_moves_per_node, _move_rate, _paused, _dead_node_timeout_ms and _max_dead_fraction was
 * set in the options. The rest stays as it is.
 *
 * @param options What to change, and the call's settings (timeout); NULL changes nothing. Read during the
 *                call only.
 * @param json    Receives what it is then, a JSON object {"moves_per_node", "move_rate", "paused",
 *                "dead_node_timeout_ms", "max_dead_fraction"} to which later versions may add,
 *                in UTF-8 and not NUL-terminated; NULL on failure. Free it with distkv_bytes_free. May be
 *                NULL.
 * @return As distkv_client_leave; DISTKV_INVALID_ARGUMENT for a setting out of range. Thread-safe.
 */
distkv_error *distkv_client_tune(const distkv_client *client,
                                 const distkv_options *options,
                                 distkv_bytes **json);

/**
 * Begins distkv_client_tune and returns at once. The arguments are the same.
 *
 * @return A future, never NULL; distkv_future_get_json has its result. Thread-safe.
 */
distkv_future *distkv_client_tune_async(const distkv_client *client, const distkv_options *options);

/**
 * Blocks until a future is over.
 *
 * @param timeout_ms How long to wait at most, in milliseconds; 0 for no bound but the call's own timeout.
 * @param ready      Receives whether it is over, false if the time was up and on failure. May be NULL.
 * @return NULL, however the call ended; or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK.
 * Thread-safe.
 */
distkv_error *distkv_future_wait(const distkv_future *future,
                                 uint32_t timeout_ms,
                                 bool *ready);

/**
 * Whether a future is over, so that its result can be had without blocking. true also for one that can never be
 * waited for (NULL, or made before a fork): asking for its result says why. Never blocks. Thread-safe.
 */
bool distkv_future_is_ready(const distkv_future *future);

/**
 * Has a function called when a future is over: exactly once, whatever ends the call, the closing of its client or
 * node included. One that is over already calls back before this returns, on the same thread; else the callback
 * runs on a thread of the library that does nothing else: it may take its time, but others wait for their turn
 * behind it. Inside a callback the result of the future can be taken, and futures can be begun and freed, this one
 * too; whatever would have to wait answers DISTKV_WOULD_DEADLOCK.
 *
 * @param callback  The function. A future has one at most.
 * @param user_data Passed to it. May be NULL. It must stay valid until the callback has run, even if the future is
 *                  freed before.
 * @return NULL, or, and then there is no call, DISTKV_INVALID_ARGUMENT (such as a second callback), DISTKV_FORKED.
 * Thread-safe.
 */
distkv_error *distkv_future_on_ready(const distkv_future *future,
                                     distkv_callback callback,
                                     void *user_data);

/**
 * What went wrong with a call, or that nothing did; for calls with no result, such as distkv_client_leave_async,
 * that is all there is to know. Blocks until the future is over. Takes nothing, and answers a new error each time.
 *
 * @return NULL if the call succeeded, else what the blocking form of the call returns; also
 * DISTKV_INVALID_ARGUMENT (`future` is NULL), DISTKV_FORKED, DISTKV_WOULD_DEADLOCK. Thread-safe.
 */
distkv_error *distkv_future_error(const distkv_future *future);

/**
 * Takes the result of distkv_node_open_async. Blocks until the future is over. A node that nobody takes is closed when the
 * future is freed.
 *
 * @param node Receives the node, NULL on failure. Stop it with distkv_node_close, free it with distkv_node_free.
 * @return As distkv_node_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_node(const distkv_future *future,
                                     distkv_node **node);

/**
 * Takes the result of distkv_client_open_async. Blocks until the future is over.
 *
 * @param client Receives the client, NULL on failure. Free it with distkv_client_free.
 * @return As distkv_client_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_client(const distkv_future *future,
                                       distkv_client **client);

/**
 * Takes the result of distkv_client_put_async or distkv_client_update_async. Blocks until the future is over.
 *
 * @param revision Receives the value's revision, 0 on failure, and if an update has changed nothing. May be NULL.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also for a future of another call, which keeps its result,
 * and for a result that was taken before. Thread-safe.
 */
distkv_error *distkv_future_get_revision(const distkv_future *future,
                                         uint64_t *revision);

/**
 * Takes the result of distkv_client_get_async. Blocks until the future is over.
 *
 * @param found    Receives whether the key has a value, false on failure. May be NULL.
 * @param value    Receives the value, NULL if the key is absent and on failure; an empty value is not NULL. Free it
 *                 with distkv_bytes_free.
 * @param revision Receives the revision that wrote the value, 0 if the key is absent and on failure. May be NULL.
 * @return As distkv_client_get; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_value(const distkv_future *future,
                                      bool *found,
                                      distkv_bytes **value,
                                      uint64_t *revision);

/**
 * Takes the result of distkv_client_delete_async. Blocks until the future is over.
 *
 * @param existed Receives whether the key had a value, false on failure. May be NULL.
 * @return As distkv_client_delete; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
 */
distkv_error *distkv_future_get_existed(const distkv_future *future,
                                        bool *existed);

/**
 * Takes the result of distkv_client_get_many_async, distkv_client_put_many_async, distkv_client_batch_async or
 * distkv_scan_next_many_async. Blocks until the future is over.
 *
 * @param answers Receives the answers, NULL on failure. Free them with distkv_answers_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_answers(const distkv_future *future,
                                        distkv_answers **answers);

/**
 * Takes the result of distkv_client_status_json_async, distkv_client_members_json_async,
 * distkv_client_ring_json_async, distkv_client_plan_json_async or distkv_client_tune_async. Blocks until the future
 * is over.
 *
 * @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with distkv_bytes_free.
 * @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
 * Thread-safe.
 */
distkv_error *distkv_future_get_json(const distkv_future *future,
                                     distkv_bytes **json);

/**
 * Gives up a call: its future is over with DISTKV_CANCELLED, unless it was over before. A change that had been sent
 * may still be made. NULL does nothing; neither does a future made before a fork, in the child. Thread-safe.
 */
void distkv_future_cancel(const distkv_future *future);

/**
 * Frees a future, and with it a result that was not taken. A call under way is neither waited for nor cancelled, and
 * its callback will still run. NULL does nothing; neither does a future made before a fork, in the child. No other
 * thread may be using the handle.
 */
void distkv_future_free(distkv_future *future);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* DISTKV_H */
