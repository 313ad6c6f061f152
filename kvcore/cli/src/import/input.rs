//! A buffered reader with bounded lookahead, which tracks its position.

use std::io::{self, BufRead, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_rw::MalformedError;
use kvcore::api::{Error, Kind, Result};

use super::invalid;
use crate::codec::LINE_BYTES;

/// The limit of lookahead. It holds the longest key in any format.
pub const PEEK_BYTES: usize = 256 * 1024;

const READ_BYTES: usize = 64 * 1024;

pub struct Input<'a> {
    reader: Box<dyn Read + 'a>,
    buffer: Box<[u8]>,
    /// The part of `buffer` that was read but not consumed.
    start: usize,
    end: usize,
    finished: bool,
    /// The LFs that were read, including those that are not consumed.
    line_feeds: u64,
    /// Bytes consumed.
    pub offset: u64,
    /// Lines consumed by [`Input::line`].
    pub lines: u64,
    /// The byte that ends a line: LF, or CR in a file without LF.
    pub newline: u8,
    /// The encoding from which the input was converted.
    pub encoding: &'static Encoding,
    /// The maximum length of a line, or of a record in a JSON stream.
    pub limit: usize,
}

impl<'a> Input<'a> {
    pub fn new(reader: impl Read + 'a) -> Input<'a> {
        Input {
            reader: Box::new(reader),
            buffer: vec![0; PEEK_BYTES].into(),
            start: 0,
            end: 0,
            finished: false,
            line_feeds: 0,
            offset: 0,
            lines: 0,
            newline: b'\n',
            encoding: UTF_8,
            limit: LINE_BYTES,
        }
    }

    /// The next `lines` lines without consuming them, cut off at [`PEEK_BYTES`]. Does not wait for more input than that.
    ///
    /// # Errors
    /// Those of the reader.
    pub fn peek(&mut self, lines: usize) -> Result<&[u8]> {
        let mut length = 0;
        let mut found = 0;
        while found < lines && length < PEEK_BYTES {
            match self.buffered().get(length) {
                Some(byte) => {
                    found += usize::from(*byte == self.newline);
                    length += 1;
                }
                None if self.finished => break,
                None => self.fill().map_err(read_error)?,
            }
        }
        Ok(self.buffered().get(..length).unwrap_or_default())
    }

    /// Reads the next line with its terminator; false at the end of the input.
    ///
    /// # Errors
    /// `TooLarge` for a line that no record can have; those of the reader.
    pub fn line(&mut self, line: &mut Vec<u8>) -> Result<bool> {
        line.clear();
        let newline = self.newline;
        let limit = self.limit;
        let read = self.take(limit as u64 + 1).read_until(newline, line).map_err(read_error)?;
        self.lines += u64::from(read > 0);
        if read > limit && line.last() != Some(&newline) {
            return Err(too_long("line", self.lines, limit));
        }
        Ok(read > 0)
    }

    /// The bytes that were read but not consumed.
    pub fn buffered(&self) -> &[u8] {
        self.buffer.get(self.start..self.end).unwrap_or_default()
    }

    /// Reads once into the buffer, which must not be full.
    fn fill(&mut self) -> io::Result<()> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        let free = self.buffer.get_mut(self.end..PEEK_BYTES.min(self.end + READ_BYTES));
        let free = free.unwrap_or_default();
        match self.reader.read(free) {
            Ok(0) => self.finished = true,
            Ok(read) => {
                let line_feeds = free.iter().take(read).filter(|byte| **byte == b'\n');
                self.line_feeds += line_feeds.count() as u64;
                self.end += read;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if MalformedError::wrapped_in(&error).is_some() => {
                let name = self.encoding.name();
                let cause =
                    format!("invalid {name}; the file is cut off, or needs another --encoding");
                return Err(io::Error::other(invalid(cause, self.line_feeds + 1)));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl BufRead for Input<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.start == self.end && !self.finished {
            self.fill()?;
        }
        Ok(self.buffered())
    }

    fn consume(&mut self, bytes: usize) {
        let bytes = bytes.min(self.end - self.start);
        self.start += bytes;
        self.offset += bytes as u64;
    }
}

impl Read for Input<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(into)?;
        self.consume(read);
        Ok(read)
    }
}

/// The error for a line or a record that exceeds its limit.
pub fn too_long(what: &str, line: u64, limit: usize) -> Error {
    let error = Error::new(Kind::TooLarge, format!("the {what} exceeds the maximum length"));
    error.with("line", line).with("limit", limit)
}

/// Converts an I/O error. The readers of this module wrap their own errors in one.
pub fn read_error(error: io::Error) -> Error {
    error.downcast::<Error>().unwrap_or_else(Error::from)
}
