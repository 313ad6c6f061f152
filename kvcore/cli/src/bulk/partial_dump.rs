//! Finds the last complete line of an interrupted dump, for `dump --resume`.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use kvcore::api::{Bytes, Result};

use super::atomic_file::{AtomicFile, begins_with};
use crate::codec::{Format, LINE_BYTES};
use crate::errors::bad_file;

/// The complete lines of a `FILE.part`. A truncated line may follow them.
#[derive(Debug, Default, PartialEq)]
pub struct PartialDump {
    /// The total length of the lines.
    pub bytes: u64,
    pub lines: u64,
    /// The key of the last line, if any.
    pub last_key: Option<Bytes>,
}

impl PartialDump {
    /// Reads `FILE.part`. A missing file counts as empty.
    ///
    /// # Errors
    /// `InvalidArgument` if it cannot be read, or its last line is invalid in this format.
    pub fn read(file: &Path, format: Format) -> Result<PartialDump> {
        let path = AtomicFile::temp_path_for(file);
        let refused = |message: String| bad_file(&path, message);
        let unreadable = |error| refused("the file cannot be read".to_owned()).because(error);
        let mut input = match File::open(&path) {
            Ok(file) => BufReader::new(file),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(PartialDump::default()),
            Err(error) => return Err(unreadable(error)),
        };
        let mut found = PartialDump::default();
        let mut last = Vec::new();
        let mut line = Vec::new();
        loop {
            line.clear();
            let limit = LINE_BYTES as u64 + 1;
            let read =
                input.by_ref().take(limit).read_until(b'\n', &mut line).map_err(unreadable)?;
            if line.pop() != Some(b'\n') {
                break;
            }
            found.bytes += read as u64;
            found.lines += 1;
            std::mem::swap(&mut line, &mut last);
        }
        if found.lines > 0 {
            let record = format.read(&last).map_err(|message| {
                refused(format!(
                    "cannot resume, the last line is invalid (check --format): {message}"
                ))
                .with("line", found.lines)
            })?;
            found.last_key = Some(record.key);
        }
        Ok(found)
    }

    /// Refuses to overwrite a `FILE.part` unless it is empty or begins like a dump in this format.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file.
    pub fn check_replaceable(file: &Path, format: Format) -> Result<()> {
        let part = AtomicFile::temp_path_for(file);
        let is_dump = |found: PartialDump| found.lines > 0 || begins_with(&part, b"{\"key");
        if !part.is_file() || PartialDump::read(file, format).is_ok_and(is_dump) {
            return Ok(());
        }
        let message = "the temporary file exists and is not an interrupted dump in this format; move it or choose another name";
        Err(bad_file(&part, message))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use kvcore::api::Kind;

    use super::*;

    #[test]
    fn a_truncated_last_line_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let part = dir.path().join("file.part");
        let found = |text: &str| {
            fs::write(&part, text).unwrap();
            PartialDump::read(&file, Format::Tsv)
        };
        assert_eq!(PartialDump::read(&file, Format::Tsv).unwrap(), PartialDump::default());
        assert_eq!(found("").unwrap(), PartialDump::default());
        assert_eq!(found("a\t1").unwrap(), PartialDump::default());
        let two = PartialDump { bytes: 9, lines: 2, last_key: Some("\t".into()) };
        assert_eq!(found("a\t1\n\\t\t2\n").unwrap(), two);
        assert_eq!(found("a\t1\n\\t\t2\nc\t").unwrap(), two);
    }

    #[test]
    fn a_dump_in_another_format_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(dir.path().join("file.part"), "a\t1\nb\t2\n").unwrap();
        let error = PartialDump::read(&file, Format::Json).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        for word in ["file.part", "last line is invalid", "line=`2`"] {
            assert!(error.message().contains(word), "{error}");
        }
    }
}
