internal import DistkvFFI
import Foundation

/// One attempt of `Client.transact`. It buffers writes until the commit, and its reads see them.
///
/// Tasks may share it. Once the attempt has ended, calls throw `closed`.
public struct Transaction: Sendable {
    let handle: TransactionHandle

    /// The value of a key; `nil` if it is absent.
    public func get(_ key: some DataConvertible) async throws -> Data? {
        let key = key.data
        try carry(key)
        return try await call { try await handle.get(key: key, cancel: $0) }
    }

    /// Like `get`, but decodes the value as UTF-8. Throws `invalidArgument` if it is not valid UTF-8.
    public func getString(_ key: some DataConvertible) async throws -> String? {
        try await get(key).map(decodeText)
    }

    /// The values of many keys, in their order; `nil` for those that are absent.
    public func getMany(_ keys: some Sequence<some DataConvertible>) async throws -> [Data?] {
        let keys = keys.map(\.data)
        try carry(keys.reduce(0) { $0 + $1.count })
        return try await call { try await handle.getMany(keys: keys, cancel: $0) }
    }

    /// All keys and values of a range, selected as in `Client.scan`. The transaction conflicts if a key in the part
    /// that was read is added, changed or deleted before the commit.
    public func scan(
        prefix: (any DataConvertible)? = nil,
        start: (any DataConvertible)? = nil,
        end: (any DataConvertible)? = nil,
        after: (any DataConvertible)? = nil,
        reverse: Bool = false,
        limit: Int? = nil,
        keysOnly: Bool = false
    ) async throws -> [(key: Data, value: Data)] {
        let options = ScanOptions(
            prefix: prefix?.data, start: start?.data, end: end?.data, reverse: reverse, keysOnly: keysOnly,
            limit: limit.map(Int64.init), after: after?.data)
        try carry(options.prefix, options.start, options.end, options.after)
        return try await call { try await handle.scan(options: options, cancel: $0) }.map { ($0.key, $0.value) }
    }

    /// Buffers a put until the commit.
    public func put(_ key: some DataConvertible, _ value: some DataConvertible) throws {
        let (key, value) = (key.data, value.data)
        try checkWrite(bytes: key.count + value.count)
        try callNow { try handle.put(key: key, value: value) }
    }

    /// Buffers a put of a key that expires after `ttl`, or when `lease` ends.
    @_disfavoredOverload
    public func put(
        _ key: some DataConvertible, _ value: some DataConvertible, ttl: Duration? = nil,
        lease: (any LeaseRef)? = nil
    ) throws {
        let (key, value) = (key.data, value.data)
        try checkWrite(bytes: key.count + value.count)
        try callNow { try handle.putWith(key: key, value: value, expiry: Expiry(ttl: ttl, lease: lease)) }
    }

    /// Buffers a put, where `keepTTL` makes the key keep its TTL or lease.
    public func put(_ key: some DataConvertible, _ value: some DataConvertible, keepTTL: Bool) throws {
        let (key, value) = (key.data, value.data)
        try checkWrite(bytes: key.count + value.count)
        try callNow { try handle.putWith(key: key, value: value, expiry: Expiry(ttl: nil, lease: nil, keep: keepTTL)) }
    }

    /// Reads an integer, buffers its sum with `by` and returns that; see `Client.increment`. The key keeps its TTL or
    /// lease unless `keepTTL` is false.
    @discardableResult
    public func increment(
        _ key: some DataConvertible, by: Int = 1, ttl: Duration? = nil, keepTTL: Bool? = nil
    ) async throws -> Int {
        let (key, ttl) = (key.data, TtlOptions(ttlMs: ttl?.milliseconds, keepTtl: keepTTL))
        try checkWrite(bytes: key.count)
        return Int(try await call { try await handle.increment(key: key, by: Int64(by), ttl: ttl, cancel: $0) })
    }

    /// Adds to an integer at the commit, without reading it, so transactions that only add to a key do not conflict. An
    /// absent key counts as 0, and the key keeps its TTL or lease.
    public func add(_ key: some DataConvertible, by: Int = 1) throws {
        let key = key.data
        try checkWrite(bytes: key.count)
        try callNow { try handle.add(key: key, amount: Int64(by)) }
    }

    /// Makes the commit depend on a lock. If that is lost, `Client.transact` throws a `conflict` with no retry.
    public func fence(_ fence: some FenceRef) throws {
        let fence = fence.fence.native
        try checkWrite(bytes: fence.key.count)
        try callNow { try handle.fence(fence: fence) }
    }

    /// Adds a job to a queue when the transaction commits, and returns its id.
    @discardableResult
    public func enqueue(
        _ queue: some DataConvertible, _ value: some DataConvertible, delay: Duration = .zero
    ) throws -> String {
        let (queue, value) = (queue.data, value.data)
        try checkWrite(bytes: queue.count + value.count)
        return try callNow { try handle.enqueue(queue: queue, value: value, delayMs: delay.milliseconds) }
    }

    /// Acknowledges a job with the commit. If its claim is lost, `Client.transact` throws a `conflict` with no retry.
    public func ack(_ job: Job) throws {
        try callNow { try handle.ack(job: job.handle) }
    }

    /// Buffers a delete until the commit.
    public func delete(_ key: some DataConvertible) throws {
        let key = key.data
        try checkWrite(bytes: key.count)
        try callNow { try handle.delete(key: key) }
    }

    /// If a write is too large to pass to the core, the other writes must not commit either.
    private func checkWrite(bytes: Int) throws {
        do {
            try carry(bytes)
        } catch let error as DistkvError {
            handle.refuseWrite(tooLarge: true, message: error.message)
            throw error
        }
    }
}

extension Client {
    /// Runs `body` in a strictly serializable transaction, commits its writes atomically and returns its result.
    ///
    /// If `body` throws, nothing is committed and its error is rethrown. Cancelling the task commits nothing, unless
    /// the commit was already sent.
    ///
    /// - Parameters:
    ///   - timeout: covers all attempts. If conflicts last that long, the call throws a `conflict`.
    ///   - body: runs again after a conflict, so it should have no side effects outside the transaction.
    @discardableResult
    public func transact<T: Sendable>(
        timeout: Duration? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        var next = try callNow { try handle.beginTransaction(options: CallOptions(changing: timeout)) }
        while true {
            let attempt = next
            defer { attempt.discard() }
            let result: T
            do {
                result = try await body(Transaction(handle: attempt))
            } catch {
                guard !Task.isCancelled, let retry = try await call({ try await attempt.abort(cancel: $0) })
                else { throw error }
                next = retry
                continue
            }
            guard let retry = try await call({ try await attempt.commit(cancel: $0) }) else { return result }
            next = retry
        }
    }
}
