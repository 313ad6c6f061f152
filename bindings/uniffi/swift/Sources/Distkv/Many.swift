import Foundation
internal import DistkvFFI

extension Client {
    /// Reads many keys in one call and returns their values in order; `nil` for those that are absent. They are read
    /// at one instant, unless the read is stale. The limits are 10,000 keys and 256 MiB of values.
    public func getMany(
        _ keys: some Sequence<some DataConvertible>,
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) async throws -> [Data?] {
        try await getMany(keys, byPartition: false, consistency: consistency, prefer: prefer, timeout: timeout)
    }

    /// The same, where `byPartition` reads only the keys of one partition at one instant. If some then cannot be read,
    /// the first failure is thrown, and its `answers` has the others.
    public func getMany(
        _ keys: some Sequence<some DataConvertible>,
        byPartition: Bool,
        consistency: Consistency = .linearizable,
        prefer: Prefer = .leader,
        timeout: Duration? = nil
    ) async throws -> [Data?] {
        let keys = keys.map(\.data)
        try carry(keys.reduce(0) { $0 + $1.count })
        let options = CallOptions(reading: consistency, prefer: prefer, timeout: timeout)
        let answers: [Read] = try await call { cancel in
            if byPartition { return try await self.handle.getManyByPartition(keys: keys, options: options, cancel: cancel) }
            return try await self.handle.getMany(keys: keys, options: options, cancel: cancel)
        }
        var values: [Data?] = []
        values.reserveCapacity(answers.count)
        for answer in answers {
            switch answer {
            case .found(let entry): values.append(entry.value)
            case .absent: values.append(nil)
            case .failed(let failure): throw DistkvError(failure, among: answers.map(\.answer))
            }
        }
        return values
    }

    /// Sets the values of many keys in one call and returns the new revision of each, in their order. As `batch`.
    @discardableResult
    public func putMany(
        _ pairs: some Sequence<(some DataConvertible, some DataConvertible)>, timeout: Duration? = nil
    ) async throws -> [Int] {
        try await putMany(pairs, byPartition: false, timeout: timeout)
    }

    /// The same, with `byPartition` as for `batch`.
    @discardableResult
    public func putMany(
        _ pairs: some Sequence<(some DataConvertible, some DataConvertible)>, byPartition: Bool, timeout: Duration? = nil
    ) async throws -> [Int] {
        try await putMany(pairs, ttl: nil, byPartition: byPartition, timeout: timeout)
    }

    /// The same with one expiry for all keys, as for `put`.
    @discardableResult
    @_disfavoredOverload
    public func putMany(
        _ pairs: some Sequence<(some DataConvertible, some DataConvertible)>, ttl: Duration? = nil,
        lease: (any LeaseRef)? = nil, keepTTL: Bool = false, byPartition: Bool = false, timeout: Duration? = nil
    ) async throws -> [Int] {
        let expiry = Expiry(ttl: ttl, lease: lease, keep: keepTTL)
        let changes = pairs.map { key, value in Change.put(key, value) }
        var revisions: [Int] = []
        for case .put(let revision) in try await sendBatch(changes, expiry, byPartition, timeout) {
            revisions.append(revision)
        }
        return revisions
    }

    /// Applies many changes in one call and returns their results in order. The limits are 10,000 changes and 16 MiB.
    ///
    /// The changes are applied in order, all or none.
    @discardableResult
    public func batch(
        _ changes: some Sequence<Change>, timeout: Duration? = nil
    ) async throws -> [Changed] {
        try await batch(changes, byPartition: false, timeout: timeout)
    }

    /// The same, where `byPartition` makes only the changes to one partition atomic, which avoids a transaction.
    /// If some then fail, the first failure is thrown, and its `answers` has the others.
    @discardableResult
    public func batch(
        _ changes: some Sequence<Change>, byPartition: Bool, timeout: Duration? = nil
    ) async throws -> [Changed] {
        try await sendBatch(changes, Expiry(ttl: nil, lease: nil), byPartition, timeout)
    }

    private func sendBatch(
        _ changes: some Sequence<Change>, _ expiry: Expiry, _ byPartition: Bool, _ timeout: Duration?
    ) async throws -> [Changed] {
        let changes = changes.map(\.native)
        try carry(changes.reduce(0) { $0 + $1.bytes })
        let options = CallOptions(changing: timeout)
        let answers: [DistkvFFI.Changed] = try await call { cancel in
            try await self.handle.batch(
                changes: changes, expiry: expiry, byPartition: byPartition, options: options, cancel: cancel)
        }
        var results: [Changed] = []
        results.reserveCapacity(answers.count)
        for answer in answers {
            switch answer {
            case .put(let revision): results.append(.put(revision: Int(revision)))
            case .deleted(let existed): results.append(.deleted(existed: existed))
            case .failed(let failure): throw DistkvError(failure, among: answers.map(\.answer))
            }
        }
        return results
    }
}

extension DistkvError {
    fileprivate init(_ failure: Failure, among answers: [Result<Answer, DistkvError>]) {
        self.init(failure)
        self.answers = answers
    }
}

extension DistkvFFI.Change {
    var bytes: Int {
        switch self {
        case .put(let key, let value): key.count + value.count
        case .delete(let key), .add(let key, _): key.count
        }
    }
}

extension Read {
    fileprivate var answer: Result<DistkvError.Answer, DistkvError> {
        switch self {
        case .found(let entry): .success(.value(entry.value))
        case .absent: .success(.value(nil))
        case .failed(let failure): .failure(DistkvError(failure))
        }
    }
}

extension DistkvFFI.Changed {
    fileprivate var answer: Result<DistkvError.Answer, DistkvError> {
        switch self {
        case .put(let revision): .success(.changed(.put(revision: Int(revision))))
        case .deleted(let existed): .success(.changed(.deleted(existed: existed)))
        case .failed(let failure): .failure(DistkvError(failure))
        }
    }
}
