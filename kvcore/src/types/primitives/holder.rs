//! The value of a lock's key: JSON with the holder's host, process id and label. It serves only for diagnosis.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct HolderRecord {
    pub(crate) host: String,
    pub(crate) pid: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
}
