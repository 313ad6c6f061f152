import Distkv
import XCTest

/// Partition splits and changes of the replication factor, on one node.
final class ScalingTests: XCTestCase {
    func testASplitKeepsTheKeys() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let db = try node.client()
        let keys: [String] = (0..<20).map { "key/\($0)" }
        let pairs: [(String, String)] = keys.map { ($0, $0) }
        let values: [Data?] = keys.map { Data($0.utf8) }
        try await db.putMany(pairs)

        try await db.split(partition: 0)
        let deadline = ContinuousClock.now + .seconds(60)
        while try await db.scaling().partitions.map(\.partition).sorted() != [1, 2] {
            guard ContinuousClock.now < deadline else { return XCTFail("the split did not finish") }
            try await Task.sleep(for: .milliseconds(20))
        }
        let found = try await db.getMany(keys)
        XCTAssertEqual(found, values)

        let revisions = try await db.putMany(pairs, byPartition: true)
        XCTAssertEqual(revisions.count, 20)
        let foundByPartition = try await db.getMany(keys, byPartition: true)
        XCTAssertEqual(foundByPartition, values)
        let changes: [Change] = [.delete("key/0")]
        let changed = try await db.batch(changes, byPartition: true)
        XCTAssertEqual(changed, [.deleted(existed: true)])
    }

    func testRescaleChangesOnlyTheGivenSettings() async throws {
        let node = try await Node.start(partitions: 1)
        defer { try? node.syncClose() }
        let db = try node.client()
        let changed = try await db.rescale(replicationFactor: 5, splitSize: 2 << 30)
        XCTAssertEqual(changed.replicationFactor, 5)
        XCTAssertEqual(changed.splitSize, 2 << 30)
        XCTAssertFalse(changed.autoSplit)
        do {
            try await db.rescale(replicationFactor: 10)
            XCTFail("10 is out of range")
        } catch let error as DistkvError {
            XCTAssertEqual(error.kind, .invalidArgument)
        }
        let planned = try await db.planScaling(withNodes: [Newcomer()], replicationFactor: 2)
        XCTAssertEqual(planned.plan.moves.map(\.toNode), ["new-1"])
        XCTAssertTrue(planned.splits.isEmpty)
        let status = try await db.scaling()
        XCTAssertEqual(status.settings, changed)
    }
}
