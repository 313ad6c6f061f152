//! Decodes the output of a backup, and checks it against the reported result.

use std::collections::BTreeMap;
use std::io::Cursor;

use kvcore::api::{BackupInfo, Bytes, Error, Revision, Source};
use kvcore_archive::backup::Reader;

use super::attempt::{AttemptResult, Outcome};

/// The record of one key.
#[derive(Debug, PartialEq)]
pub struct Stored {
    pub value: Bytes,
    pub revision: Revision,
    pub expires: bool,
}

/// A backup that verifies.
pub struct Backup {
    pub bytes: Vec<u8>,
    pub info: BackupInfo,
    pub records: BTreeMap<Bytes, Stored>,
}

impl Backup {
    fn decode(bytes: &[u8]) -> Result<Backup, Error> {
        let mut records = BTreeMap::new();
        let (info, _) = Reader::open(stream(bytes))?.read_all(&mut |block, _| {
            for record in block {
                let value = Bytes::copy_from_slice(record.value);
                let stored =
                    Stored { value, revision: record.revision, expires: record.ttl_ms > 0 };
                records.insert(Bytes::copy_from_slice(record.key), stored);
            }
            Ok(())
        })?;
        Ok(Backup { bytes: bytes.to_vec(), info, records })
    }

    /// Its keys and values.
    pub fn pairs(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.records.iter().map(|(key, stored)| (key, &stored.value))
    }
}

pub fn stream(bytes: &[u8]) -> Source {
    Source::Stream(Box::new(Cursor::new(bytes.to_vec())))
}

/// Checks that the output verifies if and only if the backup completed, and returns it then. An interruption after the last
/// block may come too late to stop the backup.
pub fn check(result: &AttemptResult) -> Result<Option<Backup>, String> {
    let outcome = &result.outcome;
    let backup = match (result.output.as_deref().map(Backup::decode), outcome) {
        (Some(Ok(backup)), _) => backup,
        (None, Outcome::Completed(_)) => return Err("a completed backup has no file".into()),
        (Some(Err(error)), _) if result.to_file || matches!(outcome, Outcome::Completed(_)) => {
            return Err(format!("the output does not verify after {outcome:?}: {error}"));
        }
        _ => return Ok(None),
    };
    if backup.records.len() as u64 != backup.info.keys {
        return Err(format!("{} distinct keys in {:?}", backup.records.len(), backup.info));
    }
    match outcome {
        Outcome::Completed(info) if *info == backup.info => Ok(Some(backup)),
        Outcome::Cancelled | Outcome::Killed if result.copied => Ok(Some(backup)),
        _ => Err(format!("the output verifies as {:?} after {outcome:?}", backup.info)),
    }
}
