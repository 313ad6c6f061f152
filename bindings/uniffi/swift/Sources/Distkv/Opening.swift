internal import DistkvFFI

extension Client {
    /// Connects to a cluster through any of a list of `HOST:PORT`.
    public static func connect(
        _ endpoints: [String], timeout: Duration = .seconds(5), settings: [String: String] = [:]
    ) async throws -> Client {
        try await connect(endpoints.joined(separator: ","), timeout: timeout, settings: settings)
    }

    /// Opens a store that other processes of this machine may open in the same way. One of them runs the node, and
    /// another takes over when it ends. `settings` are node options by name, which apply while this process runs it.
    public static func openShared(_ dataDir: String, settings: [String: String] = [:]) async throws -> Client {
        try Client(await call { try await ClientHandle.openShared(dataDir: dataDir, settings: settings, cancel: $0) })
    }
}
