//! The audit log: administrative actions and denials, under the target `distkv::audit`.
//!
//! It never holds a token, a token's hash, a key or a value. Text from callers is escaped and shortened.

use std::net::IpAddr;

use super::authorization::classify;
use crate::node::admin::ring_status::parse;
use crate::rpc::message::Execute;
use crate::rpc::message::execute::Operation;
use crate::rpc::message::manage::Action;
use crate::rpc::message::request::Body;
use crate::types::access::AccessChange;
use crate::types::{Error, NodeId};

const TARGET: &str = "distkv::audit";
const MAX_CHARS: usize = 512;

/// An administrative action in flight. It is logged when dropped, so a caller cannot avoid that by disconnecting.
pub(super) struct AdminAction {
    user: String,
    from: Option<IpAddr>,
    action: String,
    outcome: &'static str,
}

impl AdminAction {
    pub(super) fn begin(user: String, from: Option<IpAddr>, request: &Body) -> AdminAction {
        AdminAction {
            user,
            from,
            action: without_secrets(&describe(request)).chars().take(MAX_CHARS).collect(),
            outcome: "unknown",
        }
    }

    pub(super) fn finish(mut self, error: Option<&Error>) {
        self.outcome = error.map_or("ok", |error| error.kind().name());
    }
}

impl Drop for AdminAction {
    fn drop(&mut self) {
        let from = self.from.map(tracing::field::display);
        tracing::info!(target: TARGET, user = self.user, from, action = %self.action, outcome = self.outcome, "admin action");
    }
}

fn describe(request: &Body) -> String {
    match request {
        Body::Manage(manage) => match &manage.action {
            Some(Action::Leave(leave)) => format!("Leave {{ node: {} }}", NodeId(leave.node)),
            Some(Action::Remove(remove)) => {
                format!("Remove {{ node: {}, force: {} }}", NodeId(remove.node), remove.force)
            }
            Some(Action::Transfer(to)) => {
                format!("Transfer {{ partition: {}, node: {} }}", to.partition, NodeId(to.node))
            }
            Some(Action::Tune(tune)) => format!("{tune:?}"),
            Some(Action::Rescale(rescale)) => format!("{rescale:?}"),
            Some(Action::Split(split)) => format!("{split:?}"),
            None => "unknown".into(),
        },
        Body::ChangeAccess(change) => match parse(&change.json) {
            Ok(AccessChange::AddToken { user, id, .. }) => {
                format!("AddToken {{ user: {user:?}, id: {id:?} }}")
            }
            Ok(AccessChange::GrantPrefix { role, prefix, permission }) => format!(
                "GrantPrefix {{ role: {role:?}, permission: {permission}, prefix: \"{}\" }}",
                prefix.escape_ascii()
            ),
            Ok(AccessChange::RevokePrefix { role, prefix }) => {
                format!("RevokePrefix {{ role: {role:?}, prefix: \"{}\" }}", prefix.escape_ascii())
            }
            Ok(other) => format!("{other:?}"),
            Err(_) => "unknown".into(),
        },
        Body::Join(join) => {
            format!("Join {{ node: {}, address: {:?} }}", NodeId(join.node), join.address)
        }
        Body::Upgrade(_) => "FinalizeUpgrade".into(),
        Body::Backup(_) => "Backup".into(),
        Body::Execute(Execute { operation: Some(Operation::Restore(restore)), .. }) => {
            format!("Restore {{ partition: {} }}", restore.partition)
        }
        _ => "unknown".into(),
    }
}

/// A request's name in a denial. Administrative ones are told apart, without any of the caller's text.
pub(super) fn operation(request: &Body) -> &'static str {
    match request {
        Body::Manage(manage) => match manage.action {
            Some(Action::Leave(_)) => "leave",
            Some(Action::Remove(_)) => "remove",
            Some(Action::Transfer(_)) => "transfer",
            Some(Action::Tune(_) | Action::Rescale(_)) => "tune",
            Some(Action::Split(_)) => "split",
            None => "admin",
        },
        Body::ChangeAccess(_) => "change_access",
        Body::ListAccess(_) => "list_access",
        Body::Upgrade(upgrade) if upgrade.finalize => "finalize_upgrade",
        Body::Upgrade(_) => "upgrade_status",
        Body::Plan(_) => "plan",
        _ => classify(request).1,
    }
}

/// Logs a denial. `suppressed` counts those that the rate limit left out before it.
pub(super) fn denied(from: Option<IpAddr>, operation: &str, error: &Error, suppressed: u64) {
    let from = from.map(tracing::field::display);
    tracing::warn!(target: TARGET, from, operation, kind = %error.kind(), reason = error.to_string(), suppressed, "access denied");
}

/// Removes what could be the secret of a token that was pasted in place of a name or id: 64 hexadecimal digits.
fn without_secrets(text: &str) -> String {
    let words = text.split_inclusive(|c: char| !c.is_ascii_hexdigit());
    words.map(|word| if word.len() >= 64 { "(redacted)" } else { word }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::message::ChangeAccess;

    #[test]
    fn a_pasted_token_is_not_logged() {
        let (token, id) = crate::types::access::new_token().unwrap();
        let json =
            serde_json::to_vec(&AccessChange::AddUser { user: token.clone() }).unwrap().into();
        let logged = AdminAction::begin("root".into(), None, &ChangeAccess { json }.into());
        assert!(logged.action.contains(&id) && !logged.action.contains(&token[30..50]));
    }
}
