//! Reads the input of `load` line by line, tracking offsets and limiting the line length.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use kvcore::api::{Error, Kind, Result, limits};
use serde::{Deserialize, Serialize};

/// The most bytes of a line: JSON may need six for one.
pub const LINE_BYTES: usize = 6 * (limits::KEY_BYTES + limits::VALUE_BYTES) + 1024;

/// How many bytes are read at once.
const READ_BYTES: usize = 256 * 1024;

/// The end of a line.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Place {
    /// Bytes up to here, with the newline.
    pub offset: u64,
    /// Lines up to here.
    pub lines: u64,
}

/// Where lines come from.
pub struct Source {
    input: Box<dyn BufRead>,
    place: Place,
    bytes: Option<u64>,
}

impl Source {
    /// What comes on stdin.
    pub fn stdin() -> Source {
        Source { input: Box::new(io::stdin().lock()), place: Place::default(), bytes: None }
    }

    /// A file, from a place on.
    ///
    /// # Errors
    /// `InvalidArgument` if it cannot be read, or if no line ends at that place.
    pub fn file(path: &Path, place: Place) -> Result<Source> {
        let named = |error: Error| error.with("file", path.display());
        let refused = |what: &str| Error::new(Kind::InvalidArgument, what);
        let unreadable =
            |error: io::Error| named(refused("the file cannot be read")).because(error);
        let mut file = File::open(path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            return Err(named(refused("the input is a directory, not a file")));
        }
        let bytes = metadata.is_file().then_some(metadata.len());
        if let Some(before) = place.offset.checked_sub(1) {
            let mut last = [0];
            let read = file.seek(SeekFrom::Start(before)).and_then(|_| file.read_exact(&mut last));
            // The last line may have no newline.
            if read.is_err() || (last != *b"\n" && bytes != Some(place.offset)) {
                let what = "the checkpoint does not match the file; load it without --resume";
                return Err(named(refused(what)).with("offset", place.offset));
            }
        }
        let input = Box::new(BufReader::with_capacity(READ_BYTES, file));
        Ok(Source { input, place, bytes })
    }

    /// How long it is, if that is known.
    pub fn bytes(&self) -> Option<u64> {
        self.bytes
    }

    /// Where the last line ended that was read.
    pub fn place(&self) -> Place {
        self.place
    }

    /// Reads the next line, without its newline; false if there is none.
    ///
    /// # Errors
    /// `TooLarge` for a line that no pair can have; `Internal`.
    pub fn next(&mut self, line: &mut Vec<u8>) -> Result<bool> {
        line.clear();
        let most = LINE_BYTES as u64 + 1;
        let read = self.input.as_mut().take(most).read_until(b'\n', line)?;
        self.place.offset += read as u64;
        self.place.lines += u64::from(read > 0);
        if line.last() == Some(&b'\n') {
            line.pop();
        } else if line.len() > LINE_BYTES {
            let error = Error::new(Kind::TooLarge, "the line exceeds the maximum length");
            return Err(error.with("line", self.place.lines).with("limit", LINE_BYTES));
        }
        Ok(read > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &Path, place: Place) -> Result<Vec<(String, Place)>> {
        let mut source = Source::file(path, place)?;
        let (mut line, mut lines) = (Vec::new(), Vec::new());
        while source.next(&mut line)? {
            lines.push((String::from_utf8(line.clone()).unwrap(), source.place()));
        }
        Ok(lines)
    }

    fn at(offset: u64, lines: u64) -> Place {
        Place { offset, lines }
    }

    #[test]
    fn lines_come_with_their_places_from_any_of_them_on() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, "one\r\n\nthree").unwrap();
        let all = lines(&path, Place::default()).unwrap();
        let wanted = [("one\r", at(5, 1)), ("", at(6, 2)), ("three", at(11, 3))];
        assert_eq!(all, wanted.map(|(line, place)| (line.to_owned(), place)));
        assert_eq!(lines(&path, at(5, 1)).unwrap(), all[1..]);
        assert!(lines(&path, at(11, 3)).unwrap().is_empty());
        assert_eq!(Source::file(&path, at(5, 1)).unwrap().bytes(), Some(11));
        for elsewhere in [at(4, 1), at(10, 3), at(12, 3)] {
            let error = lines(&path, elsewhere).unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains("does not match the file"), "{error}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_named() {
        let dir = tempfile::tempdir().unwrap();
        for path in [dir.path().join("absent"), dir.path().to_owned()] {
            let error = lines(&path, Place::default()).unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains(&path.display().to_string()), "{error}");
        }
    }

    #[test]
    fn a_line_without_end_takes_no_memory_without_end() {
        let input = Box::new(BufReader::new(io::repeat(b'x')));
        let mut source = Source { input, place: Place::default(), bytes: None };
        let mut line = Vec::new();
        assert_eq!(source.next(&mut line).unwrap_err().kind(), Kind::TooLarge);
        assert_eq!(line.len(), LINE_BYTES + 1);
    }
}
