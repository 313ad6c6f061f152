// Calls the functions of docs/swift.md, and checks what they do. scripts/test-swift.sh compiles it with them.

import Distkv

func waitUntil(_ key: String, is value: String?, in db: Client) async throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while try await db.getString(key) != value {
        precondition(ContinuousClock.now < deadline, "\(key) did not become \(value ?? "absent")")
        try await Task.sleep(for: .milliseconds(10))
    }
}

try printLogs()
let node = try await Node.start()
let db = try node.client()

try await reserve("seat/1", for: "Ada", in: db)
try await reserve("seat/1", for: "Bob", in: db)
try await waitUntil("seat/1", is: "Ada", in: db)

try await db.put("alice", "10")
let left = try await transfer(3, from: "alice", to: "bob", in: db)
precondition(left == 7)
try await waitUntil("bob", is: "3", in: db)

try await logIn(db)
try await waitUntil("session/7", is: "ada", in: db)

try await reindex(db)
try await waitUntil("index/state", is: "done", in: db)

try await db.put("config/colour", "red")
let follower = Task {
    try await followConfig(db) { key, value in try await db.put("seen", "\(key)=\(value ?? "")") }
}
try await waitUntil("seen", is: "config/colour=red", in: db)
follower.cancel()

let advertiser = Task { try await advertise("here", in: db) }
try await waitUntil("workers/a", is: "here", in: db)
let addresses = try await listWorkers(db)
precondition(addresses == ["here"])
advertiser.cancel()
try await waitUntil("workers/a", is: nil, in: db)

let stop = WorkerStop()
let worker = Task { try await sendMail(db, stop: stop) }
try await waitUntil("last-mail", is: "hello", in: db)
stop.request()
try await worker.value
try await node.close()
