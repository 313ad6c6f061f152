import Distkv
import XCTest

private struct InsufficientFunds: Error {}

private func number(_ value: Data?) throws -> Int {
    try XCTUnwrap(value.flatMap { Int(String(decoding: $0, as: UTF8.self)) })
}

/// The body may use the state of the caller's actor.
private actor Teller {
    private var attempts = 0

    func countAttempts(_ db: Client) async throws -> Int {
        try await db.transact { tx in
            attempts += 1
            _ = try await tx.get("contended")
            if attempts == 1 { try await db.put("contended", "other") }
            try tx.put("contended", "mine")
            return attempts
        }
    }
}

final class TransactionTests: XCTestCase {
    private func withClient(_ test: (Client) async throws -> Void) async throws {
        let node = try await Node.start(partitions: 8)
        defer { try? node.syncClose() }
        try await test(node.client())
    }

    func testALoopOnInconsistentReadsIsRetried() async throws {
        try await withClient { db in
            let value = try await db.transact(timeout: .seconds(60)) { tx -> Int in
                let first = try await tx.get("a")
                if first == nil { try await db.putMany([("a", "1"), ("b", "1")]) }
                while try await tx.get("b") != first {}
                return try number(first)
            }
            XCTAssertEqual(value, 1)
        }
    }

    func testConcurrentTransfersLoseNoUpdate() async throws {
        try await withClient { db in
            let accounts = (0..<4).map { "bank/\($0)" }
            try await db.putMany(accounts.map { ($0, "100") })
            try await withThrowingTaskGroup(of: Void.self) { group in
                for worker in 0..<4 {
                    let (from, to) = (accounts[worker], accounts[(worker + 1) % 4])
                    group.addTask {
                        for _ in 0..<10 {
                            let total = try await db.transact(timeout: .seconds(60)) { tx in
                                try await tx.put(from, String(number(tx.get(from)) - (worker + 1)))
                                try await tx.put(to, String(number(tx.get(to)) + (worker + 1)))
                                return try await tx.scan(prefix: "bank/").map { try number($0.value) }.reduce(0, +)
                            }
                            XCTAssertEqual(total, 400)
                        }
                    }
                }
                try await group.waitForAll()
            }
            let balances = try await db.getMany(accounts).map(number)
            XCTAssertEqual(balances, [130, 90, 90, 90])
        }
    }

    func testAnErrorIsRethrownAndCommitsNothing() async throws {
        try await withClient { db in
            do {
                try await db.transact { tx in
                    try tx.put("key", "1")
                    throw InsufficientFunds()
                }
                XCTFail("the body throws")
            } catch is InsufficientFunds {
                let value = try await db.get("key")
                XCTAssertNil(value)
            }
        }
    }

    func testCancellationBeforeTheCommitCommitsNothing() async throws {
        try await withClient { db in
            let task = Task {
                try await db.transact { tx in
                    try tx.put("key", "1")
                    withUnsafeCurrentTask { $0?.cancel() }
                }
            }
            do {
                try await task.value
                XCTFail("the task is cancelled")
            } catch let error as DistkvError {
                XCTAssertEqual(error.kind, .cancelled)
            }
            let value = try await db.get("key")
            XCTAssertNil(value)
        }
    }

    func testTheBodyRunsOnTheCallersActor() async throws {
        try await withClient { db in
            let attempts = try await Teller().countAttempts(db)
            XCTAssertEqual(attempts, 2)
        }
    }
}
