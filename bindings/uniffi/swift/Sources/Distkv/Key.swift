internal import DistkvFFI
import Foundation

/// A part of a key.
public enum KeyPart: Sendable, Hashable {
    /// Any text.
    case text(String)
    /// Integers sort by value.
    case integer(Int)
}

/// What `makeKey` takes: a `String` or an `Int`.
public protocol KeyPartConvertible {
    /// The value as a part of a key.
    var keyPart: KeyPart { get }
}

extension String: KeyPartConvertible {
    /// The string as a part of a key.
    public var keyPart: KeyPart { .text(self) }
}

extension Int: KeyPartConvertible {
    /// The integer as a part of a key.
    public var keyPart: KeyPart { .integer(self) }
}

/// Joins parts into a key, such as `tickets/acme/#b42/`. No text can reach into another part, and integers sort by
/// value. The result is also the prefix of all keys that begin with these parts, and of no others.
public func makeKey(_ parts: any KeyPartConvertible...) -> String {
    let native: [DistkvFFI.KeyPart] = parts.map { part in
        switch part.keyPart {
        case .text(let text): .text(text: text)
        case .integer(let number): .integer(number: Int64(number))
        }
    }
    return joinKey(parts: native)
}

/// The parts of a key that `makeKey` has made. Throws `invalidArgument` for any other key.
public func keyParts(_ key: some DataConvertible) throws -> [KeyPart] {
    let key = key.data
    try carry(key)
    return try callNow { try splitKey(key: key) }.map { part in
        switch part {
        case .text(let text): .text(text)
        case .integer(let number): .integer(Int(number))
        }
    }
}
