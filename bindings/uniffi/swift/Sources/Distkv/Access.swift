internal import DistkvFFI
import Foundation

/// What a grant allows on its keys.
public enum Permission: Sendable, Hashable {
    /// Gets and scans.
    case read
    /// Puts and deletes.
    case write
    /// Both.
    case readWrite

    init(_ native: DistkvFFI.Permission) {
        switch native {
        case .read: self = .read
        case .write: self = .write
        case .readWrite: self = .readWrite
        }
    }

    var native: DistkvFFI.Permission {
        switch self {
        case .read: .read
        case .write: .write
        case .readWrite: .readWrite
        }
    }
}

/// All users and roles, built-in ones included.
public struct AccessList: Sendable, Hashable {
    /// One user.
    public struct User: Sendable, Hashable {
        /// Its name.
        public let name: String
        /// The names of its roles.
        public let roles: [String]
        /// The ids of its tokens.
        public let tokens: [String]
    }

    /// One role.
    public struct Role: Sendable, Hashable {
        /// Its name.
        public let name: String
        /// What it allows.
        public let grants: [Grant]
    }

    /// A permission on a key prefix.
    public struct Grant: Sendable, Hashable {
        /// The prefix; empty for all keys.
        public let prefix: Data
        /// What is allowed.
        public let permission: Permission
    }

    /// The users, by name.
    public let users: [User]
    /// The roles, by name.
    public let roles: [Role]

    init(_ native: DistkvFFI.AccessList) {
        users = native.users.map { User(name: $0.name, roles: $0.roles, tokens: $0.tokens) }
        roles = native.roles.map { role in
            let grants = role.grants.map { Grant(prefix: $0.prefix, permission: Permission($0.permission)) }
            return Role(name: role.name, grants: grants)
        }
    }
}
