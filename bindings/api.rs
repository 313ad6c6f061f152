//! The calls and records that `make generate` writes for every language. It parses this file, which is not compiled.
//!
//! A function exposes the method of `kvcore::api::Client` that has its name and arguments. Argument and result types are
//! those of `xtask/types.toml`; a result can also be a record or a `Vec`. The options come last.
//!
//! | Attribute | On | Meaning |
//! |---|---|---|
//! | `core` | function | The call of the core, if it differs |
//! | `discardable` | function | Callers may ignore the result. Otherwise a JSON result adds `_json` to the C and C++ names |
//! | `c`, `cpp`, `c_result` | function | The name in C after `distkv_client_`, in C++, or of the output in C, if it differs |
//! | `rust` | function | The method of `Admin` if its name differs, or `by_hand`, as for every call on data |
//! | `kotlin_class` | function | The base class of `Client` that declares it |
//! | `kotlin_direct` | function | Kotlin calls the method of `Direct.kt` instead of UniFFI's |
//! | `swift` | argument | The label, if it differs |
//! | `core` | record | The name of the core's struct, if it differs |
//! | `by_hand` | record | The layers that have their own declaration |
//!
//! In documentation, `ring()`, `Kind::NotFound`, `allow_all` and `None` are spelled as in each language. A last paragraph
//! that starts with `>>>` is a Python doctest.

// Raise it with the first addition to the C API after a release.
#![c_api_version = "15"]

// --- Records, each after those that it contains. Fields and documentation come from the core's struct. ---

struct Status;
#[core = "MemberStatus"]
struct Member;

#[by_hand = "python uniffi swift"]
struct Tuning;
struct NodeLoad;
#[core = "MoveStatus"]
struct Move;
#[core = "RingStatus"]
struct Ring;
struct PlannedMove;
struct PlannedLoad;
#[by_hand = "swift"]
struct Plan;

struct Scaling;
struct PartitionStatus;
struct SplitStatus;
struct ScalingStatus;
struct PlannedSplit;
struct ScalingPlan;

#[by_hand = "swift"]
struct Grant;
#[by_hand = "swift"]
struct RoleInfo;
#[by_hand = "swift"]
struct UserInfo;
#[by_hand = "swift"]
struct AccessList;

struct HealthReport;
struct MemberLevel;
struct UpgradeStatus;

struct BackupInfo;

struct Colocation;
#[by_hand = "rust"]
struct QueueStats;
#[by_hand = "rust"]
struct QueueInfo;
#[by_hand = "rust"]
struct DeadJob;

// --- Counters and prefixes ---

/// Atomically adds `by`, which may be negative, to a signed 64-bit integer stored as decimal text, and returns the new
/// value. An absent key counts as 0.
///
/// By default the key keeps its TTL or lease. A TTL that is given is set only if the
/// key has no expiry yet, so later increments do not extend it.
///
/// `Kind::InvalidArgument` if the value is not such an integer or the sum overflows.
///
/// >>> db.increment("visits"), db.increment("visits", -3), db.get("visits")
/// (1, -2, b'-2')
/// >>> db.increment("requests", ttl=60), db.increment("requests")
/// (1, 2)
#[core = "increment(key, by, api::UpdateOptions { call: options, ttl })"]
#[discardable]
#[rust = "by_hand"]
fn increment(#[swift = "_"] key: Key, by: Step, ttl: TtlOptions, options: TtlWriteOptions) -> i64 {}

/// Returns the number of keys with a prefix; with an empty one, of all keys. Like a scan, it does not read from a single
/// point in time, and the timeout applies to each page.
///
/// >>> revisions = db.put_many({"user/1": "Ada", "user/2": "Grace", "visits": "3"})
/// >>> db.count("user/"), db.count()
/// (2, 3)
#[kotlin_direct]
#[rust = "by_hand"]
fn count(prefix: OptionalPrefix, options: ReadOptions) -> u64 {}

/// Deletes the keys with a prefix and returns their number. It is not atomic: after a failure, some may be deleted. The
/// timeout applies to each page.
///
/// It leaves the keys of locks, elections and queues, unless the prefix starts with `_locks/`, `_elections/` or `_queues/`.
/// An empty prefix deletes all other keys, and fails with `Kind::InvalidArgument` unless `allow_all` is set.
///
/// >>> revisions = db.put_many({"user/1": "Ada", "user/2": "Grace", "visits": "3"})
/// >>> db.delete_prefix("user/"), list(db)
/// (2, [b'visits'])
#[discardable]
#[cpp = "erase_prefix"]
#[rust = "by_hand"]
fn delete_prefix(#[swift = "_"] prefix: Prefix, allow_all: Flag, options: WriteOptions) -> u64 {}

/// Deletes the keys with a prefix, except those of locks and elections, and returns their number. It leaves those of queues
/// unless the prefix starts with `_queues/`. It is not atomic. The timeout applies to each page.
///
/// An empty prefix fails with `Kind::InvalidArgument` unless `allow_all` is set.
#[discardable]
#[cpp = "erase_prefix_keeping_locks"]
#[rust = "by_hand"]
fn delete_prefix_keeping_locks(#[swift = "_"] prefix: Prefix, allow_all: Flag, options: WriteOptions) -> u64 {}

/// Deletes the keys with a prefix, except those of locks, elections and queues, and returns their number. It is not atomic.
/// The timeout applies to each page.
///
/// An empty prefix fails with `Kind::InvalidArgument` unless `allow_all` is set.
#[discardable]
#[cpp = "erase_prefix_keeping_locks_and_jobs"]
#[rust = "by_hand"]
fn delete_prefix_keeping_locks_and_jobs(#[swift = "_"] prefix: Prefix, allow_all: Flag, options: WriteOptions) -> u64 {}

// --- Key groups ---

/// Keeps the keys that share `prefix` and their next `segments` segments in one partition. The prefix's last byte separates
/// segments: with "user/" and 1, everything under "user/7/" is a group. A scan, count, watch or transaction within a group
/// involves only its partition. The rule is permanent, and repeating it succeeds. For administrators only.
///
/// `Kind::InvalidArgument` if the prefix has keys, is reserved or overlaps another rule.
///
/// >>> db.colocate("user/", segments=1)
/// >>> db.colocations()
/// [Colocation(prefix=b'user/', segments=1)]
fn colocate(#[swift = "_"] prefix: GroupPrefix, segments: Segments, options: Timeout) {}

/// Returns the rules that `colocate()` has declared, oldest first.
fn colocations(options: Timeout) -> Vec<Colocation> {}

// --- Queues ---

/// Adds a job to a queue, and returns its id. The job becomes ready after the delay. Queues need not be created.
///
/// `Kind::InvalidArgument` for a name that is empty, has a "/" or more than 200 bytes.
#[discardable]
#[c_result = "id"]
#[rust = "by_hand"]
fn enqueue(#[swift = "_"] queue: QueueName, #[swift = "_"] value: Value, delay: Delay, options: WriteOptions) -> String {}

/// Adds jobs to a queue atomically and in order, and returns their ids.
///
/// `Kind::TooLarge` above 5,000 jobs or 16 MiB; otherwise it fails as `enqueue()` does.
#[discardable]
#[c_result = "ids"]
#[rust = "by_hand"]
fn enqueue_many(#[swift = "_"] queue: QueueName, #[swift = "_"] values: Values, delay: Delay, options: WriteOptions) -> Vec<String> {}

/// Adds a job, unless the queue got one with the same `key` within that job's window. Returns the id of either, so the call
/// can be repeated after a timeout. The window starts when the job is added, and continues after it is done.
///
/// `Kind::InvalidArgument` for a key that is empty or above 1,024 bytes; otherwise it fails as `enqueue()` does.
#[discardable]
#[c_result = "id"]
#[rust = "by_hand"]
fn enqueue_once(
    #[swift = "_"] queue: QueueName,
    #[swift = "_"] value: Value,
    key: DeduplicationKey,
    window: Window,
    delay: Delay,
    options: WriteOptions,
) -> String {
}

/// Lists the queues that have jobs, sorted by name. The timeout applies to each request.
#[rust = "by_hand"]
fn queues(options: Timeout) -> Vec<QueueInfo> {}

/// Counts the jobs of a queue, at a cost that does not depend on their number.
#[rust = "by_hand"]
fn queue_stats(#[swift = "_"] queue: QueueName, options: Timeout) -> QueueStats {}

/// Returns the oldest `limit` jobs of a queue's dead-letter list. `Kind::InvalidArgument` for a limit above 1,000.
#[rust = "by_hand"]
fn dead_jobs(#[swift = "_"] queue: QueueName, limit: Limit, options: Timeout) -> Vec<DeadJob> {}

/// Moves a job from the dead-letter list to the end of its queue, with no attempts. Returns whether it was in that list.
#[discardable]
#[rust = "by_hand"]
fn requeue_job(#[swift = "_"] queue: QueueName, id: JobId, options: WriteOptions) -> bool {}

/// Requeues all jobs of a queue's dead-letter list, oldest first, and returns their number. It is not atomic.
#[discardable]
#[rust = "by_hand"]
fn requeue_dead_jobs(#[swift = "_"] queue: QueueName, options: WriteOptions) -> u64 {}

/// Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed.
#[discardable]
#[cpp = "erase_job"]
#[rust = "by_hand"]
fn delete_job(#[swift = "_"] queue: QueueName, id: JobId, options: WriteOptions) -> bool {}

// --- Status and membership ---

/// Returns the status of the responding node and its cluster.
///
/// >>> status = db.status()
/// >>> status.partitions, status.leaderless, status.stuck
/// (1, 0, ())
fn status() -> Status {}

/// Returns the members of the cluster, as the responding node sees them. A member's state is "up", "down", "leaving" or
/// "dead".
///
/// >>> [member.state for member in db.members()]
/// ['up']
fn members() -> Vec<Member> {}

/// Returns the replicas and leaders per node and the moves in progress, as the responding node sees them.
///
/// >>> ring = db.ring()
/// >>> [load.replicas for load in ring.nodes], ring.moves
/// ([1], ())
fn ring() -> Ring {}

/// Returns the rebalance plan, assuming that the given nodes join and those with the given ids leave. Changes nothing. The
/// first added node is called "new-1".
///
/// `Kind::NotFound` for an unknown id; `Kind::InvalidArgument` for a weight out of range, or if no node would remain.
///
/// >>> plan = db.plan(with_nodes=[distkv.Newcomer(weight=2.0)])
/// >>> len(plan.moves)
/// 1
fn plan(with: Newcomers, without: NodeIds, options: Timeout) -> Plan {}

/// Moves the replicas and the vote of this client's ephemeral node to other members, and waits up to the node's drain timeout.
/// Call it when the instance is told to stop. All calls keep working, and the node gets no data until it is closed. In a
/// shared store, any process may call it. Idempotent. After a timeout or a cancellation, the drain continues.
///
/// `Kind::InvalidArgument` for a thin client, or if the node is not ephemeral; `Kind::Timeout`, with the reason, if data
/// remains; `Kind::Unavailable` if it is the last member.
#[rust = "by_hand"]
fn drain() {}

/// Decommissions the member with this id: its replicas move to other nodes, then it is removed. Returns once the request is
/// committed; `ring()` shows progress. Idempotent.
///
/// `Kind::NotFound` for an unknown id; `Kind::InvalidArgument` if no node would remain to hold its replicas.
fn leave(#[swift = "_"] node: NodeId, options: Timeout) {}

/// Cancels the leave of the member with this id, so that it stays and gets its share of the replicas back. Does nothing if it
/// is not leaving.
///
/// `Kind::NotFound` if it has already left.
fn cancel_leave(#[swift = "_"] node: NodeId, options: Timeout) {}

/// Removes a permanently failed member and rebuilds its replicas elsewhere. Its id can never rejoin.
///
/// `Kind::NotFound` for an unknown id; `Kind::InvalidArgument` if it is up, has the last copy of any data, or is needed for
/// a partition's quorum. `force` removes it anyway, and data that only it holds is lost.
fn remove(#[swift = "_"] node: NodeId, force: Flag, options: Timeout) {}

/// Transfers the leadership of a partition, counted from 0, to another replica. Returns once the request is committed; the
/// transfer follows once the target has caught up.
///
/// `Kind::NotFound` if there is no such partition or the node does not hold it.
fn transfer(partition: PartitionId, #[swift = "to"] node: NodeId, options: Timeout) {}

/// Changes the given settings for rebalancing and dead node detection, and returns the resulting settings. Their
/// fields document the units.
///
/// `Kind::InvalidArgument` for a setting out of range.
///
/// >>> db.tune(moves_per_node=2, move_rate="64MiB", dead_node_timeout="5m").moves_per_node
/// 2
#[discardable]
fn tune(change: Retune, options: Timeout) -> Tuning {}

// --- Restarts and upgrades ---

/// Returns the cluster's problems, one sentence each. The list is empty if the cluster is healthy: every member answers and
/// every replica is up to date. To get an error otherwise, call `require_healthy()`.
///
/// >>> problems = db.health().problems
#[rust = "by_hand"]
fn health(options: Timeout) -> Problems {}

/// Succeeds only if the cluster is healthy: every member answers and every replica is up to date. Warnings do not count.
///
/// `Kind::Unavailable`, with the problems in its message, if it is not.
#[c = "health"]
#[cpp = "health"]
#[rust = "health"]
fn require_healthy(options: Timeout) {}

/// Returns the cluster's problems, and warnings of risks that do not make it unhealthy, such as an expiring certificate.
/// The cluster is healthy only if there are no problems.
///
/// >>> db.health_report().warnings[0].endswith("run at least three nodes")
/// True
fn health_report(options: Timeout) -> HealthReport {}

/// Returns the reasons why the member with this id must not be stopped now. The list is empty if it may be stopped: every
/// partition and the metadata group keep a quorum without it, and no two members depend on it as their only relay. To get
/// an error otherwise, call `require_ok_to_stop()`.
///
/// `Kind::NotFound` for an unknown id.
///
/// >>> verdict = db.ok_to_stop(db.status().node)
/// >>> bool(verdict), verdict.problems[0]
/// (False, 'the metadata group would have no quorum')
#[rust = "by_hand"]
fn ok_to_stop(#[swift = "_"] node: NodeId, options: Timeout) -> Problems {}

/// Succeeds only if the member with this id may be stopped now: every partition and the metadata group keep a quorum
/// without it, and no two members depend on it as their only relay.
///
/// `Kind::Unavailable`, with the reasons in its message, if it must not be stopped; `Kind::NotFound` for an unknown id.
#[c = "ok_to_stop"]
#[cpp = "ok_to_stop"]
#[rust = "ok_to_stop"]
fn require_ok_to_stop(#[swift = "_"] node: NodeId, options: Timeout) {}

/// Returns the cluster's feature level, and the highest level that each member supports. For administrators only.
///
/// >>> status = db.upgrade_status()
/// >>> all(member.supported == status.level for member in status.members)
/// True
fn upgrade_status(options: Timeout) -> UpgradeStatus {}

/// Raises the cluster's feature level, after all nodes were upgraded. Older versions can then neither join nor open the
/// data. Calling it again changes nothing.
///
/// `Kind::InvalidArgument` while a member runs an older version; `Kind::Unavailable` while one is down.
fn finalize_upgrade(options: Timeout) {}

// --- Splits and the replication factor ---

/// Returns the scaling settings, each partition with its load, and the running and waiting splits. A split's stage is
/// "waiting", "copying" or "finishing".
///
/// >>> status = db.scaling()
/// >>> status.roots, len(status.partitions), status.splits
/// (1, 1, ())
#[kotlin_class = "Partitions"]
fn scaling(options: Timeout) -> ScalingStatus {}

/// Changes whichever is given of the replication factor (1 to 9), automatic splitting and the split size (1 MiB to 1 TiB),
/// and returns the resulting settings. Replicas are then added or removed one at a time; `ring()` shows progress.
///
/// `Kind::InvalidArgument` for a setting out of range.
///
/// >>> db.rescale(replication_factor=5, split_size="2GiB")
/// Scaling(replication_factor=5, auto_split=True, split_size=2147483648)
#[discardable]
#[kotlin_class = "Partitions"]
fn rescale(change: Rescale, options: Timeout) -> Scaling {}

/// Splits a partition in two. Returns once the request is committed; `scaling()` shows progress. Does nothing if the
/// partition has split already. Partitions cannot be merged.
///
/// `Kind::NotFound` if there is no such partition; `Kind::InvalidArgument` if it cannot be split further.
#[kotlin_class = "Partitions"]
fn split(partition: PartitionId, options: Timeout) {}

/// Like `plan()`, but also assumes the given settings of `rescale()`, and lists the splits that precede the moves. Changes
/// nothing. A split's reason is "requested", "size" or "nodes".
///
/// >>> plan = db.plan_scaling(with_nodes=[distkv.Newcomer()], replication_factor=2)
/// >>> len(plan.moves), plan.splits
/// (1, ())
#[kotlin_class = "Partitions"]
fn plan_scaling(with: Newcomers, without: NodeIds, change: Rescale, options: Timeout) -> ScalingPlan {}

// --- Users, roles and tokens ---

/// Creates a user without roles. Succeeds if it exists. Names of users and roles have 1 to 64 bytes of letters, digits and
/// "-_.@:".
///
/// All changes to users, roles and tokens fail with `Kind::PermissionDenied` unless the caller is an administrator, with
/// `Kind::InvalidArgument` for a malformed or built-in name, and with `Kind::TooLarge` at the limit of the policy's size.
#[core = "change_access(api::AccessChange::AddUser { user }, options)"]
fn add_user(#[swift = "_"] user: Text, options: Timeout) {}

/// Removes a user and its tokens. `Kind::NotFound` if there is no such user.
#[core = "change_access(api::AccessChange::RemoveUser { user }, options)"]
fn remove_user(#[swift = "_"] user: Text, options: Timeout) {}

/// Creates a role without grants. Succeeds if it exists.
#[core = "change_access(api::AccessChange::AddRole { role }, options)"]
fn add_role(#[swift = "_"] role: Text, options: Timeout) {}

/// Removes a role, from its users too. `Kind::NotFound` if there is no such role.
#[core = "change_access(api::AccessChange::RemoveRole { role }, options)"]
fn remove_role(#[swift = "_"] role: Text, options: Timeout) {}

/// Gives a role to a user. The built-in role "admin" allows everything. `Kind::NotFound` if either does not exist.
#[core = "change_access(api::AccessChange::GrantRole { user, role }, options)"]
fn grant_role(user: Text, role: Text, options: Timeout) {}

/// Takes a role from a user. `Kind::NotFound` if there is no such user, or it does not have the role.
#[core = "change_access(api::AccessChange::RevokeRole { user, role }, options)"]
fn revoke_role(user: Text, role: Text, options: Timeout) {}

/// Sets a role's permission on the keys with a prefix. An empty prefix covers all keys. `Kind::NotFound` if there is no such
/// role.
#[core = "change_access(api::AccessChange::GrantPrefix { role, prefix: prefix.into(), permission }, options)"]
fn grant_prefix(role: Text, prefix: Prefix, permission: Permission, options: Timeout) {}

/// Removes a role's grant on exactly this prefix. `Kind::NotFound` if there is no such role or grant.
#[core = "change_access(api::AccessChange::RevokePrefix { role, prefix: prefix.into() }, options)"]
fn revoke_prefix(role: Text, prefix: Prefix, options: Timeout) {}

/// Returns a new token for a user. Only its hash is stored, so it cannot be shown again. `Kind::NotFound` if there is no
/// such user.
#[core = "create_token(&user, options)"]
#[c_result = "token"]
fn create_token(#[swift = "_"] user: Text, options: Timeout) -> String {}

/// Revokes the token "dkv_ID_SECRET", given its ID from `access_list()` or the whole token. `Kind::NotFound` if there is no
/// such token.
#[core = "change_access(api::AccessChange::RevokeToken { id }, options)"]
fn revoke_token(#[swift = "_"] id: Text, options: Timeout) {}

/// Returns all users and roles. Tokens are listed by id. For administrators only.
fn access_list(options: Timeout) -> AccessList {}
