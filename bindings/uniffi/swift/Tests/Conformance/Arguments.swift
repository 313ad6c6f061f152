import Foundation

/// Fields by name, of which none may be left over: a word that is not known here is one that Swift lacks.
struct Arguments {
    private var fields: [String: Value]

    init(_ fields: [String: Value]) {
        self.fields = fields
    }

    /// Whether there are none, or no more.
    var isEmpty: Bool { fields.isEmpty }

    var count: Int { fields.count }

    func peek(_ name: String) -> Value? { fields[name] }

    mutating func take(_ name: String) -> Value? { fields.removeValue(forKey: name) }

    /// To be called when all that are known have been taken.
    func end() throws {
        if let name = fields.keys.min() { throw Problem("there is no `\(name)`") }
    }

    mutating func text(_ name: String) throws -> String? {
        try take(name, "text") { if case .text(let text) = $0 { text } else { nil } }
    }

    mutating func bool(_ name: String) throws -> Bool? {
        try take(name, "`true` or `false`") { if case .bool(let bool) = $0 { bool } else { nil } }
    }

    mutating func fraction(_ name: String) throws -> Double? {
        try take(name, "a number") { if case .number(let number) = $0 { number } else { nil } }
    }

    mutating func int(_ name: String) throws -> Int? {
        try take(name, "a whole number") { if case .number(let number) = $0 { Int(exactly: number) } else { nil } }
    }

    mutating func time(_ name: String) throws -> Duration? {
        try int(name).map { .milliseconds($0) }
    }

    mutating func record(_ name: String) throws -> [String: Value]? {
        try take(name, "an object") { if case .record(let fields) = $0 { fields } else { nil } }
    }

    mutating func bytes(_ name: String) throws -> Data? {
        try take(name, "bytes", \.data)
    }

    mutating func list<T>(_ name: String, _ of: String, _ one: (Value) -> T?) throws -> [T]? {
        try take(name, "a list of \(of)") { value in
            guard case .list(let list) = value else { return nil }
            let found = list.compactMap(one)
            return found.count == list.count ? found : nil
        }
    }

    mutating func texts(_ name: String) throws -> [String]? {
        try list(name, "texts") { if case .text(let text) = $0 { text } else { nil } }
    }

    /// One of several words, each of which stands for something.
    mutating func word<T>(_ name: String, _ words: [String: T]) throws -> T? {
        try take(name, "one of \(words.keys.sorted())") { if case .text(let text) = $0 { words[text] } else { nil } }
    }

    /// What must be there.
    func need<T>(_ name: String, _ value: T?) throws -> T {
        guard let value else { throw Problem("`\(name)` is missing") }
        return value
    }

    private mutating func take<T>(
        _ name: String, _ what: String, _ read: (Value) -> T?
    ) throws -> T? {
        guard let value = take(name) else { return nil }
        guard let read = read(value) else { throw Problem("`\(name)` is \(value), not \(what)") }
        return read
    }
}
