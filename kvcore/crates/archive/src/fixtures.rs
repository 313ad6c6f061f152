//! Shared set-up for tests that write an archive.

use kvcore_types::{ClusterId, Result};

use super::{Archive, Claim, Head};
use crate::backup::{Header, Reader};

/// Keys, each with its value, revision and TTL.
pub type Contents = Vec<(Vec<u8>, Vec<u8>, u64, u64)>;

/// The claim of a cluster that continues from `head`.
pub fn claim(cluster: u128, head: Option<&Head>) -> Claim {
    let predecessor = head.and_then(Head::point).cloned();
    Claim {
        name: "shop".into(),
        cluster: ClusterId(cluster).to_string(),
        joins: false,
        predecessor,
    }
}

/// The header of a backup with default settings.
pub fn header(cluster: u128, created_ms: u64) -> Header {
    Header {
        cluster: ClusterId(cluster).to_string(),
        cluster_name: None,
        created_ms,
        settings: Default::default(),
        revision: 1 << 32,
        salvaged: false,
        tls: false,
        auto_split: false,
        auto_partitions: false,
        access: Vec::new(),
        rules: Default::default(),
        runtime_settings: Default::default(),
        with_locks: false,
    }
}

/// The last state before a time, or the latest.
pub async fn read(archive: &Archive, time_ms: Option<u64>) -> Result<Contents> {
    let point = archive.point_at(time_ms).await?;
    let file = archive.fetch(&point, std::env::temp_dir(), &|_, _| ()).await?;
    let mut contents = Vec::new();
    Reader::new(Box::new(file), 0)?.with_locks().read_all(&mut |records, _| {
        contents.extend(records.iter().map(|record| {
            (record.key.to_vec(), record.value.to_vec(), record.revision, record.ttl_ms)
        }));
        Ok(())
    })?;
    Ok(contents)
}
