//! The value of a lock's key: JSON with the holder's host, process id and label. It serves only for diagnosis.

use serde::{Deserialize, Serialize};

/// Says who holds a lock.
#[derive(Serialize, Deserialize)]
pub struct HolderRecord {
    /// The name of the holder's machine.
    pub host: String,
    /// The holder's process id.
    pub pid: u32,
    /// The text that the holder has given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
}
