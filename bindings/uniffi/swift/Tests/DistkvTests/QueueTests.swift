import Distkv
import XCTest

private struct Failed: Error {}

private func claim(_ queue: Queue) async throws -> Job {
    let job = try await queue.claim(wait: .seconds(60), ttl: .seconds(600), maxAttempts: 3, backoff: .zero)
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

    func testProcessRecordsItsErrorAndAppliesTheBackoff() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let queue = try node.client().queue("mail")
        for key in ["a", "a", "b"] { try await queue.putOnce("job", key: key) }
        try? await queue.claim(maxAttempts: 1)?.process { _ in throw Failed() }
        try? await queue.claim(backoff: .seconds(600))?.process { _ in throw Failed() }
        let (dead, stats) = (try await queue.dead(), try await queue.stats())
        XCTAssertEqual(dead.map(\.error), ["Failed: Failed()"])
        XCTAssertEqual([stats.ready, stats.delayed], [0, 1])
    }

    func testACancelledClaimUsesNoAttempt() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let queue = try node.client().queue("mail")
        try await queue.put("a")
        for micros in stride(from: 0, to: 2000, by: 20) {
            let task = Task { try await queue.claim()?.release() }
            try await Task.sleep(for: .microseconds(micros))
            task.cancel()
            _ = await task.result
            let job = try await claim(queue)
            XCTAssertEqual(job.attempts, 1)
            try await job.release()
        }
    }

    func testAWorkerOutlastsErrorsAndTimeLimits() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let (queue, stop) = (try node.client().queue("mail"), WorkerStop())
        try await queue.putMany(["throw", "hang", "stop"])
        try await queue.work(maxAttempts: 1, timeLimit: .seconds(1), stop: stop) { job in
            if job.value == "throw".data { throw CancellationError() }
            if job.value == "hang".data { try await Task.sleep(for: .seconds(60)) }
            stop.request()
        }
        let requeued = try await queue.requeueAll()
        try await queue.work(stop: stop) { _ in XCTFail("the stop was already requested") }
        let stats = try await queue.stats()
        XCTAssertEqual([requeued, stats.ready], [2, 2])
    }

    func testCancellingWorkUsesNoAttemptAndReturnsAlthoughAHandlerHangs() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let queue = try node.client().queue("mail")
        try await queue.put("a")
        let (started, start) = AsyncStream<Void>.makeStream()
        let hanging = Task { try await Task.sleep(for: .seconds(60)) }
        let worker = Task {
            try await queue.work(maxAttempts: 1) { _ in
                start.finish()
                try await hanging.value
                XCTFail("work has waited for its handler")
            }
        }
        for await _ in started {}
        worker.cancel()
        let result = await worker.result
        hanging.cancel()
        XCTAssertThrowsError(try result.get()) { XCTAssertEqual(($0 as? DistkvError)?.kind, .cancelled) }
        let job = try await queue.claim(wait: .zero)
        XCTAssertEqual(job?.attempts, 1)
    }
}
