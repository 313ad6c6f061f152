import Distkv
import XCTest

final class OpeningTests: XCTestCase {
    func testASharedStoreOutlivesItsFirstHost() async throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("distkv-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: directory) }
        let host = try await Client.openShared(directory.path, settings: ["memory_limit": "64MiB"])
        let other = try await Client.openShared(directory.path)
        try await host.put("key", "value")
        try await host.close()
        let value = try await other.get("key", timeout: .seconds(60))
        XCTAssertEqual(value, Data("value".utf8))
        try await other.close()
    }

    func testEndpointsMayBeAListOfURLs() async throws {
        let node = try await Node.start()
        try await node.client().put("key", "value")
        let client = try await Client.connect([node.address, "http://\(node.address)"])
        let value = try await client.get("key")
        XCTAssertEqual(value, Data("value".utf8))
        try await client.close()
        try await node.close()
    }
}
