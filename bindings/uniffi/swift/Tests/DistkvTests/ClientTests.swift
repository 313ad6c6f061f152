import Distkv
import XCTest

/// One node in memory, with a client over it and one that is connected to it.
final class ClientTests: XCTestCase {
    private var node: Node!
    private var clients: [Client] = []

    override func setUp() async throws {
        node = try await Node.start(partitions: 4)
        clients = [try node.client(), try await Client.connect(node.address)]
    }

    override func tearDown() async throws {
        for client in clients { try await client.close() }
        try await node.close()
    }

    func testTextAndBytesAreOneThing() async throws {
        for client in clients {
            try await client.put("key", "value")
            let value = try await client.get(Data("key".utf8))
            XCTAssertEqual(value, Data("value".utf8))
            try await client.put([0, 255] as [UInt8], Data())
            let empty = try await client.get(Data([0, 255]))
            XCTAssertEqual(empty, Data())
            let existed = try await client.delete("key")
            XCTAssertTrue(existed)
            let gone = try await client.get("key")
            XCTAssertNil(gone)
        }
    }

    func testGetStringDecodesOnlyValidText() async throws {
        for client in clients {
            for text in ["", "Grüße\0", "\u{FEFF}marked", "\u{FFFD}"] {
                try await client.put("text", text)
                let read = try await client.getString("text", consistency: .lease)
                let inTransaction = try await client.transact { try await $0.getString("text") }
                XCTAssertEqual([read, inTransaction], [text, text])
            }
            let absent = try await client.getString("absent")
            XCTAssertNil(absent)
            try await client.put("binary", [0x61, 0xFF] as [UInt8])
            do {
                _ = try await client.getString("binary")
                XCTFail("the value is not UTF-8")
            } catch let error as DistkvError {
                XCTAssertEqual(error.kind, .invalidArgument)
            }
        }
    }

    func testAConflictSaysWhatIsThere() async throws {
        for client in clients {
            let revision = try await client.put("key", "1")
            do {
                try await client.put("key", "2", ifAbsent: true)
                XCTFail("the key is there")
            } catch let error as DistkvError {
                XCTAssertEqual(error.kind, .conflict)
                XCTAssertEqual(error.revision, revision)
                XCTAssertFalse(error.retryable)
                XCTAssertFalse(error.maybeApplied)
                XCTAssertEqual(error.localizedDescription, error.message)
            }
        }
    }

    func testAScanIsASequenceOfManyPages() async throws {
        let keys = (0..<2500).map { String(format: "key/%04d", $0) }
        try await clients[0].putMany(keys.map { ($0, $0) })
        for client in clients {
            let scan = client.scan(prefix: "key/")
            // Twice: each iteration begins anew.
            for _ in 0..<2 {
                var seen: [String] = []
                for try await item in scan {
                    XCTAssertEqual(item.key, item.value)
                    seen.append(String(decoding: item.key, as: UTF8.self))
                }
                XCTAssertEqual(seen, keys)
            }
            // Whoever has enough stops.
            let later = try await scan.dropFirst(1234).first { _ in true }
            XCTAssertEqual(later?.key, Data("key/1234".utf8))
        }
    }

    func testNoUpdateIsLost() async throws {
        let (a, b) = (clients[0], clients[1])
        try await withThrowingTaskGroup(of: Void.self) { group in
            for at in 0..<40 {
                group.addTask {
                    try await (at.isMultiple(of: 2) ? a : b).update("count", timeout: .seconds(60)) { old in
                        String((old.flatMap { Int(String(decoding: $0, as: UTF8.self)) } ?? 0) + 1)
                    }
                }
            }
            try await group.waitForAll()
        }
        let count = try await a.get("count")
        XCTAssertEqual(count, Data("40".utf8))
    }

    func testAnUpdateStaysWhereItsCallerIs() async throws {
        try await Self.updateOnMainActor(clients[0])
        let value = try await clients[0].get("key")
        XCTAssertNil(value)
    }

    @MainActor
    private static func updateOnMainActor(_ client: Client) async throws {
        struct Changed: Error {}
        var calls = 0
        do {
            try await client.update("key") { _ in
                calls += 1
                throw Changed()
            }
            XCTFail("what the change throws comes through")
        } catch is Changed {}
        XCTAssertEqual(calls, 1)
    }

    func testManyTasksShareAClient() async throws {
        for client in clients {
            let revisions = try await withThrowingTaskGroup(of: Int.self) { group in
                for at in 0..<200 { group.addTask { try await client.put("key/\(at)", "\(at)") } }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            XCTAssertEqual(revisions.count, 200)
            let values = try await client.getMany((0..<200).map { "key/\($0)" })
            XCTAssertEqual(values, (0..<200).map { Data("\($0)".utf8) })
        }
    }

    func testAClosedClientSaysSo() async throws {
        let client = try node.client()
        do {
            defer { try? client.syncClose() }
            try await client.put("key", "value")
        }
        do {
            _ = try await client.get("key")
            XCTFail("it is closed")
        } catch let error as DistkvError {
            XCTAssertEqual(error.kind, .closed)
        }
        try await client.close()
        let value = try await clients[0].get("key")
        XCTAssertEqual(value, Data("value".utf8))
    }
}
