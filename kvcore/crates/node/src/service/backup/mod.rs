//! Serves backups. ADR 0023 describes the protocol.
//!
//! - `cut` coordinates the views of all partitions, at the node that the client contacted.
//! - `capture` reads the cluster for its archive.
//! - `views` pins, confirms and reads this node's views, and forwards steps to other nodes.
//!
//! The client writes the file (`client/recovery/backup.rs`), and `service/restore.rs` serves restores.

pub(crate) mod capture;
pub(super) mod cut;
pub(super) mod views;

use std::time::Duration;

use kvcore_rpc::message::{self, backup::Step};
use kvcore_types::Result;

use crate::context::KvService;
use crate::pinned_views::PinnedViews;

/// Serves a step of a backup.
pub(super) async fn serve(
    service: &KvService,
    backups: &PinnedViews,
    request: message::Backup,
    timeout: Duration,
) -> Result<message::BackupReply> {
    match request.step {
        Some(Step::Begin(pause_ms)) => {
            cut::take(service, backups, pause_ms, request.keeps_rules, timeout).await
        }
        _ => views::send(&service.cluster, &service.host, backups, request, timeout).await,
    }
}
