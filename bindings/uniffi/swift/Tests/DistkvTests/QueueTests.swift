import Distkv
import XCTest

private struct Failed: Error {}

private func claim(_ queue: Queue) async throws -> Job {
    let job = try await queue.claim(wait: .seconds(60), ttl: .seconds(600), maxAttempts: 3)
    return try XCTUnwrap(job)
}

final class QueueTests: XCTestCase {
    func testAJobIsRetriedUnlessItIsProcessed() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let queue = try node.client().queue("mail")
        let id = try await queue.put("a")

        _ = try await claim(queue)
        let second = try await claim(queue)
        try? await second.process { _ in throw Failed() }
        XCTAssertTrue(second.isLost)
        try await claim(queue).process { try await $0.retry() }
        let (dead, stats) = (try await queue.dead(), try await queue.stats())
        XCTAssertEqual(dead.map(\.id), [id])
        XCTAssertEqual(stats.dead, 1)

        try await queue.requeue(id)
        let value = try await claim(queue).process { $0.value }
        let existed = try await queue.delete(id)
        XCTAssertEqual(value, "a".data)
        XCTAssertFalse(existed)
    }
}
