import Foundation
internal import DistkvFFI

/// A key with its value.
public struct Item: Sendable, Hashable {
    /// The key.
    public let key: Data
    /// Its value; empty where only keys are asked for.
    public let value: Data
    /// The revision that wrote it.
    public let revision: Int
}

/// An ordered scan of a key range: `for try await item in client.scan(prefix: "user/")`. Each iteration starts a new
/// scan.
public struct Scan: AsyncSequence, Sendable {
    let client: Client
    let options: ScanOptions

    public func makeAsyncIterator() -> Iterator {
        Iterator(client: client, options: options)
    }

    /// One scan in progress.
    public struct Iterator: AsyncIteratorProtocol {
        let client: Client
        let options: ScanOptions
        private var handle: ScanHandle?
        private var page: [Pair] = []
        private var taken = 0

        init(client: Client, options: ScanOptions) {
            self.client = client
            self.options = options
        }

        /// Returns the next item, or `nil` at the end. After an error, the next call resumes at the same position.
        public mutating func next() async throws -> Item? {
            if taken == page.count {
                try carry(options.prefix, options.start, options.end, options.after)
                let scan = try handle ?? callNow { try client.handle.scan(options: options) }
                handle = scan
                page = try await call { try await scan.next(cancel: $0) }
                taken = 0
            }
            guard taken < page.count else { return nil }
            let pair = page[taken]
            taken += 1
            return Item(key: pair.key, value: pair.value, revision: Int(pair.revision))
        }
    }
}
