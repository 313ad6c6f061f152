import Distkv
import XCTest

final class SnapshotTests: XCTestCase {
    func testASnapshotIgnoresLaterWrites() async throws {
        let node = try await Node.start(partitions: 4)
        defer { try? node.syncClose() }
        let db = try node.client()
        try await db.put("stock/tea", "5")
        let view = try await db.snapshot()
        try await db.commit(checks: [], writes: [.add("stock/tea", by: -1), .put("stock/rice", "1")])

        let earlier = try await view.getString("stock/tea")
        let present = try await db.getString("stock/tea")
        XCTAssertEqual([earlier, present], ["5", "4"])
        let count = try await view.count(prefix: "stock/")
        let scanned = try await view.scan(prefix: "stock/").reduce(0) { sum, _ in sum + 1 }
        XCTAssertEqual([count, scanned], [1, 1])
    }

    func testAKeyIsMadeAndTakenApart() throws {
        let key = makeKey("tickets", "a/b", 42)
        XCTAssertEqual(key, "tickets/a%2Fb/#b42/")
        XCTAssertEqual(try keyParts(key), [.text("tickets"), .text("a/b"), .integer(42)])
        XCTAssertThrowsError(try keyParts("tickets"))
    }
}
