import Foundation
internal import DistkvFFI

/// What every call throws when it fails.
public struct DistkvError: Error, Sendable {
    /// What went wrong, as far as a program needs to know; the same kinds in every language.
    public enum Kind: Int, Sendable, CaseIterable {
        /// The caller asked for something that makes no sense; the message names it.
        case invalidArgument = 1
        /// An object of administration, a lease or the history that a watch needs does not exist. A missing key is no error.
        case notFound
        /// A condition did not hold, and nothing was changed; `revision` is the one in force.
        case conflict
        /// Something is above its limit; the message names both.
        case tooLarge
        /// No majority or no leader in time; nothing was done.
        case unavailable
        /// The time was up after the change had been sent: the outcome is unknown.
        case timeout
        /// A queue or a table is full; later may be better.
        case overloaded
        /// The disk is full. Heals when there is space again.
        case storageFull
        /// Stored bytes are not what was written.
        case corruption
        /// The caller did not say who it is.
        case unauthenticated
        /// The caller may not do that.
        case permissionDenied
        /// The node or client was closed before the call.
        case closed
        /// The handle is one of the process that this one was forked from.
        case forked
        /// A blocking call on a thread of the library.
        case wouldDeadlock
        /// The other side belongs to another cluster.
        case wrongCluster
        /// The task was cancelled, or the node or client closed, with the call under way: the outcome is unknown.
        case cancelled
        /// The other side is of another version and cannot do this.
        case unsupported
        /// A defect in distkv.
        case `internal`
        /// A retry came too late to be recognized as one: the outcome is unknown.
        case sessionExpired
    }

    /// What became of one key of a call with many.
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
    /// Whether a change may have been made although the call failed. `false` is a promise.
    public let maybeApplied: Bool
    /// For a conflict, the revision that the key has; 0 if it is absent.
    public let revision: Int?
    /// For a conflict of `Client.commit`, the index of the check that failed.
    public internal(set) var failedCheck: Int?
    /// After a call with many keys, what became of each, in their order; this error is the first failure among them.
    /// `nil` if the call was refused as a whole.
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
    init(code: Int64, message: String) {
        let kind = kinds().first { $0.code == code }
        self.init(
            kind: Kind(rawValue: Int(code)) ?? .internal, message: message, retryable: kind?.retryable ?? false,
            maybeApplied: kind?.maybeApplied ?? true, revision: nil)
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
