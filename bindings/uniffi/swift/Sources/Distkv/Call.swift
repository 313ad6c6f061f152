import Foundation
internal import DistkvFFI

/// Makes one call of the generated code: what it throws becomes ours, and when the task is cancelled Rust hears of it,
/// which uniffi does not see to by itself.
func call<T: Sendable>(_ work: @Sendable (Cancel) async throws -> T) async throws -> T {
    let cancel = Cancel()
    do {
        return try await withTaskCancellationHandler {
            try await work(cancel)
        } onCancel: {
            cancel.cancel()
        }
    } catch {
        throw DistkvError(error)
    }
}

/// The same for a call that does not wait for anything.
func callNow<T>(_ work: () throws -> T) throws -> T {
    do {
        return try work()
    } catch {
        throw DistkvError(error)
    }
}

/// The same for a call that blocks: on a thread that may, since those that tasks run on are few.
func callAside<T: Sendable>(_ work: @escaping @Sendable () throws -> T) async throws -> T {
    try await withCheckedThrowingContinuation { continuation in
        DispatchQueue.global().async {
            continuation.resume(with: Result { try callNow(work) })
        }
    }
}

/// Throws the error of a cancelled call if the task is cancelled.
func failIfCancelled() throws {
    guard Task.isCancelled else { return }
    throw DistkvError(
        kind: .cancelled, message: "the operation was cancelled", retryable: false, maybeApplied: true, revision: nil)
}

/// Refuses what would not fit into one call: uniffi counts bytes in 32 bits, and ends the process where they are more.
func carry(_ data: Data?...) throws {
    try carry(data.reduce(0) { $0 + ($1?.count ?? 0) })
}

/// The same for so many bytes.
func carry(_ bytes: Int) throws {
    let limit = 1 << 30
    guard bytes > limit else { return }
    throw DistkvError(
        kind: .tooLarge, message: "a call is too large bytes=`\(bytes)` limit=`\(limit)`", retryable: false,
        maybeApplied: false, revision: nil)
}
