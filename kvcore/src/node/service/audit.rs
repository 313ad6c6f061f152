//! The audit log: administrative actions and denials, under the target `distkv::audit`.
//!
//! It never holds a token, a token's hash or a value, and of keys only prefixes and the names of broken locks. Text from callers is escaped and shortened.

use std::net::IpAddr;

use crate::node::admin::ring_status::parse;
use crate::rpc::message::manage::Action;
use crate::rpc::message::operate;
use crate::rpc::operation::Audit;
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
    pub(super) fn begin(user: String, from: Option<IpAddr>, request: Audit<'_>) -> AdminAction {
        AdminAction {
            user,
            from,
            action: without_secrets(&text(request)).chars().take(MAX_CHARS).collect(),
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

fn text(request: Audit<'_>) -> String {
    match request {
        Audit::Text(text) => text.into(),
        Audit::Manage(action) => match action {
            Action::Leave(leave) => format!("Leave {{ node: {} }}", NodeId(leave.node)),
            Action::CancelLeave(leave) => format!("CancelLeave {{ node: {} }}", NodeId(leave.node)),
            Action::Remove(remove) => {
                format!("Remove {{ node: {}, force: {} }}", NodeId(remove.node), remove.force)
            }
            Action::Transfer(to) => {
                format!("Transfer {{ partition: {}, node: {} }}", to.partition, NodeId(to.node))
            }
            Action::Tune(tune) => format!("{tune:?}"),
            Action::Rescale(rescale) => format!("{rescale:?}"),
            Action::Split(split) => format!("{split:?}"),
        },
        Audit::Access(change) => match parse(&change.json) {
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
        Audit::Join(join) => {
            format!("Join {{ node: {}, address: {:?} }}", NodeId(join.node), join.address)
        }
        Audit::Operate(operate::Action::Compact(node)) => {
            format!("Compact {{ node: {} }}", NodeId(*node))
        }
        Audit::Operate(operate::Action::RevokeLeases(leases)) => {
            format!(
                "RevokeLeases {{ count: {}, ids: {:?} }}",
                leases.ids.len(),
                leases.ids.get(..16).unwrap_or(&leases.ids)
            )
        }
        Audit::Operate(operate::Action::BreakLock(it)) => format!("{it:?}"),
        Audit::Operate(operate::Action::RateQuota(it)) => format!("{it:?}"),
        Audit::Operate(operate::Action::SizeQuota(it)) => format!("{it:?}"),
        Audit::Operate(operate::Action::RestorePrefix(it)) => format!("{it:?}"),
        Audit::Operate(other) => format!("{other:?}"),
        Audit::Colocate(rule) => format!("{rule:?}"),
        Audit::Restore(partition) => format!("Restore {{ partition: {partition} }}"),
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
        let logged = AdminAction::begin("root".into(), None, Audit::Access(&ChangeAccess { json }));
        assert!(logged.action.contains(&id) && !logged.action.contains(&token[30..50]));
    }
}
