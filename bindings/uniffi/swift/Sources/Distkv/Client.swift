import Foundation
internal import DistkvFFI

/// A key-value client, through an in-process node (`Node.client()`, `open`) or over the network (`connect`).
///
/// Any number of tasks and threads may use it at once. Cancelling a task cancels its call, but a write may still be
/// applied. Every call throws `DistkvError` on failure, and is limited by its `timeout`, by default the client's. Keys
/// have 1 byte to 16 KiB, values up to 8 MiB.
public final class Client: Sendable {
    /// The default timeout of calls.
    public let timeout: Duration
    let handle: ClientHandle
    /// Where that lies, as long as it is held.
    let address: Int64

    init(_ handle: ClientHandle, timeout: Duration = .seconds(5)) throws {
        try checkDirect()
        self.handle = handle
        address = handle.address()
        self.timeout = timeout
    }

    /// Connects to a cluster through any of its members; the client finds the others itself.
    ///
    /// - Parameters:
    ///   - endpoints: `HOST:PORT` of members, separated by commas. Or a `distkv://` URL, whose settings override the
    ///     arguments, or a directory that starts with `/` or `./`, which is opened as a shared store.
    ///   - timeout: the timeout for connecting, and the default timeout of calls.
    ///   - settings: any other client option by name, with its value as text.
    public static func connect(
        _ endpoints: String, timeout: Duration = .seconds(5), settings: [String: String] = [:]
    ) async throws -> Client {
        let options = ClientOptions(timeoutMs: timeout.milliseconds, settings: settings)
        let handle = try await call { cancel in
            try await ClientHandle.connect(endpoints: endpoints, options: options, cancel: cancel)
        }
        let effective = handle.defaultTimeoutMs()
        return try Client(handle, timeout: effective == timeout.milliseconds ? timeout : .milliseconds(effective))
    }

    /// Opens a store in a directory: starts a node in this process, and returns a client of it.
    public static func open(_ dataDir: String) async throws -> Client {
        try await Client.open(dataDir, settings: [:])
    }

    /// The same with node options by name.
    public static func open(_ dataDir: String, settings: [String: String]) async throws -> Client {
        try Client(await call { try await ClientHandle.open(dataDir: dataDir, settings: settings, cancel: $0) })
    }

    /// The value of a key; `nil` if it is absent.
    public func get(
        _ key: some DataConvertible,
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) async throws -> Data? {
        try await getEntry(key, consistency: consistency, prefer: prefer, timeout: timeout)?.value
    }

    /// Like `get`, but decodes the value as UTF-8. Throws `invalidArgument` if it is not valid UTF-8.
    public func getString(
        _ key: some DataConvertible,
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) async throws -> String? {
        try await get(key, consistency: consistency, prefer: prefer, timeout: timeout).map(decodeText)
    }

    /// The value of a key with the revision that wrote it; `nil` if it is absent.
    public func getEntry(
        _ key: some DataConvertible,
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) async throws -> Entry? {
        try await read(key.data, consistency, prefer, timeout ?? self.timeout)
    }

    /// Sets the value of a key and returns the new revision.
    ///
    /// - Parameters:
    ///   - ifRevision: only if the key has this revision, 0 for an absent one; otherwise a `conflict`.
    ///   - ifAbsent: only if the key is absent; otherwise a `conflict`.
    @discardableResult
    public func put(
        _ key: some DataConvertible,
        _ value: some DataConvertible,
        ifRevision: Int? = nil,
        ifAbsent: Bool = false,
        timeout: Duration? = nil
    ) async throws -> Int {
        let (key, value) = (key.data, value.data)
        try carry(key, value)
        let options = CallOptions(changing: timeout, ifRevision: ifRevision, ifAbsent: ifAbsent)
        return try await write(key, value, Expiry(ttl: nil, lease: nil), options)
    }

    /// Deletes a key and returns whether it existed. With `ifRevision` it is conditional, as for `put`.
    @discardableResult
    public func delete(
        _ key: some DataConvertible, ifRevision: Int? = nil, timeout: Duration? = nil
    ) async throws -> Bool {
        let key = key.data
        try carry(key)
        let options = CallOptions(changing: timeout, ifRevision: ifRevision)
        return try await call { try await self.handle.delete(key: key, options: options, cancel: $0) }
    }

    /// Scans the keys with `prefix` from `start` (inclusive) to `end` (exclusive), in byte order. Each iteration starts
    /// a new scan and reads page by page. Each page of a partition comes from one point-in-time view, except for large
    /// values, which are fetched when reached. A key that exists throughout the scan is returned exactly once.
    ///
    /// - Parameters:
    ///   - after: continue after this key, in the direction of the scan.
    ///   - reverse: scan in descending key order.
    ///   - limit: the maximum number of keys.
    ///   - keysOnly: omit the values, so that they are not transferred.
    ///   - timeout: how long each page may take.
    public func scan(
        prefix: (any DataConvertible)? = nil,
        start: (any DataConvertible)? = nil,
        end: (any DataConvertible)? = nil,
        after: (any DataConvertible)? = nil,
        reverse: Bool = false,
        limit: Int? = nil,
        keysOnly: Bool = false,
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) -> Scan {
        let options = ScanOptions(
            prefix: prefix?.data, start: start?.data, end: end?.data, reverse: reverse, keysOnly: keysOnly,
            limit: limit.map(Int64.init), timeoutMs: timeout?.milliseconds, consistency: consistency.native,
            prefer: prefer.native, after: after?.data)
        return Scan(client: self, options: options)
    }

    /// Closes the client, and the node if `open` created it: calls in flight throw `cancelled`, later ones `closed`.
    /// Returns when that is done. Closing twice is not an error.
    public func close() async throws {
        try await callAside { [handle] in try handle.shutdown() }
    }

    /// The blocking form of `close`, for code that cannot await, such as `defer`.
    public func syncClose() throws {
        try callNow { try handle.shutdown() }
    }
}

extension CallOptions {
    init(reading consistency: Consistency, prefer: Prefer, timeout: Duration?) {
        self.init(
            timeoutMs: timeout?.milliseconds, consistency: consistency.native, prefer: prefer.native, ifRevision: nil,
            ifAbsent: false)
    }

    init(changing timeout: Duration?, ifRevision: Int? = nil, ifAbsent: Bool = false) {
        self.init(
            timeoutMs: timeout?.milliseconds, consistency: nil, prefer: nil, ifRevision: ifRevision.map(Int64.init),
            ifAbsent: ifAbsent)
    }
}
