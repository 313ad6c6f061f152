internal import DistkvFFI
import Foundation

/// Stops workers gracefully. Any number of them may share it, and any task or thread may use it.
public final class WorkerStop: @unchecked Sendable {
    /// Guards the other properties.
    private let mutex = NSLock()
    private var requested = false
    private var workers: [WorkerHandle] = []

    /// A stop that has not been requested.
    public init() {}

    /// Makes the workers stop claiming, including those that start later. Does not wait.
    public func request() {
        let running = mutex.withLock {
            requested = true
            return workers
        }
        for worker in running { worker.stop() }
    }

    fileprivate func add(_ worker: WorkerHandle) {
        let isLate = mutex.withLock {
            workers.append(worker)
            return requested
        }
        if isLate { worker.stop() }
    }

    fileprivate func remove(_ worker: WorkerHandle) {
        mutex.withLock { workers.removeAll { $0 === worker } }
    }
}

extension Queue {
    /// Runs `handler` for each job, in a task of its own, until the worker is stopped. A job is acknowledged if the
    /// handler returns, and logged and retried if it throws. The worker outlasts outages of the store.
    ///
    /// Cancelling the task cancels the handlers, releases their jobs without using an attempt, and throws `cancelled`.
    /// It also throws if waiting cannot help, as with `permissionDenied`. It does not wait for cancelled handlers.
    ///
    /// - Parameters:
    ///   - concurrency: how many handlers run at once; 1 by default.
    ///   - ttl: how long a claim outlives a worker that has crashed; 30 s by default.
    ///   - maxAttempts: a job that has failed this often goes to the dead-letter list; 25 by default.
    ///   - backoff: the delay after a job's first failure, which doubles with each attempt; 1 s by default.
    ///   - maxBackoff: the delay at which the doubling stops; 10 minutes by default.
    ///   - timeLimit: a handler that takes longer is cancelled, and its attempt fails; 30 minutes by default.
    ///   - stopTimeout: how long running handlers get after `stop`, before their jobs are released; 10 s by default.
    ///   - stop: stops the worker gracefully.
    ///   - handler: does the work of one job.
    public func work(
        concurrency: Int? = nil, ttl: Duration? = nil, maxAttempts: Int? = nil, backoff: Duration? = nil,
        maxBackoff: Duration? = nil, timeLimit: Duration? = nil, stopTimeout: Duration? = nil, stop: WorkerStop? = nil,
        _ handler: @escaping @Sendable (Job) async throws -> Void
    ) async throws {
        try await client.work(
            [name], concurrency: concurrency, ttl: ttl, maxAttempts: maxAttempts, backoff: backoff,
            maxBackoff: maxBackoff, timeLimit: timeLimit, stopTimeout: stopTimeout, stop: stop, handler)
    }
}

extension Client {
    /// Like `Queue.work` for 1 to 64 queues, which take turns and share the `concurrency`. See `Job.queue`.
    public func work(
        _ queues: [some DataConvertible], concurrency: Int? = nil, ttl: Duration? = nil, maxAttempts: Int? = nil,
        backoff: Duration? = nil, maxBackoff: Duration? = nil, timeLimit: Duration? = nil, stopTimeout: Duration? = nil,
        stop: WorkerStop? = nil, _ handler: @escaping @Sendable (Job) async throws -> Void
    ) async throws {
        let names = queues.map { $0.data }
        try carry(names.reduce(0) { $0 + $1.count })
        try failIfCancelled()
        let settings = WorkerSettings(
            concurrency: concurrency.map { Int64($0) }, ttlMs: ttl?.milliseconds,
            maxAttempts: maxAttempts.map { Int64($0) }, backoffMs: backoff?.milliseconds,
            maxBackoffMs: maxBackoff?.milliseconds, timeLimitMs: timeLimit?.milliseconds,
            stopTimeoutMs: stopTimeout?.milliseconds)
        let worker = try callNow { try handle.worker(queues: names, settings: settings, callerLogsErrors: false) }
        stop?.add(worker)
        defer { stop?.remove(worker) }
        try await withTaskCancellationHandler {
            // This fails only if the client is closed, which `stopped` reports.
            while let job = try? await worker.nextJob() {
                startHandler(handler, for: Job(job, self), of: worker)
            }
            try await call { _ in try await worker.stopped() }
        } onCancel: {
            worker.stopNow()
        }
        try failIfCancelled()
    }
}

/// The tasks are unstructured, because a task group would wait forever for a handler that ignores cancellation.
private func startHandler(
    _ handler: @escaping @Sendable (Job) async throws -> Void, for job: Job, of worker: WorkerHandle
) {
    let running = Task {
        do {
            try await handler(job)
            worker.finish(job: job.handle, outcome: .done)
        } catch {
            worker.finish(job: job.handle, outcome: failed(with: error))
        }
    }
    Task {
        if await worker.interrupted(job: job.handle) { running.cancel() }
    }
}
