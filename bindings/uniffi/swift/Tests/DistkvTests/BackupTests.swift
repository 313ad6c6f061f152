import Distkv
import XCTest

/// A backup is verified and restored both ways with its keys and revisions.
final class BackupTests: XCTestCase {
    private let revisionFloor: Int = 1 << 60

    private func checkRestored(_ client: Client, _ revisions: [String: Int]) async throws {
        for (key, revision) in revisions {
            let entry = try await client.getEntry(key)
            XCTAssertEqual(entry?.value, Data(key.utf8))
            XCTAssertEqual(entry?.revision, revision)
        }
        let next = try await client.put("new", "value")
        XCTAssertGreaterThan(next, revisionFloor)
    }

    func testABackupIsRestoredWithItsKeysAndRevisions() async throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("distkv-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        let file = directory.appendingPathComponent("store.backup")

        let sourceNode = try await Node.start(partitions: 2)
        let source = try sourceNode.client()
        var revisions: [String: Int] = [:]
        for number in 0..<20 {
            let key = "key/\(number)"
            let revision = try await source.put(key, key)
            revisions[key] = revision
        }
        _ = try await source.createToken("root")
        let info = try await source.backup(file.path, timeout: .seconds(30))
        try await sourceNode.close()
        XCTAssertEqual(info.keys, 20)
        let verified = try await verifyBackup(file.path)
        XCTAssertEqual(verified, info)

        let memoryNode = try await Node.start()
        let memory = try memoryNode.client()
        try await memory.restore(file.path, revisionFloor: revisionFloor, keepTokens: true)
        try await checkRestored(memory, revisions)
        try await memoryNode.close()

        let data = directory.appendingPathComponent("data").path
        try await restore(file.path, dataDir: data, partitions: 4, revisionFloor: revisionFloor, keepTokens: false)
        let diskNode = try await Node.start(dataDir: data, scrubRate: 0, scrubInterval: .seconds(3600))
        let status = try await diskNode.status()
        XCTAssertEqual(status.partitions, 4)
        try await checkRestored(diskNode.client(), revisions)
        try await diskNode.close()

        let content = try Data(contentsOf: file)
        try content.subdata(in: 0..<(content.count - 1)).write(to: file)
        do {
            try await verifyBackup(file.path)
            XCTFail("the file is truncated")
        } catch let error as DistkvError {
            XCTAssertEqual(error.kind, .corruption)
        }
    }
}
