//! Reads the input of `queue put --lines`, with the encodings and line endings that `load` accepts.

use std::io::Read;

use encoding_rs::Encoding;
use kvcore::api::{Result, limits};

use super::encoding::{self, TextFlags};
use super::input::Input;
use super::invalid;
use crate::codec;

/// The lines of an input, each of which can be a value.
pub struct Lines<'a> {
    input: Input<'a>,
    /// Without a named encoding, a line may have any bytes.
    must_be_text: bool,
}

impl<'a> Lines<'a> {
    /// Waits for the first line.
    ///
    /// # Errors
    /// As [`encoding::open`].
    pub fn open(reader: impl Read + 'a, named: Option<&'static Encoding>) -> Result<Lines<'a>> {
        let flags = TextFlags { encoding: named, ..TextFlags::default() };
        let mut input = encoding::open(reader, flags)?;
        // The CR of a CRLF counts too.
        input.limit = limits::VALUE_BYTES + 1;
        Ok(Lines { input, must_be_text: named.is_some() })
    }

    /// The next line without its ending; `None` at the end of the input.
    ///
    /// # Errors
    /// `InvalidArgument` or `TooLarge` with the line; those of the reader.
    pub fn read(&mut self) -> Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        if !self.input.line(&mut line)? {
            return Ok(None);
        }
        line.pop_if(|last| *last == b'\n');
        line.pop_if(|last| *last == b'\r');
        if self.must_be_text {
            codec::utf8(&line).map_err(|cause| invalid(cause, self.input.lines))?;
        }
        Ok(Some(line))
    }

    /// Whether [`read`](Lines::read) has a line without waiting for more input.
    pub fn is_ready(&self) -> bool {
        self.input.buffered().contains(&self.input.newline)
    }
}
