import Foundation

/// A type accepted as a key or value: bytes, or text, which is encoded as UTF-8. Results are `Data`, except that
/// of `getString`.
public protocol DataConvertible: Sendable {
    /// The bytes.
    var data: Data { get }
}

extension Data: DataConvertible {
    public var data: Data { self }
}

extension String: DataConvertible {
    public var data: Data { Data(utf8) }
}

extension [UInt8]: DataConvertible {
    public var data: Data { Data(self) }
}

/// `String(data:encoding:)` may drop a byte order mark, and `String(validating:as:)` needs macOS 15.
func decodeText(_ data: Data) throws -> String {
    let text = String(decoding: data, as: UTF8.self)
    guard text.utf8.elementsEqual(data) else {
        throw DistkvError(
            code: Int64(DistkvError.Kind.invalidArgument.rawValue),
            message: "the stored bytes are not valid UTF-8; read them with get")
    }
    return text
}
