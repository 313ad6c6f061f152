import Distkv
import XCTest

final class SecurityTests: XCTestCase {
    func testATokenAllowsWhatIsGrantedUntilItIsRevoked() async throws {
        let dir = FileManager.default.temporaryDirectory.appendingPathComponent("distkv-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: dir, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: dir) }
        try certs("ca", "\(dir)/ca")
        try certs("node", "127.0.0.1", "--ca", "\(dir)/ca", "--out", "\(dir)/node")
        try certs("client", "root", "--ca", "\(dir)/ca", "--out", "\(dir)/root")
        let node = try await Node.start(partitions: 1, settings: ["tls_dir": "\(dir)/node"])
        defer { try? node.syncClose() }
        let root = try await Client.connect(node.address, settings: ["tls_dir": "\(dir)/root"])
        defer { try? root.syncClose() }

        try await root.addUser("ada")
        try await root.addRole("shop")
        try await root.grantRole(user: "ada", role: "shop")
        try await root.grantPrefix(role: "shop", prefix: "shop/", permission: .readWrite)
        let token = try await root.createToken("ada")
        let list = try await root.accessList()
        let grant = try XCTUnwrap(list.roles.first { $0.name == "shop" }?.grants.first)
        XCTAssertEqual(grant.prefix, Data("shop/".utf8))
        XCTAssertEqual(grant.permission, .readWrite)

        let ada = try await Client.connect(node.address, settings: ["tls_ca": "\(dir)/ca/ca.crt", "token": token])
        defer { try? ada.syncClose() }
        try await ada.put("shop/1", "tea")
        await assertGetFails(ada, "other", .permissionDenied)
        try await root.revokePrefix(role: "shop", prefix: "shop/")
        await assertGetFails(ada, "shop/1", .permissionDenied)
        try await root.revokeToken(XCTUnwrap(list.users.first { $0.name == "ada" }?.tokens.first))
        await assertGetFails(ada, "shop/1", .unauthenticated)

        try await root.revokeRole(user: "ada", role: "shop")
        try await root.removeRole("shop")
        try await root.removeUser("ada")
        let users = try await root.accessList().users
        XCTAssertEqual(users.map { $0.name }, ["root"])
    }

    func testASecretAdmitsOnlyThoseWhoHaveItAndIsNeverShown() async throws {
        let secret = String(repeating: "0123456789abcdef", count: 2)
        let node = try await Node.start(partitions: 1, settings: ["secret": secret])
        defer { try? node.syncClose() }
        let db = try await Client.connect(node.address, settings: ["secret": secret])
        defer { try? db.syncClose() }
        try await db.put("key", "value")

        var shown = ""
        dump((node, db), to: &shown)
        func assertFails(_ kind: DistkvError.Kind, line: UInt = #line, _ open: () async throws -> Any) async {
            do {
                _ = try await open()
                XCTFail("it was opened", line: line)
            } catch {
                XCTAssertEqual((error as? DistkvError)?.kind, kind, line: line)
                dump(error, to: &shown)
            }
        }
        for wrong in [["secret": String(secret.reversed())], [:]] {
            await assertFails(.unauthenticated) { try await Client.connect(node.address, settings: wrong) }
        }
        for invalid in [["secret": ""], ["secret": String(secret.prefix(31))]] {
            await assertFails(.invalidArgument) { try await Client.connect(node.address, settings: invalid) }
            await assertFails(.invalidArgument) { try await Node.start(settings: invalid) }
        }
        XCTAssertFalse(shown.contains("0123456789") || shown.contains("9876543210"), shown)
    }

    private func certs(_ arguments: String...) throws {
        let cli = try XCTUnwrap(ProcessInfo.processInfo.environment["TEST_DISTKV_CLI"], "run `make test-swift`")
        let process = try Process.run(URL(fileURLWithPath: cli), arguments: ["certs"] + arguments)
        process.waitUntilExit()
        XCTAssertEqual(process.terminationStatus, 0)
    }

    private func assertGetFails(_ client: Client, _ key: String, _ kind: DistkvError.Kind, line: UInt = #line) async {
        do {
            _ = try await client.get(key)
            XCTFail("the read was allowed", line: line)
        } catch {
            XCTAssertEqual((error as? DistkvError)?.kind, kind, line: line)
        }
    }
}
