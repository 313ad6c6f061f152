//! Formats the summary of a backup and the report of a salvage.

use kvcore::api::{BackupInfo, RestoredPrefix};
#[cfg(feature = "rocksdb")]
use kvcore::api::{SalvageReport, Survival};
use time::OffsetDateTime;

use super::table;

/// Formats Unix milliseconds.
pub fn time(unix_ms: u64) -> String {
    let seconds = i64::try_from(unix_ms / 1000).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds).map_or_else(
        |_| "-".into(),
        |at| format!("{} {:02}:{:02}:{:02} UTC", at.date(), at.hour(), at.minute(), at.second()),
    )
}

/// Renders one field per line.
pub fn summary(info: &BackupInfo) -> String {
    let fields = [
        ("cluster", info.cluster.clone()),
        (if info.salvaged { "salvaged" } else { "taken" }, time(info.created_ms)),
        ("keys", info.keys.to_string()),
        ("data", table::bytes(info.bytes)),
        ("backup size", table::bytes(info.file_bytes)),
        ("omitted", format!("{} leased keys, locks and elections", info.omitted)),
        ("users", info.users.to_string()),
        ("partitions", info.partitions.to_string()),
        ("replication factor", info.replication_factor.to_string()),
        ("highest revision", info.revision.to_string()),
        ("format", info.format.to_string()),
    ];
    fields.iter().map(|(name, value)| format!("{name:<20}{value}\n")).collect()
}

/// Renders one count per line.
pub fn restored_prefix(counts: &RestoredPrefix) -> String {
    let fields = [
        ("restored", counts.restored),
        ("overwritten", counts.overwritten),
        ("kept (existing)", counts.kept),
        ("deleted (newer)", counts.deleted),
        ("skipped (queues)", counts.skipped),
    ];
    fields.iter().map(|(name, count)| format!("{name:<21}{count}\n")).collect()
}

/// Renders the groups, followed by possible data loss.
#[cfg(feature = "rocksdb")]
pub fn salvage(report: &SalvageReport) -> String {
    // Paths and findings may hold control characters.
    let printable = |text: &str| -> String {
        text.chars()
            .map(|c| if c.is_control() { c.escape_default().collect() } else { String::from(c) })
            .collect()
    };
    let rows = report.groups.iter().map(|group| {
        let survival = match group.survival {
            Survival::Complete => "complete",
            Survival::Partial => "PARTIAL",
            Survival::Missing => "MISSING",
            _ => "may lack writes",
        };
        let directory = printable(group.directory.as_deref().unwrap_or("-"));
        [
            group.group.clone(),
            survival.into(),
            group.keys.to_string(),
            group.index.to_string(),
            directory,
        ]
    });
    let mut text = table::table(["GROUP", "STATE", "KEYS", "LOG INDEX", "FROM"], rows) + "\n";
    for finding in &report.findings {
        text += &format!("unreadable: {}\n", printable(finding));
    }
    for transaction in &report.transactions {
        let keys = if transaction.keys.is_empty() {
            "unknown keys".into()
        } else {
            transaction.keys.join(" ")
        };
        text += &format!(
            "a transaction may lack its writes in partition {}: {keys}\n",
            transaction.partition
        );
    }
    let count = |survival| report.groups.iter().filter(|group| group.survival == survival).count();
    let missing = count(Survival::Missing) + count(Survival::Partial);
    let behind = count(Survival::MayLackWrites);
    if missing > 0 {
        text += &format!(
            "groups that are MISSING or PARTIAL: {missing}. That data is lost unless another directory or a backup has it\n"
        );
    }
    if behind > 0 {
        text += &format!(
            "groups without a quorum here: {behind}. Their last acknowledged writes may be missing, and transactions may be applied in part\n"
        );
    }
    if missing + behind == 0 {
        text += "every group has a quorum here: no acknowledged write is missing\n";
    }
    text
}
