//! Parses the input of `load` as a stream, in memory that does not depend on its size.
//!
//! `encoding` converts the input to UTF-8, `input` buffers it, and `detect` chooses a parser from its first lines.
//! `tsv` and `csv` split rows, from which `columns` selects the key and the value. `json` reads lines, arrays and etcd
//! documents, and `exports` decodes the entries of etcd and Consul. The flags are in `options`. `lines` reads the input
//! of `queue put --lines` in the same way.
//!
//! Input that can be read in two ways causes an error that names the line and the flag that decides.

mod columns;
mod csv;
mod detect;
mod encoding;
mod exports;
mod input;
mod json;
mod lines;
mod options;
mod tsv;

use std::fmt::Display;
use std::io::Read;
use std::path::Path;

use kvcore::api::{Error, Kind, Result};
use serde::Serialize;

use self::detect::Layout;
use self::encoding::TextFlags;
use self::exports::Base64Check;
pub use self::lines::Lines;
pub use self::options::{Options, encoding as parse_encoding};
use crate::codec::{ENCODING_HINT, Record};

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
    let flags = TextFlags { encoding: options.encoding, bom: options.bom, cr: options.cr };
    let mut input = encoding::open(reader, flags)?;
    // Detection would report binary data as an unknown format. A long line may be cut off inside a character.
    let is_invalid = str::from_utf8(input.peek(1)?).is_err_and(|error| error.error_len().is_some());
    if is_invalid && options.skip_rows == 0 {
        let cause = format!(
            "invalid UTF-8; {ENCODING_HINT}. Pipe a compressed file through zcat or the like, and save a workbook as CSV"
        );
        return Err(invalid(cause, 1));
    }
    let layout = detect::layout(&mut input, name, options)?;
    let encoding = input.encoding.name();
    let output = &mut Output { receiver, warned: Vec::new() };
    match layout {
        Layout::Tsv => tsv::read(input, options, output),
        Layout::Csv(delimiter) => csv::read(input, delimiter, options, output),
        Layout::JsonLines => json::read_lines(input, Base64Check::new(options), output),
        Layout::JsonStream(contents) => {
            json::read_stream(input, contents, Base64Check::new(options), output)
        }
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
