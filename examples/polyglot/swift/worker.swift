// A job queue worker that is also a member of the cluster that stores the queue.
//
//     worker DIRECTORY [MEMBER...]
//
// The worker watches for jobs, locks one, and writes its result fenced by the lock. ../README.md describes the
// protocol. The Python, C++ and Kotlin workers are the same program.

import Distkv
import Foundation

let name = "Swift"
let lockTTL = Duration.seconds(3)  // until the job of a crashed worker is free again

@main
struct Worker {
    static func main() async throws {
        let arguments = CommandLine.arguments
        let node = try await Node.start(dataDir: arguments[1], join: Array(arguments[2...]))
        let db = try node.client()
        print("ready node=\(node.id) listen=\(node.address) cluster=\(node.cluster)")
        fflush(nil)
        print("\(name) did \(try await work(db)) jobs")
        fflush(nil)
        // The other workers need this member until they finish. Enter, or the end of the input, stops it.
        _ = readLine()
        try await node.close()
    }
}

/// Does jobs until the key `stop` exists. Returns how many this worker did.
func work(_ db: Client) async throws -> Int {
    var mine = 0
    for try await event in try await db.watch(prefix: "", initial: true) {
        if event.key == "stop".data { break }
        // A job may be available when it changes, and when its lock is released or expires.
        let locks = "_locks/".data
        let job = event.key.starts(with: locks) ? Data(event.key.dropFirst(locks.count)) : event.key
        if job.starts(with: "job/".data), try await attempt(db, job) { mine += 1 }
    }
    return mine
}

/// Does a job unless it is done or locked. Returns whether this worker completed it.
func attempt(_ db: Client, _ job: Data) async throws -> Bool {
    guard try await pending(db, job), let lock = try await db.tryLock(job, ttl: lockTTL) else { return false }
    var completed = false
    do {
        if try await pending(db, job) {  // another worker may have completed it just before
            try await db.put(job, "taken by \(name)", fence: lock)
            try await Task.sleep(for: .milliseconds(200))  // the job itself
            try await db.put(job, "done by \(name)", fence: lock)
            completed = true
        }
    } catch let error as DistkvError where error.kind == .conflict {
        // The lock was lost.
    }
    try await lock.release()
    return completed
}

/// Whether the job exists and is not done.
func pending(_ db: Client, _ job: Data) async throws -> Bool {
    try await db.get(job)?.starts(with: "done".data) == false
}
