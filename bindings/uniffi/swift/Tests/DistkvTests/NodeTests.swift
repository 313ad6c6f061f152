import Distkv
import XCTest

final class NodeTests: XCTestCase {
    func testOptionsAreSetByName() async throws {
        let node = try await Node.start(partitions: 4, settings: ["partitions": "2"])
        let status = try await node.status()
        XCTAssertEqual(status.partitions, 2)
        do {
            _ = try await Client.connect(node.address, settings: ["zone": "east"])
            XCTFail("zone is not a client option")
        } catch let error as DistkvError {
            XCTAssertEqual(error.kind, .invalidArgument)
        }
        try await node.close()
    }

    func testADirectoryKeepsWhatWasPut() async throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("distkv-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: directory) }
        let first = try await Client.open(directory.path)
        try await first.put("key", "value")
        try await first.finalizeUpgrade()
        let node = try await first.status().node
        try await first.close()
        let second = try await Client.open(directory.path)
        let (value, same) = (try await second.get("key"), try await second.status().node)
        try await second.close()
        XCTAssertEqual(value, Data("value".utf8))
        XCTAssertEqual(same, node)
    }

    func testACancelledTaskGivesItsCallUp() async throws {
        try await withOneOfTwo(replicationFactor: 2) { client in
            // Without a majority this has no answer, for a minute.
            let call = Task { try await client.put("key", "value", timeout: .seconds(60)) }
            call.cancel()
            switch await call.result {
            case .success: XCTFail("nobody can have taken it")
            case .failure(let error as DistkvError):
                XCTAssertEqual(error.kind, .cancelled)
                XCTAssertTrue(error.maybeApplied)
            case .failure(let error): XCTFail("\(error)")
            }
            // By the time that a scan has given up, this one has been sent, too.
            let waiting = Task { try await client.get("key", timeout: .seconds(60)) }
            let scan = Task { try await client.scan(timeout: .milliseconds(300)).first { _ in true } }
            _ = await scan.result
            waiting.cancel()
            if case .failure(let error as DistkvError) = await waiting.result {
                XCTAssertEqual(error.kind, .cancelled)
            } else {
                XCTFail("it was cancelled")
            }
        }
    }

    func testOfManyKeysEachHasItsOwnOutcome() async throws {
        // Each partition has one copy, and half of them are gone.
        try await withOneOfTwo(replicationFactor: 1) { client in
            let keys = (0..<100).map { "key/\($0)" }
            do {
                try await client.putMany(keys.map { ($0, "value") }, byPartition: true, timeout: .milliseconds(500))
                XCTFail("half of them cannot be put")
            } catch let error as DistkvError {
                let answers = try XCTUnwrap(error.answers)
                XCTAssertEqual(answers.count, keys.count)
                var put: [String] = []
                for (key, answer) in zip(keys, answers) {
                    switch answer {
                    case .success(.changed(.put(let revision))):
                        XCTAssertGreaterThan(revision, 0)
                        put.append(key)
                    case .success(let other): XCTFail("\(other)")
                    case .failure(let error): XCTAssertTrue(error.retryable, "\(error)")
                    }
                }
                XCTAssertTrue(0 < put.count && put.count < keys.count, "\(put.count) were put")
                let values = try await client.getMany(put)
                XCTAssertEqual(values, put.map { _ in Data("value".utf8) })
            }
        }
    }

    /// Makes a cluster of two nodes that share eight partitions, closes one of them, and hands in a client over the other.
    private func withOneOfTwo(replicationFactor: Int, _ body: (Client) async throws -> Void) async throws {
        let first = try await Node.start(partitions: 8, replicationFactor: replicationFactor)
        defer { try? first.syncClose() }
        let second = try await Node.start(join: [first.address], settings: ["in_memory": "true"])
        defer { try? second.syncClose() }
        let client = try first.client()
        // Both hold their share when nothing moves any more.
        let deadline = ContinuousClock.now + .seconds(60)
        while true {
            let ring = try await client.ring()
            let settled = ring.nodes.allSatisfy { 0 < $0.replicas && $0.replicas == $0.target }
            if settled, ring.moves.isEmpty, ring.nodes.count == 2 { break }
            guard ContinuousClock.now < deadline else { return XCTFail("replicas do not spread: \(ring)") }
            try await Task.sleep(for: .milliseconds(20))
        }
        try await second.close()
        try await body(client)
    }
}
