internal import DistkvFFI
import Foundation

/// A change of one key.
public struct Event: Sendable {
    /// The key.
    public let key: Data
    /// The new value; `nil` if the key was deleted or has expired.
    public let value: Data?
    /// The revision of the change.
    public let revision: Int
    /// Whether this is the marker that `markSynced` requests. Its key is empty.
    public let synced: Bool
    fileprivate let position: CursorHandle

    /// Printable ASCII that makes a new watch resume after this event, in any process.
    public var cursor: String { position.text() }
}

/// An active watch: `for try await event in watch`. It delivers each change once, in order per key, and reconnects by
/// itself. Dropping the last reference closes it.
///
/// Tasks may share it; each event goes to one of them, and a second loop continues where the first one stopped. A loop
/// ends after `close`, and otherwise fails like `next`.
public final class Watch: AsyncSequence, @unchecked Sendable {
    private let handle: WatchHandle
    /// Keeps the client, and the node that it may own, alive.
    private let client: Client
    private let mutex = NSLock()
    /// Guarded by `mutex`.
    private var closed = false

    fileprivate init(_ handle: WatchHandle, _ client: Client) {
        self.handle = handle
        self.client = client
    }

    /// The position after the last event taken. It also advances while no watched key changes.
    public var cursor: String { handle.cursor() }

    /// Suspends until there is an event, and takes it.
    ///
    /// A cancelled task gets the error `cancelled`, which loses no event and leaves the watch open. Other errors are
    /// final: `notFound` if the watch fell behind the retained history, `permissionDenied`, or `closed` if the watch
    /// or its client was closed.
    public func next() async throws -> Event {
        while !Task.isCancelled {
            if let event = try callNow({ try handle.tryNext() }) {
                return Event(
                    key: event.key, value: event.value, revision: Int(event.revision), synced: event.synced,
                    position: event.cursor)
            }
            try await call { try await self.handle.ready(cancel: $0) }
        }
        throw DistkvError(code: Int64(DistkvError.Kind.cancelled.rawValue), message: "the operation was cancelled")
    }

    /// Stops the watch. It is idempotent and does not block.
    public func close() {
        mutex.withLock { closed = true }
        handle.shutdown()
    }

    public func makeAsyncIterator() -> Iterator {
        Iterator(watch: self)
    }

    /// Takes the events of a watch.
    public struct Iterator: AsyncIteratorProtocol {
        fileprivate let watch: Watch

        /// The next event; `nil` after `Watch.close`.
        public mutating func next() async throws -> Event? {
            do {
                return try await watch.next()
            } catch let error as DistkvError where error.kind == .closed {
                guard watch.mutex.withLock({ watch.closed }) else { throw error }
                return nil
            }
        }
    }
}

extension Client {
    /// Watches one `key` or all keys with a `prefix`. The watch is active when this returns.
    ///
    /// With `initial`, it first delivers the existing keys in key order, then the changes, with no gap. With
    /// `markSynced`, it delivers one `Event.synced` marker once it has caught up with the state at its start. With a
    /// `cursor`, it resumes after that event and ignores `initial`. `timeout` applies only to opening the watch.
    public func watch(
        _ key: (any DataConvertible)? = nil,
        prefix: (any DataConvertible)? = nil,
        initial: Bool = false,
        markSynced: Bool = false,
        cursor: String? = nil,
        timeout: Duration? = nil
    ) async throws -> Watch {
        let options = WatchOptions(
            key: key?.data, prefix: prefix?.data, initial: initial, markSynced: markSynced, cursor: cursor,
            timeoutMs: timeout?.milliseconds)
        try carry(options.key, options.prefix, cursor?.data)
        return Watch(try await call { try await self.handle.watch(options: options, cancel: $0) }, self)
    }

    /// Watches an election: first the current leader, if any, then each change. A `nil` value means no leader.
    public func observe(_ name: some DataConvertible, timeout: Duration? = nil) async throws -> Watch {
        let name = name.data
        try carry(name)
        let options = CallOptions(changing: timeout)
        return Watch(try await call { try await self.handle.observe(name: name, options: options, cancel: $0) }, self)
    }
}
