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

/** One node's view of itself and its cluster. Ids are in hexadecimal, as they are shown everywhere. */
public typealias Status = io.distkv.ffi.Status

/** One member of the cluster, as the answering node sees it. */
public typealias Member = io.distkv.ffi.Member

/** Cluster-wide rebalancing settings, stored in the cluster metadata. */
public typealias Tuning = io.distkv.ffi.Tuning

/** One member and its load. */
public typealias NodeLoad = io.distkv.ffi.NodeLoad

/** A replica move in progress. */
public typealias Move = io.distkv.ffi.Move

/** Replica placement and moves in progress, as the responding node sees them. */
public typealias Ring = io.distkv.ffi.Ring

/** A planned replica move. */
public typealias PlannedMove = io.distkv.ffi.PlannedMove

/** A node's replica count before and after a plan. */
public typealias PlannedLoad = io.distkv.ffi.PlannedLoad

/** A rebalance plan with its estimated duration. */
public typealias Plan = io.distkv.ffi.Plan

/** The settings in force. */
public typealias Scaling = io.distkv.ffi.Scaling

/** One partition and its load. */
public typealias PartitionStatus = io.distkv.ffi.PartitionStatus

/** A split that is in progress or waits. */
public typealias SplitStatus = io.distkv.ffi.SplitStatus

/** The partitions and their splits, as the responding node sees them. */
public typealias ScalingStatus = io.distkv.ffi.ScalingStatus

/** A planned split. */
public typealias PlannedSplit = io.distkv.ffi.PlannedSplit

/** A rebalance plan with the splits that it assumes. */
public typealias ScalingPlan = io.distkv.ffi.ScalingPlan

/** A permission on a key prefix. */
public typealias Grant = io.distkv.ffi.Grant

/** One role. */
public typealias RoleInfo = io.distkv.ffi.RoleInfo

/** One user. */
public typealias UserInfo = io.distkv.ffi.UserInfo

/** All users and roles, built-in ones included. */
public typealias AccessList = io.distkv.ffi.AccessList

/** One member in an `UpgradeStatus`. */
public typealias MemberLevel = io.distkv.ffi.MemberLevel

/** The feature level of a cluster, and the levels that its members support. */
public typealias UpgradeStatus = io.distkv.ffi.UpgradeStatus

/** A summary of a complete backup. */
public typealias BackupInfo = io.distkv.ffi.BackupInfo

/** A rule that keeps related keys in one partition. */
public typealias Colocation = io.distkv.ffi.Colocation

/** The jobs of a queue. */
public typealias QueueStats = io.distkv.ffi.QueueStats

/** A job in the dead-letter list. */
public typealias DeadJob = io.distkv.ffi.DeadJob
// END GENERATED
