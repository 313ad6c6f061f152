internal import DistkvFFI
import Foundation

/// The logs of all nodes and clients in this process. Without a handler they are discarded.
public enum DistkvLog {
    /// The severity of a record. The raw values are those of swift-log's `Logger.Level`.
    public enum Level: String, Sendable {
        /// Detail for diagnosis.
        case debug
        /// A normal event, such as a join or an administrative action.
        case info
        /// Something that needs attention.
        case warning
        /// A failure.
        case error

        init(_ native: DistkvFFI.LogLevel) {
            switch native {
            case .debug: self = .debug
            case .info: self = .info
            case .warning: self = .warning
            case .error: self = .error
            }
        }

        var native: DistkvFFI.LogLevel {
            switch self {
            case .debug: .debug
            case .info: .info
            case .warning: .warning
            case .error: .error
            }
        }
    }

    /// One log record.
    public struct Record: Sendable, Hashable {
        /// Its severity.
        public let level: Level
        /// `distkv.audit` for the audit log, otherwise `distkv.` and a layer such as `node` or `wal`.
        public let label: String
        /// The message and its `name=value` fields. Control characters are escaped.
        public let message: String
    }

    /// Passes records of at least `level` to `handler`, in order, on a dedicated thread. If the handler falls behind,
    /// records are dropped and counted. Replaces any earlier handler, which still receives the records queued for it.
    public static func setHandler(level: Level = .info, _ handler: @escaping @Sendable (Record) -> Void) throws {
        let logs = try callNow { try LogsHandle.subscribe(level: level.native) }
        LogThreads.shared.running.enter()
        let thread = Thread {
            while let record = logs.nextRecord() {
                handler(Record(level: Level(record.level), label: record.logger, message: record.text))
            }
            LogThreads.shared.running.leave()
        }
        thread.name = "distkv-logs"
        thread.start()
    }

    /// Stops capturing records and returns at once. The handler still receives those already queued.
    public static func removeHandler() {
        unsubscribeLogs()
    }
}

/// Gives handlers a bounded time to finish their queues when the process exits.
private final class LogThreads: @unchecked Sendable {
    static let shared = LogThreads()
    let running = DispatchGroup()

    private init() {
        atexit {
            unsubscribeLogs()
            _ = LogThreads.shared.running.wait(timeout: .now() + .seconds(1))
        }
    }
}
