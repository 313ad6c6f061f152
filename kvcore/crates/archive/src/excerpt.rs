//! Reads a range of a backup's keys in order, without a restore. A backup is sorted by partition, so they pass through a
//! temporary file. Blocks.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::transaction::within;
use kvcore_types::{Result, Revision};

use super::files::{scratch_error, scratch_file};
use super::sorter::{Sorted, Sorter};
use crate::backup::{BackupInfo, Progress, Reader, Record};

/// The limits of a page. Its last pair may exceed the bytes.
const PAGE_PAIRS: usize = 1000;
const PAGE_BYTES: usize = 1024 * 1024;

/// A key of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SavedPair {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// Its revision in the backup's cluster.
    pub revision: Revision,
    /// The TTL that remained when the backup was taken, or at the time of [`Excerpt::expire`].
    pub ttl: Option<Duration>,
}

/// The keys of a backup in a range, as they were when it was taken.
pub struct Excerpt {
    info: BackupInfo,
    sorted: Sorted,
    reverse: bool,
    age_ms: u64,
}

impl Excerpt {
    /// Reads and checks the whole backup. It stops if `proceed` fails.
    #[doc(hidden)]
    pub fn read(
        reader: Reader,
        (start, end): (&[u8], Option<&[u8]>),
        reverse: bool,
        proceed: &dyn Fn(Progress) -> Result<()>,
    ) -> Result<Excerpt> {
        let scratch = std::env::temp_dir();
        let mut sorter = Sorter::new(scratch_file(&scratch)?);
        let (info, _) = reader.read_all(&mut |records, progress| {
            for record in records.iter().filter(|record| within(record.key, start, end)) {
                let added = match reverse {
                    true => sorter.add(0, Record { key: &descending(record.key), ..*record }),
                    false => sorter.add(0, *record),
                };
                added.map_err(|error| scratch_error(error, &scratch))?;
            }
            proceed(progress)
        })?;
        let sorted = sorter.finish().map_err(|error| scratch_error(error, &scratch))?;
        Ok(Excerpt { info, sorted, reverse, age_ms: 0 })
    }

    /// The summary of the whole backup.
    pub fn info(&self) -> &BackupInfo {
        &self.info
    }

    /// Lets the TTLs run until this Unix time in milliseconds, as a restore does. Keys that have expired are left out.
    pub fn expire(&mut self, now_ms: u64) {
        self.age_ms = now_ms.saturating_sub(self.info.created_ms);
    }

    /// The next pairs; none at the end. Blocks.
    ///
    /// # Errors
    /// `Internal` if the temporary file cannot be read.
    pub fn next_page(&mut self) -> Result<Vec<SavedPair>> {
        let mut page = Vec::new();
        let mut bytes = 0;
        while self.sorted.peek().is_some() && page.len() < PAGE_PAIRS && bytes < PAGE_BYTES {
            self.sorted.pop(|record| {
                let key = if self.reverse {
                    original(record.key)
                } else {
                    Bytes::copy_from_slice(record.key)
                };
                let aged = Record { key: &key, ..record }.aged(self.age_ms);
                if let Some(Record { value, revision, ttl_ms, .. }) = aged {
                    bytes += key.len() + value.len();
                    let value = Bytes::copy_from_slice(value);
                    let ttl = (ttl_ms > 0).then(|| Duration::from_millis(ttl_ms));
                    page.push(SavedPair { key, value, revision, ttl });
                }
                Ok(())
            })?;
        }
        Ok(page)
    }
}

/// A form of the key that sorts in the opposite order. The last byte puts a key after all those that it is a prefix of.
fn descending(key: &[u8]) -> Vec<u8> {
    key.iter().flat_map(|byte| [0, !byte]).chain([1]).collect()
}

fn original(descending: &[u8]) -> Bytes {
    descending.iter().skip(1).step_by(2).map(|byte| !byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_descending_form_reverses_the_order() {
        let keys: [&[u8]; 6] = [b"\0", b"a", b"a\0", b"a\xff", b"a\xff\xff", b"b"];
        let forms = keys.map(descending);
        assert!(forms.iter().rev().is_sorted());
        assert_eq!(forms.map(|form| original(&form)), keys);
    }
}
