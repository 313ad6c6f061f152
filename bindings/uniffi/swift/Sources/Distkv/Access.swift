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

/// These calls throw `permissionDenied` unless the caller is an administrator.
extension Client {
    /// Creates a user without roles. Succeeds if it exists.
    public func addUser(_ user: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.addUser(user: user), timeout)
    }

    /// Removes a user and its tokens.
    public func removeUser(_ user: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.removeUser(user: user), timeout)
    }

    /// Creates a role without grants. Succeeds if it exists.
    public func addRole(_ role: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.addRole(role: role), timeout)
    }

    /// Removes a role, from its users too.
    public func removeRole(_ role: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.removeRole(role: role), timeout)
    }

    /// Gives a role to a user.
    public func grantRole(user: String, role: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.grantRole(user: user, role: role), timeout)
    }

    /// Takes a role from a user.
    public func revokeRole(user: String, role: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.revokeRole(user: user, role: role), timeout)
    }

    /// Sets a role's permission on the keys that start with a prefix. The empty prefix covers all keys.
    public func grantPrefix(
        role: String, prefix: some DataConvertible, permission: Permission, timeout: Duration? = nil
    ) async throws {
        try carry(prefix.data)
        try await changeAccess(.grantPrefix(role: role, prefix: prefix.data, permission: permission.native), timeout)
    }

    /// Removes a role's grant on exactly that prefix.
    public func revokePrefix(role: String, prefix: some DataConvertible, timeout: Duration? = nil) async throws {
        try carry(prefix.data)
        try await changeAccess(.revokePrefix(role: role, prefix: prefix.data), timeout)
    }

    /// Revokes the token `dkv_ID_...`, given its id or the whole token.
    public func revokeToken(_ id: String, timeout: Duration? = nil) async throws {
        try await changeAccess(.revokeToken(id: id), timeout)
    }

    /// Creates a token for a user. It cannot be shown again.
    public func createToken(_ user: String, timeout: Duration? = nil) async throws -> String {
        let options = CallOptions(changing: timeout)
        return try await call { try await self.handle.createToken(user: user, options: options, cancel: $0) }
    }

    /// All users and roles.
    public func accessList(timeout: Duration? = nil) async throws -> AccessList {
        let options = CallOptions(changing: timeout)
        return AccessList(try await call { try await self.handle.accessList(options: options, cancel: $0) })
    }

    private func changeAccess(_ change: AccessChange, _ timeout: Duration?) async throws {
        let options = CallOptions(changing: timeout)
        try await call { try await self.handle.changeAccess(change: change, options: options, cancel: $0) }
    }
}
