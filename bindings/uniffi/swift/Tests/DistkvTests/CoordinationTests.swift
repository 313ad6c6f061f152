import Distkv
import XCTest

/// Longer than any test, so that no lock or lease ends by expiry.
private let ttl = Duration.seconds(600)
private let patience = Duration.seconds(60)

private struct Raised: Error {}

private func assertFails<T>(_ kind: DistkvError.Kind, line: UInt = #line, _ call: () async throws -> T) async {
    do {
        _ = try await call()
        XCTFail("no error", line: line)
    } catch {
        XCTAssertEqual((error as? DistkvError)?.kind, kind, "\(error)", line: line)
    }
}

private func countEvents(_ watch: Watch) -> Task<Int, any Error> {
    Task { try await watch.reduce(0) { count, _ in count + 1 } }
}

/// The body may use the state of the caller's actor.
private actor Holder {
    private var token = 0

    func acquire(_ db: Client) async throws -> Int {
        try await db.withLock("actor", ttl: ttl) { token = $0.token }
        return token
    }
}

/// What the conformance scripts cannot check: sequences, cancellation, scopes and lifetimes.
final class CoordinationTests: XCTestCase {
    private func withClient(_ test: (Client) async throws -> Void) async throws {
        let node = try await Node.start(partitions: 4)
        defer { try? node.syncClose() }
        // Closing the node fails a test that would wait forever.
        let deadline = Task {
            try await Task.sleep(for: patience * 2)
            try await node.close()
        }
        defer { deadline.cancel() }
        try await test(node.client())
    }

    func testAWatchIsActiveBeforeItIsIteratedAndResumesFromACursor() async throws {
        try await withClient { db in
            let watch = try await db.watch("key")
            let revision = try await db.put("key", "1")
            try await db.delete("key")
            let first = try await watch.next()
            XCTAssertEqual(first.value, "1".data)
            XCTAssertEqual(first.revision, revision)
            XCTAssertFalse(first.synced)
            for cursor in [first.cursor, watch.cursor] {
                let resumed = try await db.watch("key", cursor: cursor).next()
                XCTAssertNil(resumed.value)
            }
            let marker = try await db.watch("key", markSynced: true).next()
            XCTAssertTrue(marker.synced)
        }
    }

    func testCancellingALoopLeavesTheWatchOpen() async throws {
        try await withClient { db in
            let watch = try await db.watch("key")
            let loop = countEvents(watch)
            _ = try await db.put("other", "1")
            loop.cancel()
            await assertFails(.cancelled) { try await loop.value }
            try await db.put("key", "1")
            let event = try await watch.next()
            XCTAssertEqual(event.value, "1".data)
        }
    }

    func testClosingTheWatchEndsTheLoopAndClosingTheClientFailsIt() async throws {
        try await withClient { db in
            let (first, second) = (try await db.watch("key"), try await db.watch("key"))
            let (ended, failed) = (countEvents(first), countEvents(second))
            first.close()
            let count = try await ended.value
            XCTAssertEqual(count, 0)
            await assertFails(.closed) { try await first.next() }
            try await db.close()
            await assertFails(.closed) { try await failed.value }
        }
    }

    func testWithLockExcludesOtherHolders() async throws {
        try await withClient { db in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<10 {
                    group.addTask {
                        try await db.withLock("counter", ttl: ttl) { lock in
                            let old = try await db.get("counter") ?? Data()
                            try await db.put("counter", old + "x".data, fence: lock)
                        }
                    }
                }
                try await group.waitForAll()
            }
            let counter = try await db.get("counter")
            XCTAssertEqual(counter?.count, 10)
            let holder = Holder()
            let (first, second) = (try await holder.acquire(db), try await holder.acquire(db))
            XCTAssertGreaterThan(second, first)
        }
    }

    func testWithLockAndWithLeaseCleanUpAfterAnErrorAndAfterCancellation() async throws {
        try await withClient { db in
            do {
                try await db.withLock("job", ttl: ttl) { _ in throw Raised() }
                XCTFail("the body throws")
            } catch is Raised {}
            let holder = Task {
                try await db.withLock("job", ttl: ttl, wait: patience) { _ in
                    try await db.withLease(ttl: ttl) { lease in
                        try await db.put("key", "1", lease: lease)
                        withUnsafeCurrentTask { $0?.cancel() }
                        try await lease.awaitLoss()
                    }
                }
            }
            await assertFails(.cancelled) { try await holder.value }
            let values = try await db.getMany(["key", "_locks/job"])
            XCTAssertEqual(values, [nil, nil])
        }
    }

    func testACancelledWaiterDoesNotKeepTheLock() async throws {
        try await withClient { db in
            let holder = try await db.lock("job", ttl: ttl)
            let waiter = Task { try await db.lock("job", ttl: ttl) }
            await assertFails(.conflict) { try await db.lock("job", ttl: ttl, wait: .milliseconds(100)) }
            waiter.cancel()
            await assertFails(.cancelled) { try await waiter.value }
            try await holder.release()
            let held = try await db.lock("job", ttl: ttl, wait: patience).release()
            XCTAssertTrue(held)
        }
    }

    func testALockAndALeaseLastWithoutAReference() async throws {
        try await withClient { db in
            let fence = try await db.lock("job", ttl: ttl).fence
            let id = try await db.lease(ttl: ttl).id
            await assertFails(.conflict) { try await db.lock("job", ttl: ttl, wait: .milliseconds(300)) }
            try await db.put("key", "1", lease: id, fence: fence)
            try await db.close()
        }
    }

    func testAFailedTryLockAsTheFenceIsRefused() async throws {
        try await withClient { db in
            let holder = try await db.lock("job", ttl: ttl)
            let failed = try await db.tryLock("job")
            await assertFails(.invalidArgument) { try await db.put("key", "1", fence: failed) }
            await assertFails(.invalidArgument) { try await db.delete("key", fence: failed) }
            let value = try await db.get("key")
            XCTAssertNil(value)
            try await holder.release()
        }
    }

    func testWithLockThrowsIfTheLockWasLost() async throws {
        try await withClient { db in
            await assertFails(.conflict) {
                try await db.withLock("job", ttl: ttl) { _ in try await db.delete("_locks/job") }
            }
            let held = try await db.withLock("job", ttl: ttl) { try await $0.release() }
            XCTAssertTrue(held)
        }
    }

    func testALeaseIDAndAFenceArePlainData() async throws {
        try await withClient { db in
            let lease = try await db.lease(ttl: ttl)
            XCTAssertEqual(lease.ttl, ttl)
            let id = LeaseID(lease.id.value)
            let fence = try await db.withLock("job", ttl: ttl) { lock in
                let fence = try Fence(lock: "job", token: lock.token)
                try await db.commit(checks: [], writes: [.put("key", "1", lease: id), .delete("old")], fence: fence)
                return fence
            }
            await assertFails(.conflict) { try await db.delete("key", fence: fence) }
            let leased = try await db.ttl("key")?.leased
            XCTAssertEqual(leased, true)
            try await db.revokeLease(id)
            let value = try await db.get("key")
            XCTAssertNil(value)
            try await lease.revoke()

            let leader = try await db.campaign("job", "me", ttl: ttl)
            let token = try await db.leader("job")?.revision
            XCTAssertEqual(try Fence(election: "job", token: XCTUnwrap(token)), leader.fence)
        }
    }

    func testAnInvalidTTLIsRefusedAndWritesNothing() async throws {
        try await withClient { db in
            for invalid in [Duration.zero, .nanoseconds(-1), .seconds(Int64.max)] {
                await assertFails(.invalidArgument) { try await db.put("key", "1", ttl: invalid) }
                await assertFails(.invalidArgument) { try await db.lock("job", ttl: invalid) }
                await assertFails(.invalidArgument) {
                    try await db.transact { tx in
                        try tx.put("key", "1")
                        try? tx.put("other", "1", ttl: invalid)
                    }
                }
            }
            let count = try await db.count()
            XCTAssertEqual(count, 0)
        }
    }

    func testCommitAcceptsLiteralsThatFitBothOverloads() async throws {
        try await withClient { db in
            let results = try await db.commit(checks: [], writes: [.put("key", "1"), .delete("old")])
            XCTAssertEqual(results.last, .deleted(existed: false))
            await assertFails(.conflict) { try await db.commit(checks: [.absent("key")], writes: []) }
        }
    }
}
