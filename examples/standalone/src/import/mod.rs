//! Parses the input of `load` as a stream, in memory that does not depend on its size.
//!
//! `encoding` converts the input to UTF-8, `input` buffers it, and `detect` chooses a parser from its first lines.
//! `tsv` and `csv` split rows, from which `columns` selects the key and the value, below the
//! row that `header` finds. `json` reads lines, arrays and etcd documents, and `exports` decodes the entries of etcd and Consul.
//! The flags are in `options`.
//!
//! Input that can be read in two ways causes an error or a warning that names the line and the flag that decides.

mod columns;
mod csv;
mod detect;
mod encoding;
mod exports;
mod header;
mod input;
mod json;
mod options;
mod tsv;

use std::fmt::Display;
use std::io::Read;
use std::path::Path;

use kvcore::api::{Error, Kind, Result};
use serde::Serialize;

use self::detect::Layout;
pub use self::encoding::decode;
use self::input::Input;
pub use self::input::read_error;
pub use self::options::{Options, encoding as parse_encoding};
use crate::codec::Record;

/// Takes the results of parsing, in input order.
pub trait Receiver {
    /// Takes a record that ends at `offset` in the decoded input.
    ///
    /// # Errors
    /// Any error stops the parser, which returns it.
    fn record(&mut self, record: Record, offset: u64) -> Result<()>;

    /// Takes a warning. Each kind is reported once.
    fn warning(&mut self, message: String);
}

/// How an input was read.
#[derive(Debug, PartialEq, Serialize)]
pub struct Detected {
    /// The value of `--format`.
    pub format: &'static str,
    /// The delimiter of CSV.
    pub delimiter: Option<char>,
    pub encoding: &'static str,
}

/// Parses all of `reader`. The extension of `name` helps to detect the format.
///
/// # Errors
/// `InvalidArgument` or `TooLarge` with the line, after the records before it were received; those of the reader and
/// the receiver.
pub fn read(
    reader: impl Read,
    name: &Path,
    options: &Options,
    receiver: &mut dyn Receiver,
) -> Result<Detected> {
    let mut input = encoding::open(Input::new(reader), options)?;
    let layout = detect::layout(&mut input, name, options)?;
    let encoding = input.encoding.name();
    let output = &mut Output { receiver, warned: Vec::new() };
    match layout {
        Layout::Tsv => tsv::read(input, options, output),
        Layout::Csv(delimiter) => csv::read(input, delimiter, options, output),
        Layout::JsonLines => json::read_lines(input, output),
        Layout::JsonStream(contents) => json::read_stream(input, contents, output),
    }?;
    let delimiter = if let Layout::Csv(byte) = layout { Some(byte.into()) } else { None };
    Ok(Detected { format: layout.name(), delimiter, encoding })
}

/// Validates records and removes repeated warnings for a [`Receiver`].
struct Output<'a> {
    receiver: &'a mut dyn Receiver,
    warned: Vec<&'static str>,
}

impl Output<'_> {
    fn record(&mut self, record: Record, line: u64, offset: u64) -> Result<()> {
        record.check().map_err(|cause| invalid(cause, line))?;
        self.receiver.record(record, offset)
    }

    fn warn(&mut self, message: &'static str, line: u64) {
        if !self.warned.contains(&message) {
            self.warned.push(message);
            self.receiver.warning(format!("line {line}: {message}"));
        }
    }
}

fn invalid(cause: impl Display, line: u64) -> Error {
    Error::new(Kind::InvalidArgument, format!("invalid input line: {cause}")).with("line", line)
}

#[cfg(test)]
#[path = "import_test.rs"]
mod tests;
