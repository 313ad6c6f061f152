import Distkv
import XCTest

final class MonitoringTests: XCTestCase {
    func testANodeHasMetrics() async throws {
        let node = try await Node.start(partitions: 1, settings: ["http_listen": "127.0.0.1:0"])
        defer { try? node.syncClose() }
        try await node.client().put("a", "b")
        let metrics = try await node.metrics()
        XCTAssertTrue(metrics.contains("distkv_requests_total"))
        XCTAssertNotNil(node.httpAddress)
    }

    func testABlockedLogHandlerStopsNeitherNodeNorExit() async throws {
        let blocked = expectation(description: "the audit record arrives")
        try DistkvLog.setHandler { record in
            guard record.label == "distkv.audit", record.level == .info, record.message.contains("ada") else { return }
            blocked.fulfill()
            // Never signalled: the test process has to exit with this handler still blocked.
            DispatchSemaphore(value: 0).wait()
        }
        defer { DistkvLog.removeHandler() }
        let node = try await Node.start(partitions: 1)
        let db = try node.client()
        try await db.addUser("ada")
        await fulfillment(of: [blocked], timeout: 30)
        try await db.addUser("grace")
        try await db.put("a", "b")
        try await node.close()
    }
}
