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
