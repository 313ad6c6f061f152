// A job queue worker that is also a member of the cluster that stores the queue.
//
//     worker DIRECTORY SECRET_FILE [MEMBER...]
//
// The worker claims a job, and commits its result together with the acknowledgement. ../README.md describes the
// protocol. The Python, C++ and Kotlin workers are the same program.

import Distkv
import Foundation

let name = "Swift"
let claimTTL = Duration.seconds(3)  // until the job of a crashed worker is free again

@main
struct Worker {
    static func main() async throws {
        let arguments = CommandLine.arguments
        let node = try await Node.start(
            dataDir: arguments[1], join: Array(arguments[3...]), settings: ["secret_file": arguments[2]])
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

/// Does jobs until it gets the job `stop`. Returns how many this worker did.
func work(_ db: Client) async throws -> Int {
    var mine = 0
    while let job = try await db.queue("jobs").claim(ttl: claimTTL) {
        if job.value == "stop".data {
            try await job.ack()
            break
        }
        try await db.put("taken/".data + job.value, name)
        try await Task.sleep(for: .milliseconds(200))  // the job itself
        do {
            try await db.transact { tx in
                try tx.put("done/".data + job.value, name)
                try tx.ack(job)
            }
            mine += 1
        } catch let error as DistkvError where error.kind == .conflict {
            // The claim was lost.
        }
    }
    return mine
}
