import Distkv
import Foundation

/// What stands in a script, and what a call gives.
enum Value: Sendable, Equatable {
    case null
    case bool(Bool)
    case number(Double)
    case text(String)
    case bytes(Data)
    case list([Value])
    case record([String: Value])
}

extension Value: Decodable {
    init(from decoder: any Decoder) throws {
        let value = try decoder.singleValueContainer()
        if value.decodeNil() {
            self = .null
        } else if let bool = try? value.decode(Bool.self) {
            self = .bool(bool)
        } else if let number = try? value.decode(Double.self) {
            self = .number(number)
        } else if let text = try? value.decode(String.self) {
            self = .text(text)
        } else if let list = try? value.decode([Value].self) {
            self = .list(list)
        } else {
            self = .record(try value.decode([String: Value].self))
        }
    }
}

extension Value {
    /// The bytes, where they are some.
    var data: Data? {
        switch self {
        case .bytes(let bytes): bytes
        case .text(let text): text.data
        default: nil
        }
    }

    /// What a call returned. Fields have the names they have here, so that one that is missing is missed.
    init(of result: Any) {
        switch result {
        case is Void: self = .null
        case let permission as Permission: self = .text("\(permission)".lowercased())
        case let bool as Bool: self = .bool(bool)
        case let int as Int: self = .number(Double(int))
        case let double as Double: self = .number(double)
        case let text as String: self = .text(text)
        case let bytes as Data: self = .bytes(bytes)
        case let consistency as Consistency: self = .text("\(consistency)")
        case let list as [Any]: self = .list(list.map(Value.init(of:)))
        default:
            let mirror = Mirror(reflecting: result)
            if mirror.displayStyle == .optional {
                self = mirror.children.first.map { Value(of: $0.value) } ?? .null
                return
            }
            var fields: [String: Value] = [:]
            for case (let name?, let field) in mirror.children {
                if let time = field as? Duration {
                    fields[name.snakeCase + "_ms"] = .number(time / .milliseconds(1))
                } else {
                    fields[name.snakeCase] = Value(of: field)
                }
            }
            self = .record(fields)
        }
    }
}

extension String {
    /// `maxDeadFraction` as `max_dead_fraction`; what moves comes `from` and goes `to` a node.
    fileprivate var snakeCase: String {
        switch self {
        case "fromNode": "from"
        case "toNode": "to"
        default: reduce(into: "") { $0 += $1.isUppercase ? "_" + $1.lowercased() : String($1) }
        }
    }
}

extension Value: CustomStringConvertible {
    var description: String {
        switch self {
        case .null: "null"
        case .bool(let bool): "\(bool)"
        case .number(let number): number == number.rounded() ? "\(Int(number))" : "\(number)"
        case .text(let text): "\"\(text.prefix(200))\""
        case .bytes(let bytes): "\"\(String(decoding: bytes.prefix(200), as: UTF8.self))\""
        case .list(let list): "[" + list.map(\.description).joined(separator: ", ") + "]"
        case .record(let fields):
            "{" + fields.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }.joined(separator: ", ") + "}"
        }
    }
}
