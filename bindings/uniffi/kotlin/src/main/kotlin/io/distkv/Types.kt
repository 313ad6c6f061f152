/** What comes as it is from the generated code. Their documentation stands there, in `io.distkv.ffi`. */
package io.distkv

/** How fresh a read is: `LINEARIZABLE` (the default), `LEASE` or `STALE`. */
public typealias Consistency = io.distkv.ffi.Consistency

/** Who answers a read: `LEADER` (the default) or `NEAREST`. */
public typealias Prefer = io.distkv.ffi.Prefer

/** A hypothetical node for [Client.plan]. */
public typealias Newcomer = io.distkv.ffi.Newcomer

/** What a [Grant] allows: `READ`, `WRITE` or `READ_WRITE`. Compare the prefixes of grants with `contentEquals`. */
public typealias Permission = io.distkv.ffi.Permission

// BEGIN GENERATED: kotlin_records

/**
 * One node's view of itself and its cluster. Ids are in hexadecimal, as they are shown everywhere.
 *
 * - `node: String`: The node's id.
 * - `cluster: String`: The cluster's id.
 * - `address: String`: The node's advertised address.
 * - `version: String`: The library's version.
 * - `epoch: Long`: The placement epoch on this node.
 * - `partitions: Long`: Partitions of the cluster. Splits add to them.
 * - `replicationFactor: Long`: Replicas of each partition, given enough nodes.
 * - `replicas: Long`: Replicas this node holds.
 * - `leaders: Long`: Replicas on this node that lead their partition.
 * - `leaderless: Long`: Partitions for which this node reaches no leader with a quorum.
 * - `lagging: Long`: Replicas of this node that are missing, stopped or behind the commit index.
 * - `moves: Long`: Replica moves in progress in the cluster.
 * - `underReplicated: Long`: Partitions with fewer replicas than the cluster could give them.
 * - `durable: Boolean`: Whether data is on disk.
 * - `damaged: Long`: Corrupt replicas on this node. They stay stopped until they are replaced.
 * - `full: Boolean`: Whether the node's disk is full. If so, it rejects writes and transfers leadership.
 * - `leaving: Boolean`: Whether the node is leaving the cluster.
 * - `metadataLeader: String?`: The last known leader of the metadata group.
 * - `snapshotBytesReceived: Long`: Snapshot bytes received since the node started.
 * - `joint: Long`: Partitions led by this node that are in joint consensus, which needs quorums of both the old
 * and the new voters.
 * - `learners: Long`: Learners in the partitions led by this node.
 * - `stuck: List<Long>`: Partitions for which this node cannot reach a quorum. They are unavailable until enough
 * replicas return.
 */
public typealias Status = io.distkv.ffi.Status

/**
 * One member of the cluster, as the responding node sees it.
 *
 * - `id: String`: The member's id.
 * - `address: String`: Its advertised address.
 * - `state: String`: `up` if it is the responding node or connected to it, otherwise `down`; `leaving` while it
 * leaves; `dead` once its replicas are being rebuilt on other nodes.
 * - `weight: Double`: Its relative share of the data.
 * - `zone: String?`: Its failure zone, if it has one.
 * - `replicas: Long`: Replicas placed on it.
 * - `leaders: Long`: Partitions that prefer it as their leader.
 */
public typealias Member = io.distkv.ffi.Member

/**
 * Cluster-wide rebalancing settings, stored in the cluster metadata.
 *
 * Properties: `movesPerNode`, `moveRate`, `paused`, `deadNodeTimeoutMs`, `maxDeadFraction`.
 */
public typealias Tuning = io.distkv.ffi.Tuning

/**
 * One member and its load.
 *
 * - `id: String`: The member's id.
 * - `address: String`: Its advertised address.
 * - `state: String`: `up`; `leaving`; `down` if the responding node has no connection to it; `dead` once its
 * replicas are being rebuilt on other nodes.
 * - `weight: Double`: Its relative share of the data.
 * - `zone: String?`: Its failure zone, if it has one.
 * - `replicas: Long`: Replicas placed on it.
 * - `leaders: Long`: Partitions that it leads. For an unreachable member, those that prefer it as leader.
 * - `bytes: Long`: Approximate bytes of state on its disk; 0 if it is unreachable.
 * - `target: Long`: Replicas that it would hold once the current members are balanced.
 */
public typealias NodeLoad = io.distkv.ffi.NodeLoad

/**
 * A replica move in progress.
 *
 * - `partition: Long`: The partition.
 * - `fromNode: String?`: The source node; `null` if the move only adds a replica.
 * - `toNode: String?`: The target node; `null` if the move only removes a replica.
 * - `bytes: Long`: Approximate size of the partition in bytes; 0 if its leader is unknown.
 * - `sent: Long`: Snapshot bytes sent so far. Stays 0 if the target catches up from the log.
 */
public typealias Move = io.distkv.ffi.Move

/**
 * Replica placement and moves in progress, as the responding node sees them.
 *
 * - `epoch: Long`: The epoch of the placement.
 * - `partitions: Long`: Partitions of the cluster.
 * - `replicationFactor: Long`: Replicas of each partition, given enough nodes.
 * - `nodes: List<NodeLoad>`: The members, ordered by id.
 * - `moves: List<Move>`: The moves in progress, ordered by partition.
 * - `tuning: Tuning`: The rebalancing settings.
 */
public typealias Ring = io.distkv.ffi.Ring

/**
 * A planned replica move.
 *
 * - `partition: Long`: The partition.
 * - `fromNode: String?`: The source node; `null` if the move only adds a replica.
 * - `toNode: String?`: The target node (`new-1` for the first `Newcomer`); `null` if the move only removes a
 * replica.
 * - `bytes: Long`: Approximate bytes to transfer.
 */
public typealias PlannedMove = io.distkv.ffi.PlannedMove

/**
 * A node's replica count before and after a plan.
 *
 * - `id: String`: The node, `new-1` for the first hypothetical node.
 * - `now: Long`: Current replicas, counting moves in progress as complete.
 * - `then: Long`: Replicas after the plan.
 */
public typealias PlannedLoad = io.distkv.ffi.PlannedLoad

/**
 * A rebalance plan with its estimated duration.
 *
 * - `epoch: Long`: The placement epoch that the plan is based on.
 * - `moves: List<PlannedMove>`: The moves in starting order, excluding those in progress.
 * - `bytes: Long`: Total bytes to transfer.
 * - `seconds: Double`: Estimated duration at the configured move rate and concurrency.
 * - `nodes: List<PlannedLoad>`: Current and planned load of each node, including hypothetical ones, ordered by
 * id.
 */
public typealias Plan = io.distkv.ffi.Plan

/**
 * The current settings for replication and splits.
 *
 * - `replicationFactor: Long`: Replicas of each partition, given enough nodes: 1 to 9.
 * - `autoSplit: Boolean`: Whether partitions split by themselves. Default: true, unless the cluster was created
 * with a partition count.
 * - `splitSize: Long`: With `autoSplit`, a partition splits above this many stored bytes: 1 MiB to 1 TiB.
 * Default: 1 GiB.
 */
public typealias Scaling = io.distkv.ffi.Scaling

/**
 * One partition and its load.
 *
 * - `partition: Long`: Its number.
 * - `root: Long`: Its root partition, which may be itself.
 * - `share: Double`: Its fraction of the token space.
 * - `leader: String?`: Its leader; `null` if none has answered, and then its load is unknown.
 * - `nodes: List<String>`: The nodes with a replica.
 * - `bytes: Long`: Approximate stored bytes of one replica, without recent writes.
 * - `requestsPerSecond: Long`: Operations per second at its leader, over about the last six seconds.
 * - `hot: Boolean`: Whether it gets at least 200 operations per second, and more than twice its share of the
 * total.
 */
public typealias PartitionStatus = io.distkv.ffi.PartitionStatus

/**
 * A running or pending split.
 *
 * - `partition: Long`: The partition.
 * - `into: List<Long>`: Its two children.
 * - `stage: String`: `waiting`, `copying`, or `finishing` once the children serve requests.
 * - `waitingFor: String?`: Why it has not started; `null` if it has, or is about to. A cancelled split restarts
 * after 30 s.
 * - `bytes: Long`: Approximate stored bytes of the partition.
 * - `copied: Long`: Uncompressed bytes that its leader has copied.
 */
public typealias SplitStatus = io.distkv.ffi.SplitStatus

/**
 * The partitions and their splits, as the responding node sees them.
 *
 * - `roots: Long`: The number of partitions that the cluster was created with.
 * - `settings: Scaling`: The settings.
 * - `partitions: List<PartitionStatus>`: The partitions, in token order.
 * - `splits: List<SplitStatus>`: The splits in progress, followed by the pending ones.
 */
public typealias ScalingStatus = io.distkv.ffi.ScalingStatus

/**
 * A planned split.
 *
 * - `partition: Long`: The partition.
 * - `into: List<Long>`: Its two children.
 * - `reason: String`: `requested`, `size`, or `nodes` for the number of nodes.
 * - `bytes: Long`: Approximate bytes that each of its nodes copies.
 */
public typealias PlannedSplit = io.distkv.ffi.PlannedSplit

/**
 * A rebalance plan with the splits that it assumes.
 *
 * - `plan: Plan`: The moves after the splits.
 * - `splits: List<PlannedSplit>`: The splits that have not begun, parents before their children.
 * - `blocked: List<String>`: Why repairs, moves or splits of the actual cluster do not begin now, one sentence
 * each, the most serious first.
 */
public typealias ScalingPlan = io.distkv.ffi.ScalingPlan

/**
 * A permission on a key prefix.
 *
 * - `prefix: ByteArray`: The prefix; empty for all keys.
 * - `permission: Permission`: The allowed operations.
 */
public typealias Grant = io.distkv.ffi.Grant

/**
 * One role.
 *
 * - `name: String`: Its name.
 * - `grants: List<Grant>`: Its grants.
 */
public typealias RoleInfo = io.distkv.ffi.RoleInfo

/**
 * One user.
 *
 * - `name: String`: Its name.
 * - `roles: List<String>`: The names of its roles.
 * - `tokens: List<String>`: The ids of its tokens.
 */
public typealias UserInfo = io.distkv.ffi.UserInfo

/**
 * All users and roles, built-in ones included.
 *
 * - `users: List<UserInfo>`: The users, by name.
 * - `roles: List<RoleInfo>`: The roles, by name.
 */
public typealias AccessList = io.distkv.ffi.AccessList

/**
 * The result of a health check.
 *
 * - `problems: List<String>`: One sentence per problem. Empty if the cluster is healthy.
 * - `warnings: List<String>`: Conditions that need attention but do not make the cluster unhealthy, each with its
 * remedy.
 * - `clockSkewMs: Long?`: The largest difference between the wall clocks of two reachable members.
 * - `backupAgeMs: Long?`: The age of the last complete backup; `null` if none is recorded.
 * - `archiveLagMs: Long?`: The archive has every write that was acknowledged this long ago; `null` without an
 * archive, or while that is unknown.
 */
public typealias HealthReport = io.distkv.ffi.HealthReport

/**
 * One member in an `UpgradeStatus`.
 *
 * - `id: String`: The member's id.
 * - `address: String`: Its address.
 * - `supported: Long?`: The highest level that it supports; `null` if it did not answer.
 */
public typealias MemberLevel = io.distkv.ffi.MemberLevel

/**
 * The feature level of a cluster, and the levels that its members support.
 *
 * - `level: Long`: The active level.
 * - `members: List<MemberLevel>`: Every member, without dead ones that hold no replica.
 */
public typealias UpgradeStatus = io.distkv.ffi.UpgradeStatus

/**
 * A summary of a complete backup.
 *
 * - `format: Long`: The version of the file format.
 * - `cluster: String`: The id of the cluster that it was taken from.
 * - `createdMs: Long`: When it was taken, in Unix milliseconds.
 * - `partitions: Long`: The partition count of that cluster.
 * - `replicationFactor: Long`: Its replication factor.
 * - `revision: Long`: No revision or fencing token that it had issued is higher.
 * - `salvaged: Boolean`: Whether the backup was salvaged from stopped nodes, and so may be incomplete.
 * - `keys: Long`: The number of keys.
 * - `bytes: Long`: Bytes of keys and values, uncompressed.
 * - `omitted: Long`: The number of leased keys, locks and elections that were left out.
 * - `users: Long`: The number of users, without `root`.
 * - `fileBytes: Long`: The size of the backup.
 */
public typealias BackupInfo = io.distkv.ffi.BackupInfo

/**
 * A rule that keeps related keys in one partition.
 *
 * - `prefix: ByteArray`: The prefix of the keys that it applies to. Its last byte separates the segments.
 * - `segments: Long`: How many segments after the prefix name a group. With 0, the whole prefix is one group.
 */
public typealias Colocation = io.distkv.ffi.Colocation

/**
 * The jobs of a queue.
 *
 * - `ready: Long`: Jobs that can be claimed now: the depth of the queue.
 * - `delayed: Long`: Jobs whose delay has not ended.
 * - `claimed: Long`: Jobs that consumers are working on.
 * - `dead: Long`: Jobs in the dead-letter list.
 * - `oldestAgeMs: Long`: How long the first ready job has been ready; zero if there is none.
 */
public typealias QueueStats = io.distkv.ffi.QueueStats

/**
 * A queue that has jobs.
 *
 * - `name: ByteArray`: Its name.
 * - `stats: QueueStats`: Its jobs.
 */
public typealias QueueInfo = io.distkv.ffi.QueueInfo

/**
 * A job in the dead-letter list.
 *
 * - `id: String`: Its id.
 * - `value: ByteArray`: Its value.
 * - `attempts: Long`: How many times it was claimed.
 * - `error: String`: The error of its last attempt, as one line of at most 1,000 bytes. Empty if none was
 * reported, as when its consumer crashed.
 * - `diedAtMs: Long`: When it was dead-lettered, in Unix milliseconds; 0 if the job was stored without it.
 */
public typealias DeadJob = io.distkv.ffi.DeadJob
// END GENERATED
