//! Serves backups, and restores into a running cluster. ADR 0023 describes the protocol.
//!
//! - `cut` coordinates the views of all partitions, at the node that the client asked.
//! - `views` pins, confirms and reads this node's views, and forwards steps to other nodes.
//! - `restore` logs the steps of a restore at a partition's leader.

mod cut;
pub(super) mod restore;
mod views;

use std::time::Duration;

use crate::node::context::Core;
use crate::rpc::message::{self, backup::Step};
use crate::types::Result;

/// Serves a step of a backup.
pub(super) async fn serve(
    core: &Core,
    request: message::Backup,
    timeout: Duration,
) -> Result<message::BackupReply> {
    match request.step {
        Some(Step::Begin(pause_ms)) => cut::take(core, pause_ms, timeout).await,
        _ => views::send(core, request, timeout).await,
    }
}
