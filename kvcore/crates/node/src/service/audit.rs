//! The audit log: administrative actions and denials, under the target `distkv::audit`.
//!
//! It never contains tokens, token hashes or values. The only key data are prefixes and the names of broken locks.
//! Text from callers is quoted, escaped and truncated.

use std::fmt::Display;
use std::net::IpAddr;

use itertools::Itertools;
use kvcore_rpc::message::manage::Action;
use kvcore_rpc::message::operate;
use kvcore_rpc::operation::Audit;
use kvcore_types::access::AccessChange;
use kvcore_types::{Error, NodeId};

use crate::admin::ring_status::parse;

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
            action: truncated(without_secrets(&text(request))),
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

/// Shortens an action, and closes a quoted value that this cuts, so that the fields after it stay outside the quotes.
fn truncated(action: String) -> String {
    let mut quoted = false;
    let mut escaped = false;
    for (count, (at, c)) in action.char_indices().enumerate() {
        if count >= MAX_CHARS && !escaped {
            return format!("{}{}...)", &action[..at], if quoted { "\"" } else { "" });
        }
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
    }
    action
}

/// Formats an action as `Name (field: value, ...)`. `{:?}` is used only on strings, to quote and escape them.
fn text(request: Audit<'_>) -> String {
    match request {
        Audit::Text(text) => text.into(),
        Audit::Manage(action) => manage_text(action),
        Audit::Access(change) => parse(&change.json).map_or_else(|_| "unknown".into(), access_text),
        Audit::Operate(action) => operate_text(action),
        Audit::Join(request) => {
            format!("Join (node: {}, address: {:?})", NodeId(request.node), request.address)
        }
        Audit::Colocate(request) => {
            format!(
                "Colocation (prefix: {}, segments: {})",
                quoted(&request.prefix),
                request.segments
            )
        }
        Audit::Restore(partition) => format!("Restore (partition: {partition})"),
    }
}

fn manage_text(action: &Action) -> String {
    let changed = |name: &str, settings: &[Option<String>]| {
        format!("{name} ({})", settings.iter().flatten().join(", "))
    };
    match action {
        Action::Leave(request) => format!("Leave (node: {})", NodeId(request.node)),
        Action::CancelLeave(request) => format!("CancelLeave (node: {})", NodeId(request.node)),
        Action::Remove(request) => {
            format!("Remove (node: {}, force: {})", NodeId(request.node), request.force)
        }
        Action::Transfer(request) => {
            format!("Transfer (partition: {}, node: {})", request.partition, NodeId(request.node))
        }
        Action::Tune(request) => changed(
            "Tune",
            &[
                setting("moves_per_node", request.moves_per_node),
                setting("move_rate", request.move_rate),
                setting("paused", request.paused),
                setting("dead_node_timeout_ms", request.dead_node_timeout_ms),
                setting("max_dead_milli", request.max_dead_milli),
            ],
        ),
        Action::Rescale(request) => changed(
            "Rescale",
            &[
                setting("replication_factor", request.replication_factor),
                setting("auto_split", request.auto_split),
                setting("split_size", request.split_size),
            ],
        ),
        Action::Split(request) => format!("Split (partition: {})", request.partition),
    }
}

fn access_text(change: AccessChange) -> String {
    use AccessChange::*;
    match change {
        AddUser { user } => format!("AddUser (user: {user:?})"),
        RemoveUser { user } => format!("RemoveUser (user: {user:?})"),
        AddRole { role } => format!("AddRole (role: {role:?})"),
        RemoveRole { role } => format!("RemoveRole (role: {role:?})"),
        GrantRole { user, role } => format!("GrantRole (user: {user:?}, role: {role:?})"),
        RevokeRole { user, role } => format!("RevokeRole (user: {user:?}, role: {role:?})"),
        GrantPrefix { role, prefix, permission } => {
            let prefix = quoted(&prefix);
            format!("GrantPrefix (role: {role:?}, permission: {permission}, prefix: {prefix})")
        }
        RevokePrefix { role, prefix } => {
            format!("RevokePrefix (role: {role:?}, prefix: {})", quoted(&prefix))
        }
        AddToken { user, id, .. } => format!("AddToken (user: {user:?}, id: {id:?})"),
        RevokeToken { id } => format!("RevokeToken (id: {id:?})"),
    }
}

fn operate_text(action: &operate::Action) -> String {
    use operate::Action::*;
    match action {
        Compact(node) => format!("Compact (node: {})", NodeId(*node)),
        Disconnect(client) => format!("Disconnect (client: {client:?})"),
        RevokeLeases(request) => {
            let ids = request.ids.iter().take(16).join(" ");
            format!("RevokeLeases (count: {}, ids: {ids})", request.ids.len())
        }
        BreakLock(request) => {
            format!("BreakLock (key: {}, token: {})", quoted(&request.key), request.token)
        }
        RateQuota(request) => {
            format!(
                "SetRateQuota (user: {:?}, per_second: {})",
                request.user,
                quota(request.per_second)
            )
        }
        SizeQuota(request) => {
            format!(
                "SetSizeQuota (prefix: {}, bytes: {})",
                quoted(&request.prefix),
                quota(request.bytes)
            )
        }
        operate::Action::EvictingQuota(request) => {
            let keep = request.keep.iter().take(16).map(|prefix| quoted(prefix)).join(" ");
            format!(
                "SetEvictingQuota (prefix: {}, bytes: {}, keep: {keep})",
                quoted(&request.prefix),
                request.bytes
            )
        }
        RestorePrefix(request) => {
            let prefix = quoted(&request.prefix);
            let overwrite = request.overwrite;
            let dry_run = request.dry_run;
            let mode = if request.replace {
                "replace: true".into()
            } else {
                format!("overwrite: {overwrite}")
            };
            format!("RestorePrefix (prefix: {prefix}, {mode}, dry_run: {dry_run})")
        }
        Recover(_) => "Recover".into(),
        // Not audited.
        Usage(_) | Sample(_) | Clients(_) | Leases(_) | LeaseKeys(_) | Locks(_) | Compaction(_)
        | ListQuotas(_) | BackupDone(_) | RecoverStep(_) => "unknown".into(),
    }
}

fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

fn setting(name: &str, value: Option<impl Display>) -> Option<String> {
    value.map(|value| format!("{name}: {value}"))
}

fn quota(limit: Option<impl Display>) -> String {
    limit.map_or_else(|| "unlimited".into(), |limit| limit.to_string())
}

/// Logs a denial. `suppressed` counts those that the rate limit left out before it.
pub(super) fn denied(from: Option<IpAddr>, operation: &str, error: &Error, suppressed: u64) {
    let from = from.map(tracing::field::display);
    tracing::warn!(target: TARGET, from, operation, kind = %error.kind(), reason = error.to_string(), suppressed, "access denied");
}

/// Removes what could be the secret of a token that was pasted in place of a name or id: 64 hexadecimal digits.
fn without_secrets(text: &str) -> String {
    let words = text.split_inclusive(|c: char| !c.is_ascii_hexdigit());
    let parts = words.flat_map(|word| match word.len() {
        // Keep the delimiter, which may be a closing quote or start an escape sequence.
        64.. => ["(redacted)", word.trim_start_matches(|c: char| c.is_ascii_hexdigit())],
        _ => [word, ""],
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::{self, ChangeAccess};

    use super::*;

    #[test]
    fn actions_are_logged_with_plain_values_and_escaped_text() {
        use operate::Action::{BreakLock, Disconnect, RateQuota, RevokeLeases, SizeQuota};

        let logged =
            |audit: Audit<'_>| AdminAction::begin("root".into(), None, audit).action.clone();
        let tune = message::Tune { move_rate: Some(0), paused: Some(true), ..Default::default() };
        assert_eq!(logged(Audit::Manage(&Action::Tune(tune))), "Tune (move_rate: 0, paused: true)");
        let grant = AccessChange::GrantRole { user: "a\"\n".into(), role: "ops".into() };
        let grant = ChangeAccess { json: serde_json::to_vec(&grant).unwrap().into() };
        assert_eq!(logged(Audit::Access(&grant)), r#"GrantRole (user: "a\"\n", role: "ops")"#);
        for (action, expected) in [
            (
                RateQuota(message::SetRateQuota { user: "ada".into(), per_second: Some(100) }),
                r#"SetRateQuota (user: "ada", per_second: 100)"#,
            ),
            (
                SizeQuota(message::SetSizeQuota { prefix: "logs/".into(), bytes: None }),
                r#"SetSizeQuota (prefix: "logs/", bytes: unlimited)"#,
            ),
            (
                BreakLock(message::BreakLock { key: b"\xff\"\n".to_vec().into(), token: 7 }),
                r#"BreakLock (key: "\xff\"\n", token: 7)"#,
            ),
            (
                RevokeLeases(message::LeaseIds { ids: vec![4, 5] }),
                "RevokeLeases (count: 2, ids: 4 5)",
            ),
            (Disconnect("a".repeat(64)), r#"Disconnect (client: "(redacted)")"#),
            (Disconnect("a".repeat(64) + "\""), r#"Disconnect (client: "(redacted)\"")"#),
        ] {
            assert_eq!(logged(Audit::Operate(&action)), expected);
        }
    }

    #[test]
    fn a_truncated_value_keeps_its_closing_quote() {
        for name in ["A", "Ab"] {
            let action = |quotes| format!("{name} (user: {:?}", "\"".repeat(quotes));
            assert_eq!(truncated(action(999) + ")"), action(251) + "...)");
        }
    }

    #[test]
    fn a_pasted_token_is_not_logged() {
        let (token, id) = kvcore_types::access::new_token().unwrap();
        let json =
            serde_json::to_vec(&AccessChange::AddUser { user: token.clone() }).unwrap().into();
        let logged = AdminAction::begin("root".into(), None, Audit::Access(&ChangeAccess { json }));
        assert!(logged.action.contains(&id) && !logged.action.contains(&token[30..50]));
    }
}
