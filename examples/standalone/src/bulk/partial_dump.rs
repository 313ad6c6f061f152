//! Finds the last complete line of an interrupted dump, for `dump --resume`.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use kvcore::api::{Bytes, Error, Kind, Result};

use super::atomic_file::{Part, begins_with};
use crate::codec::{Format, LINE_BYTES};

/// The whole lines of a `FILE.part`: what comes behind them may be a piece of one.
#[derive(Debug, Default, PartialEq)]
pub struct Beginning {
    /// Bytes of the lines.
    pub bytes: u64,
    /// How many they are.
    pub lines: u64,
    /// The key of the last one; None without lines.
    pub last: Option<Bytes>,
}

impl Beginning {
    /// That of a file that is to be dumped; nothing if there is none.
    ///
    /// # Errors
    /// `InvalidArgument` if it cannot be read, or its last line makes no sense in this format.
    pub fn of(file: &Path, format: Format) -> Result<Beginning> {
        let path = Part::of(file);
        let refused =
            |what: String| Error::new(Kind::InvalidArgument, what).with("file", path.display());
        let unreadable = |error| refused("the file cannot be read".to_owned()).because(error);
        let mut input = match File::open(&path) {
            Ok(file) => BufReader::new(file),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Beginning::default()),
            Err(error) => return Err(unreadable(error)),
        };
        let (mut found, mut last) = (Beginning::default(), Vec::new());
        let mut line = Vec::new();
        loop {
            line.clear();
            let most = LINE_BYTES as u64 + 1;
            let read =
                input.by_ref().take(most).read_until(b'\n', &mut line).map_err(unreadable)?;
            if line.pop() != Some(b'\n') {
                break;
            }
            found.bytes += read as u64;
            found.lines += 1;
            std::mem::swap(&mut line, &mut last);
        }
        if found.lines > 0 {
            let record = format.read(&last).map_err(|what| {
                refused(format!("cannot resume, the last line is invalid (check --format): {what}"))
                    .with("line", found.lines)
            })?;
            found.last = Some(record.key);
        }
        Ok(found)
    }

    /// Refuses to overwrite a `FILE.part` unless it is empty or begins like a dump in this format.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file.
    pub fn check_replaceable(file: &Path, format: Format) -> Result<()> {
        let part = Part::of(file);
        let is_dump = |found: Beginning| found.lines > 0 || begins_with(&part, b"{\"key");
        if !part.is_file() || Beginning::of(file, format).is_ok_and(is_dump) {
            return Ok(());
        }
        let message = "the temporary file exists and is not an interrupted dump in this format; move it or choose another name";
        Err(Error::new(Kind::InvalidArgument, message).with("file", part.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn whole_lines_count_and_a_piece_of_one_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let (file, part) = (dir.path().join("file"), dir.path().join("file.part"));
        let found = |text: &str| {
            fs::write(&part, text).unwrap();
            Beginning::of(&file, Format::Tsv)
        };
        assert_eq!(Beginning::of(&file, Format::Tsv).unwrap(), Beginning::default());
        assert_eq!(found("").unwrap(), Beginning::default());
        assert_eq!(found("a\t1").unwrap(), Beginning::default());
        let two = Beginning { bytes: 9, lines: 2, last: Some("\t".into()) };
        assert_eq!(found("a\t1\n\\t\t2\n").unwrap(), two);
        assert_eq!(found("a\t1\n\\t\t2\nc\t").unwrap(), two);
    }

    #[test]
    fn what_was_not_dumped_like_this_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(dir.path().join("file.part"), "a\t1\nb\t2\n").unwrap();
        let error = Beginning::of(&file, Format::Json).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        for word in ["file.part", "last line is invalid", "line=`2`"] {
            assert!(error.message().contains(word), "{error}");
        }
    }
}
