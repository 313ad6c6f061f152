//! `distkv user`, `role` and `token`: administration of access control.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use kvcore::api::{
    ADMIN_ROLE, AccessChange, AccessList, Error, Grant, Permission, Result, RoleInfo, UserInfo,
};
use serde_json::{Value, json};

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::codec;
use crate::output::{findings, report, table};

#[derive(Subcommand)]
pub enum User {
    /// Create a user, unless it exists.
    Add {
        /// The user's name
        name: String,
        /// Also grant this role; may be repeated
        #[arg(long = "role", value_name = "ROLE")]
        roles: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Remove a user and its tokens.
    Remove {
        /// The user's name
        name: String,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Give a role to a user; the built-in role admin allows everything.
    Grant {
        /// The user's name
        name: String,
        /// The role's name
        role: String,
        #[command(flatten)]
        target: Target,
    },
    /// Take a role from a user.
    Revoke {
        /// The user's name
        name: String,
        /// The role's name
        role: String,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Show the users with their roles and token ids.
    List {
        /// Print a JSON array of objects: name, roles, tokens
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Subcommand)]
pub enum Role {
    /// Create a role, unless it exists.
    Add {
        /// The role's name
        name: String,
        #[command(flatten)]
        target: Target,
    },
    /// Remove a role, also from its users.
    Remove {
        /// The role's name
        name: String,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Set a role's permission on a key prefix, replacing any earlier one on that prefix.
    Grant {
        /// The role's name
        role: String,
        /// What the role may do
        #[arg(value_parser = permission_parser())]
        permission: Permission,
        /// The key prefix
        prefix: OsString,
        #[command(flatten)]
        prefix_flags: PrefixFlags,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Remove a role's permission on exactly this prefix.
    Revoke {
        /// The role's name
        role: String,
        /// The key prefix, as it was granted
        prefix: OsString,
        #[command(flatten)]
        prefix_flags: PrefixFlags,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Show the roles and their permissions.
    List {
        /// Print a JSON array of objects: name, grants (permission, and prefix or prefix_base64)
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Subcommand)]
pub enum Token {
    /// Create a token and print it; it cannot be shown again.
    Create {
        /// The user that it identifies
        user: String,
        #[command(flatten)]
        target: Target,
    },
    /// Revoke a token.
    Revoke {
        /// The token's id, as shown by `distkv user list`
        id: String,
        #[command(flatten)]
        target: Target,
    },
}

impl User {
    pub fn run(self) -> Result<ExitCode> {
        match self {
            User::Add { name, roles, target } => add_user(&target, &name, roles),
            User::Remove { name, confirm, target } => {
                let effect = format!(
                    "removes the user {name:?} and its tokens, which cannot be created again"
                );
                let change = AccessChange::RemoveUser { user: name };
                apply_confirmed(&target, &confirm, effect, change, "removed\n")
            }
            User::Grant { name, role, target } => {
                apply(&target, AccessChange::GrantRole { user: name, role }, "granted\n")
            }
            User::Revoke { name, role, confirm, target } => {
                let effect = format!("takes the role {role:?} from the user {name:?}");
                let change = AccessChange::RevokeRole { user: name, role };
                apply_confirmed(&target, &confirm, effect, change, "revoked\n")
            }
            User::List { json: true, target } => {
                report::print_result(&report::json(&list(&target)?.users)?)
            }
            User::List { json: false, target } => {
                report::print_result(&user_table(&list(&target)?.users))
            }
        }
    }
}

impl Role {
    pub fn run(self) -> Result<ExitCode> {
        match self {
            Role::Add { name, target } => {
                apply(&target, AccessChange::AddRole { role: name }, "added\n")
            }
            Role::Remove { name, confirm, target } => {
                let effect = format!(
                    "removes the role {name:?} and its grants, and takes it from all its users"
                );
                let change = AccessChange::RemoveRole { role: name };
                apply_confirmed(&target, &confirm, effect, change, "removed\n")
            }
            Role::Grant { role, permission, prefix, prefix_flags, confirm, target } => {
                prefix_flags.check(Some(prefix.as_os_str()))?;
                let prefix = prefix.into_vec();
                let (client, options) = target.connect()?;
                if prefix.is_empty() {
                    confirm.ask(Some(&client), || {
                        let keys = findings::keys_with(&prefix);
                        Ok(format!("gives the role {role:?} {permission} access to {keys}"))
                    })?;
                }
                let change = AccessChange::GrantPrefix { role, prefix, permission };
                client.change_access(change, options).wait()?;
                report::print_result("granted\n")
            }
            Role::Revoke { role, prefix, prefix_flags, confirm, target } => {
                prefix_flags.check(Some(prefix.as_os_str()))?;
                let prefix = prefix.into_vec();
                let effect = format!(
                    "revokes the grant of the role {role:?} on {}",
                    findings::keys_with(&prefix)
                );
                let change = AccessChange::RevokePrefix { role, prefix };
                apply_confirmed(&target, &confirm, effect, change, "revoked\n")
            }
            Role::List { json: true, target } => {
                let roles: Vec<_> = list(&target)?.roles.iter().map(role_json).collect();
                report::print_result(&report::json(&roles)?)
            }
            Role::List { json: false, target } => {
                report::print_result(&role_table(&list(&target)?.roles))
            }
        }
    }
}

impl Token {
    pub fn run(self) -> Result<ExitCode> {
        match self {
            Token::Create { user, target } => {
                let (client, options) = target.connect()?;
                let token = client.create_token(&user, options).wait()?;
                report::print_result(&format!("{token}\n"))
            }
            Token::Revoke { id, target } => {
                apply(&target, AccessChange::RevokeToken { id }, "revoked\n")
            }
        }
    }
}

fn permission_parser() -> impl TypedValueParser<Value = Permission> {
    PossibleValuesParser::new(["read", "write", "readwrite"])
        .try_map(|text: String| text.parse::<Permission>())
}

fn add_user(target: &Target, user: &str, roles: Vec<String>) -> Result<ExitCode> {
    let (client, options) = target.connect()?;
    client.change_access(AccessChange::AddUser { user: user.into() }, options.clone()).wait()?;
    for role in roles {
        let grant = AccessChange::GrantRole { user: user.into(), role };
        client.change_access(grant, options.clone()).wait().map_err(|cause| {
            Error::new(cause.kind(), "the user was added, but granting a role failed")
                .because(cause)
        })?;
    }
    report::print_result("added\n")
}

fn apply(target: &Target, change: AccessChange, confirmation: &str) -> Result<ExitCode> {
    let (client, options) = target.connect()?;
    client.change_access(change, options).wait()?;
    report::print_result(confirmation)
}

fn apply_confirmed(
    target: &Target,
    confirm: &Confirm,
    effect: String,
    change: AccessChange,
    result: &str,
) -> Result<ExitCode> {
    let (client, options) = target.connect()?;
    confirm.ask(Some(&client), || Ok(effect))?;
    client.change_access(change, options).wait()?;
    report::print_result(result)
}

fn list(target: &Target) -> Result<AccessList> {
    let (client, options) = target.connect()?;
    client.access_list(options).wait()
}

fn user_table(users: &[UserInfo]) -> String {
    let cell = |items: &[String]| if items.is_empty() { "-".to_owned() } else { items.join(",") };
    let rows = users.iter().map(|user| [user.name.clone(), cell(&user.roles), cell(&user.tokens)]);
    table::table(["USER", "ROLES", "TOKENS"], rows)
}

fn role_table(roles: &[RoleInfo]) -> String {
    let mut rows: Vec<[String; 3]> = Vec::new();
    for role in roles {
        if role.grants.is_empty() {
            let permission = if role.name == ADMIN_ROLE { "all" } else { "-" };
            rows.push([role.name.clone(), permission.into(), "-".into()]);
        }
        for grant in &role.grants {
            let prefix = match std::str::from_utf8(&grant.prefix) {
                Ok(text) => format!("{text:?}"),
                Err(_) => format!("\"{}\"", grant.prefix.escape_ascii()),
            };
            rows.push([role.name.clone(), grant.permission.to_string(), prefix]);
        }
    }
    table::table(["ROLE", "PERMISSION", "PREFIX"], rows)
}

fn role_json(role: &RoleInfo) -> Value {
    let grants: Vec<_> = role.grants.iter().map(grant_json).collect();
    json!({ "name": role.name, "grants": grants })
}

fn grant_json(grant: &Grant) -> Value {
    codec::with_bytes(json!({ "permission": grant.permission }), "prefix", &grant.prefix)
}
