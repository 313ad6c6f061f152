//! Shared set-up for tests that write an archive.

use super::{Archive, Claim, Head};
use crate::backup::{Header, Reader};
use crate::types::{ClusterId, Result};

/// Keys, each with its value, revision and TTL.
pub(crate) type Contents = Vec<(Vec<u8>, Vec<u8>, u64, u64)>;

pub(crate) fn claim(cluster: u128, head: Option<&Head>) -> Claim {
    let predecessor = head.and_then(Head::point).cloned();
    Claim {
        name: "shop".into(),
        cluster: ClusterId(cluster).to_string(),
        joins: false,
        predecessor,
    }
}

pub(crate) fn header(cluster: u128, created_ms: u64) -> Header {
    Header {
        cluster: ClusterId(cluster).to_string(),
        created_ms,
        settings: Default::default(),
        revision: 1 << 32,
        salvaged: false,
        tls: false,
        auto_split: false,
        auto_partitions: false,
        access: Vec::new(),
        rules: Default::default(),
    }
}

/// The last state before a time, or the latest.
pub(crate) async fn read(archive: &Archive, time_ms: Option<u64>) -> Result<Contents> {
    let file = archive.fetch(&archive.point_at(time_ms).await?, std::env::temp_dir()).await?;
    let mut contents = Vec::new();
    Reader::new(Box::new(file), 0)?.read_all(&mut |records, _| {
        contents.extend(
            records.iter().map(|it| (it.key.to_vec(), it.value.to_vec(), it.revision, it.ttl_ms)),
        );
        Ok(())
    })?;
    Ok(contents)
}
