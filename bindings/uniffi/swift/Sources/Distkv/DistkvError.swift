import Foundation
internal import DistkvFFI

/// The error that a failed call throws.
public struct DistkvError: Error, Sendable {
    /// The category of an error, for programs to act on; the same in every language.
    public enum Kind: Int, Sendable, CaseIterable {
        /// An argument is invalid; the message names it.
        case invalidArgument = 1
        /// An administrative object, a lease or a watch's history does not exist. A missing key is not an error.
        case notFound
        /// A condition did not hold, and nothing was changed; `revision` is the key's current revision.
        case conflict
        /// A size or count exceeds its limit; the message gives both.
        case tooLarge
        /// No quorum or no leader in time; nothing was applied.
        case unavailable
        /// The call timed out after the write was sent; the outcome is unknown.
        case timeout
        /// A queue or table is full; retry later.
        case overloaded
        /// The disk is full. Writes resume when space is freed.
        case storageFull
        /// Stored data is corrupt.
        case corruption
        /// The caller is not authenticated.
        case unauthenticated
        /// The caller lacks permission for the operation.
        case permissionDenied
        /// The node or client was closed before the call.
        case closed
        /// The handle was created before a fork and used in the child.
        case forked
        /// A blocking call was made on a library thread.
        case wouldDeadlock
        /// The peer belongs to another cluster.
        case wrongCluster
        /// The task was cancelled, or the node or client closed, with the call in flight: the outcome is unknown.
        case cancelled
        /// The peer's version or the cluster's feature level does not support the request.
        case unsupported
        /// A bug in distkv.
        case `internal`
        /// A retry arrived too late to be deduplicated; the outcome is unknown.
        case sessionExpired
    }

    /// The result for one key of a multi-key call.
    public enum Answer: Sendable, Equatable {
        /// It was read; `nil` if it is absent.
        case value(Data?)
        /// It was changed.
        case changed(Changed)
    }

    /// The kind.
    public let kind: Kind
    /// A lowercase sentence that names the thing, its value and the limit.
    public let message: String
    /// Whether the same call may succeed if made again.
    public let retryable: Bool
    /// Whether a change may have been applied although the call failed. `false` is definite.
    public let maybeApplied: Bool
    /// For a conflict, the revision that the key has; 0 if it is absent.
    public let revision: Int?
    /// For a conflict of `Client.commit`, the index of the check that failed.
    public internal(set) var failedCheck: Int?
    /// After a multi-key call, the result of each key, in order; this error is the first failure among them. `nil`
    /// if the call was refused as a whole.
    public internal(set) var answers: [Result<Answer, DistkvError>]?
}

extension DistkvError: CustomStringConvertible, LocalizedError {
    public var description: String { "\(kind): \(message)" }
    public var errorDescription: String? { message }
}

extension DistkvError {
    init(_ failure: Failure) {
        self.init(
            kind: Kind(rawValue: Int(failure.code)) ?? .internal, message: failure.detail, retryable: failure.retryable,
            maybeApplied: failure.maybeApplied, revision: failure.revision.map(Int.init),
            failedCheck: failure.failedCheck.map(Int.init))
    }

    /// Of a code and words alone; the table knows the rest.
    init(code: Int64, message: String, revision: Int? = nil) {
        let kind = kinds().first { $0.code == code }
        self.init(
            kind: Kind(rawValue: Int(code)) ?? .internal, message: message, retryable: kind?.retryable ?? false,
            maybeApplied: kind?.maybeApplied ?? true, revision: revision)
    }

    /// Of whatever the generated code throws.
    init(_ thrown: any Error) {
        if case CallError.Failed(let failure)? = thrown as? CallError {
            self.init(failure)
            return
        }
        // It throws something of its own where Rust panicked at its border.
        self.init(
            kind: .internal, message: "a call failed: \(thrown)", retryable: false, maybeApplied: true, revision: nil)
    }
}
