/** What comes as it is from the generated code. Their documentation stands there, in `io.distkv.ffi`. */
package io.distkv

/** How fresh a read is: `LINEARIZABLE` (the default), `LEASE` or `STALE`. */
public typealias Consistency = io.distkv.ffi.Consistency

/** Who answers a read: `LEADER` (the default) or `NEAREST`. */
public typealias Prefer = io.distkv.ffi.Prefer

/** One node's view of itself and its cluster. */
public typealias Status = io.distkv.ffi.Status

/** One member of the cluster. */
public typealias Member = io.distkv.ffi.Member

/** Who holds and leads how much, and what is on its way. */
public typealias Ring = io.distkv.ffi.Ring

/** What is to move, and about how long that takes. */
public typealias Plan = io.distkv.ffi.Plan

/** A node that is not there yet, to ask what would move if it came. */
public typealias Newcomer = io.distkv.ffi.Newcomer

/** How eagerly a cluster moves replicas. */
public typealias Tuning = io.distkv.ffi.Tuning

/** The cluster's settings for replication and splits. */
public typealias Scaling = io.distkv.ffi.Scaling

/** The partitions and their splits. */
public typealias ScalingStatus = io.distkv.ffi.ScalingStatus

/** One partition and its load. */
public typealias PartitionStatus = io.distkv.ffi.PartitionStatus

/** A running or waiting split. */
public typealias SplitStatus = io.distkv.ffi.SplitStatus

/** A rebalance plan with the splits that it assumes. */
public typealias ScalingPlan = io.distkv.ffi.ScalingPlan

/** A planned split. */
public typealias PlannedSplit = io.distkv.ffi.PlannedSplit

/** A summary of a complete backup. */
public typealias BackupInfo = io.distkv.ffi.BackupInfo

/** What a grant allows: `READ`, `WRITE` or `READ_WRITE`. */
public typealias Permission = io.distkv.ffi.Permission

/** All users and roles. */
public typealias AccessList = io.distkv.ffi.AccessList

/** A user, with its roles and token ids. */
public typealias UserInfo = io.distkv.ffi.UserInfo

/** A role, with its grants. */
public typealias RoleInfo = io.distkv.ffi.RoleInfo

/** A permission on a key prefix. Compare prefixes with `contentEquals`. */
public typealias Grant = io.distkv.ffi.Grant
