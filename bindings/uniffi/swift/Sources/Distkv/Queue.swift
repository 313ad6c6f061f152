internal import DistkvFFI
import Foundation

/// A handle to a named job queue. Each job is delivered at least once, to one consumer at a time.
public struct Queue: Sendable {
    let client: Client
    /// The name of the queue.
    public let name: Data

    /// Adds a job that becomes ready after `delay`, and returns its id.
    @discardableResult
    public func put(
        _ value: some DataConvertible, delay: Duration = .zero, timeout: Duration? = nil
    ) async throws -> String {
        try await client.enqueue(name, value, delay: delay, timeout: timeout)
    }

    /// Adds up to 5,000 jobs atomically and in order, and returns their ids.
    @discardableResult
    public func putMany(
        _ values: some Sequence<some DataConvertible>, delay: Duration = .zero, timeout: Duration? = nil
    ) async throws -> [String] {
        try await client.enqueueMany(name, values.map { $0.data }, delay: delay, timeout: timeout)
    }

    /// Adds a job, unless the queue got one with the same `key` within that job's `window`. Returns the id of either,
    /// so the call can be repeated after a timeout.
    @discardableResult
    public func putOnce(
        _ value: some DataConvertible, key: some DataConvertible, window: Duration = .seconds(600),
        delay: Duration = .zero, timeout: Duration? = nil
    ) async throws -> String {
        try await client.enqueueOnce(name, value, key: key, window: window, delay: delay, timeout: timeout)
    }

    /// Suspends until it has claimed the first ready job. Returns `nil` after `wait`; by default it waits indefinitely.
    ///
    /// `ttl` is how long the claim outlives a consumer that has failed, and at least 100 ms. A job that was claimed
    /// `maxAttempts` times and not acknowledged goes to the dead-letter list. With `manualRenewal`, only `Job.renew`
    /// renews the claim, so a consumer that hangs loses it.
    ///
    /// A job that fails is delayed. The delay starts at `backoff` and doubles with each attempt up to
    /// `maxBackoff`, by default 10 minutes. Jitter takes off up to half.
    public func claim(
        wait: Duration? = nil, ttl: Duration = .seconds(30), maxAttempts: Int = 25, manualRenewal: Bool = false,
        backoff: Duration = .seconds(1), maxBackoff: Duration? = nil
    ) async throws -> Job? {
        try carry(name)
        let settings = ClaimSettings(
            waitMs: wait?.milliseconds, ttlMs: ttl.milliseconds, maxAttempts: Int64(maxAttempts),
            manualRenewal: manualRenewal, backoffMs: backoff.milliseconds, maxBackoffMs: maxBackoff?.milliseconds,
            consumer: nil)
        let job = try await call { try await client.handle.claim(queue: name, settings: settings, cancel: $0) }
        // Dropping the handle releases a job that has arrived together with the cancellation.
        try failIfCancelled()
        return job.map { Job($0, client) }
    }

    /// Counts the jobs, at a cost that does not depend on their number.
    public func stats(timeout: Duration? = nil) async throws -> QueueStats {
        try await client.queueStats(name, timeout: timeout)
    }

    /// The oldest jobs of the dead-letter list. `limit` is at most 1,000.
    public func dead(limit: Int = 100, timeout: Duration? = nil) async throws -> [DeadJob] {
        try await client.deadJobs(name, limit: limit, timeout: timeout)
    }

    /// Moves a dead job to the end of the queue, and resets its attempt count. Returns whether it was dead.
    @discardableResult
    public func requeue(_ id: String, timeout: Duration? = nil) async throws -> Bool {
        try await client.requeueJob(name, id: id, timeout: timeout)
    }

    /// Requeues all dead jobs, oldest first, and returns their number. It is not atomic.
    @discardableResult
    public func requeueAll(timeout: Duration? = nil) async throws -> Int {
        try await client.requeueDeadJobs(name, timeout: timeout)
    }

    /// Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed.
    @discardableResult
    public func delete(_ id: String, timeout: Duration? = nil) async throws -> Bool {
        try await client.deleteJob(name, id: id, timeout: timeout)
    }
}

extension Client {
    /// The queue with this name, which has 1 to 200 bytes and no `/`. Queues need not be created.
    public func queue(_ name: some DataConvertible) -> Queue {
        Queue(client: self, name: name.data)
    }
}
