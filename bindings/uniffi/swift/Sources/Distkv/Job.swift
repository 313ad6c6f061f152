internal import DistkvFFI
import Foundation

/// A job from `Queue.claim`. By default the claim is renewed in the background, until its client is closed.
/// Dropping the last reference retries the job in the background, unless it was acknowledged or retried.
public final class Job: Sendable {
    /// Its id, which is the same in every attempt.
    public let id: String
    /// Its value.
    public let value: Data
    /// How many times it has been claimed, including this time.
    public let attempts: Int
    let handle: JobHandle
    /// Keeps the client, and the node that it may own, alive.
    private let client: Client

    init(_ handle: JobHandle, _ client: Client) {
        handle.markDelivered()
        id = handle.id()
        value = handle.value()
        attempts = Int(handle.attempts())
        self.handle = handle
        self.client = client
    }

    /// The name of its queue.
    public var queue: Data { handle.queue() }

    /// Whether the claim may have ended: it was not renewed for a whole TTL, the job was acknowledged, retried or
    /// deleted, or its client was closed.
    public var isLost: Bool { handle.isLost() }

    /// Suspends until `isLost` is true.
    public func awaitLoss() async throws {
        try await call { try await self.handle.lost(cancel: $0) }
    }

    /// Deletes the job. Throws a `conflict` if the claim has ended. It also runs in a cancelled task.
    public func ack() async throws {
        try await call { _ in try await self.handle.ack() }
    }

    /// Returns the job to the end of its queue after `delay`, by default the claim's backoff. After its last attempt it
    /// goes to the dead-letter list instead. Otherwise like `ack`.
    public func retry(delay: Duration? = nil) async throws {
        guard let delay else { return try await fail("") }
        try await call { _ in try await self.handle.retry(delayMs: delay.milliseconds) }
    }

    /// Like `retry`, with the claim's backoff as the delay. After the last attempt, the dead-letter list keeps `error`.
    public func fail(_ error: String) async throws {
        try await call { _ in try await self.handle.fail(reason: shortened(error)) }
    }

    /// Returns the job to the end of its queue without using up an attempt. Otherwise like `ack`.
    public func release() async throws {
        try await call { _ in try await self.handle.release() }
    }

    /// Restarts the TTL, as `manualRenewal` requires. Throws a `conflict` if the claim may be lost.
    public func renew() async throws {
        try await call { try await self.handle.renew(cancel: $0) }
    }

    /// Runs `body`. Unless that has ended the job, acknowledges it if `body` returns, and fails it if `body` throws.
    @discardableResult
    public func process<T: Sendable>(
        isolation: isolated (any Actor)? = #isolation, _ body: (Job) async throws -> T
    ) async throws -> T {
        let result: T
        do {
            result = try await body(self)
        } catch {
            try? await handle.endBlock(outcome: failed(with: error))
            throw error
        }
        try await call { _ in try await self.handle.endBlock(outcome: .done) }
        return result
    }
}

func failed(with error: any Error) -> JobOutcome {
    .failed(reason: shortened("\(type(of: error)): \(error)"))
}

/// Still more than the store keeps of an error.
private func shortened(_ error: String) -> String {
    String(decoding: error.utf8.prefix(2000), as: UTF8.self)
}
