//! Reads CSV with the `csv` crate.
//!
//! The crate accepts any quoting: after an unclosed quote, the rest of the file would become one value. Each row is
//! therefore compared with its source text, which also gives exact line numbers and bounds the size of a row.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read};

use csv::{ByteRecord, Reader, ReaderBuilder};
use kvcore::api::{Error, Result, limits};

use super::columns::{self, Columns, Hints};
use super::input::{Input, read_error, too_long};
use super::options::Options;
use super::{Output, invalid};
use crate::codec::{self, BOM, Record};

/// The maximum length of a row: quotes in a key or a value are doubled.
const ROW_BYTES: usize = 2 * (limits::KEY_BYTES + limits::VALUE_BYTES) + 1024;

const HINTS: Hints = Hints {
    one_column: "the row has only one column; check --delimiter, or use --skip-rows for a title",
    extra_columns: "put a value that contains the delimiter in double quotes",
};

/// Keeps the text that the parser has read but not yet returned as a row.
struct Recording<'a> {
    input: Input<'a>,
    pending: VecDeque<u8>,
    /// The line in which `pending` begins.
    line: u64,
}

impl Read for Recording<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        // The parser reads only when it has consumed its buffer, so all that is pending belongs to one row.
        if self.pending.len() > ROW_BYTES {
            let blank = self.pending.iter().take_while(|byte| b"\r\n".contains(byte));
            let line = self.line + blank.filter(|byte| **byte == self.input.newline).count() as u64;
            let error = too_long("row, which may have an unclosed quote,", line, ROW_BYTES);
            return Err(io::Error::other(error));
        }
        let read = self.input.read(into)?;
        self.pending.extend(into.get(..read).unwrap_or_default());
        Ok(read)
    }
}

/// Reads all rows.
///
/// # Errors
/// As [`super::read`].
pub fn read(
    mut input: Input<'_>,
    delimiter: u8,
    options: &Options,
    output: &mut Output<'_>,
) -> Result<()> {
    // The parser would skip a repeated byte order mark, and its rows would not match their source text.
    while input.peek(1)?.starts_with(BOM) {
        input.consume(BOM.len());
    }
    let start = input.offset;
    let newline = input.newline;
    let newlines = |text: &[u8]| text.iter().filter(|byte| **byte == newline).count() as u64;
    let recording = Recording { line: input.lines + 1, input, pending: VecDeque::new() };
    let mut reader = reader(delimiter, recording);
    let mut columns = Columns::new(options, HINTS);
    let mut row = ByteRecord::new();
    let mut source = Vec::new();
    let mut offset = 0;
    while reader.read_byte_record(&mut row).map_err(csv_error)? {
        let end = reader.position().byte();
        let recording = reader.get_mut();
        let length = recording.pending.len().min((end - offset) as usize);
        source.clear();
        source.extend(recording.pending.drain(..length));
        offset = end;
        recording.line += newlines(&source);
        let text = skip_line_breaks(&source);
        let line = recording.line - newlines(text);

        let record = parse(&row, text, &mut columns, line, output);
        if let Some(record) = record.map_err(|cause| invalid(cause, line))? {
            output.record(record, line, start + end)?;
        }
    }
    Ok(())
}

/// Scores a delimiter by the rows of a sample that it splits into columns. Rows with correct quotes count double.
pub fn score(delimiter: u8, sample: &[u8]) -> usize {
    let mut reader = reader(delimiter, sample);
    let mut row = ByteRecord::new();
    let mut score = 0;
    let mut start = 0;
    while let Ok(true) = reader.read_byte_record(&mut row) {
        let end = reader.position().byte() as usize;
        let text = skip_line_breaks(sample.get(start..end).unwrap_or_default());
        let counts = match quoting(&row, text) {
            Quoting::Correct => 2,
            // The sample may end inside a quoted field, but more often the delimiter is wrong.
            Quoting::InsideField | Quoting::Broken => 1,
        };
        score += if row.len() > 1 { counts } else { 0 };
        start = end;
    }
    score
}

fn reader<R: Read>(delimiter: u8, input: R) -> Reader<R> {
    ReaderBuilder::new().has_headers(false).flexible(true).delimiter(delimiter).from_reader(input)
}

fn parse(
    row: &ByteRecord,
    text: &[u8],
    columns: &mut Columns<'_>,
    line: u64,
    output: &mut Output<'_>,
) -> Result<Option<Record>, String> {
    codec::utf8(text)?;
    if quoting(row, text) == Quoting::Broken {
        return Err("a quoted field is not closed, or text follows its closing quote; write a quote inside a field as \"\", and check --delimiter".into());
    }
    if row.as_slice().trim_ascii().is_empty() && !text.contains(&b'"') || row.as_slice().is_empty()
    {
        return Ok(None);
    }
    let cells = columns::cells(row.iter())?.into_iter().map(codec::utf8);
    let cells = cells.collect::<Result<Vec<_>, _>>()?;
    let Some([key, value]) = columns.select(&cells, line, output)? else { return Ok(None) };
    Ok(Some(Record::new(key.to_owned(), value.to_owned())))
}

#[derive(PartialEq)]
enum Quoting {
    Correct,
    /// A field that is not quoted contains a quote.
    InsideField,
    Broken,
}

/// Checks that each field that begins with a quote is, in the source text, exactly its contents in quotes.
fn quoting(row: &ByteRecord, mut text: &[u8]) -> Quoting {
    let mut result = Quoting::Correct;
    for field in row {
        let quotes = field.iter().filter(|byte| **byte == b'"').count();
        let mut length = field.len();
        if text.starts_with(b"\"") {
            length += quotes + 2;
            let contents = field
                .iter()
                .flat_map(|byte| std::iter::repeat_n(byte, 1 + usize::from(*byte == b'"')));
            if !text.iter().take(length).skip(1).eq(contents.chain(b"\"")) {
                return Quoting::Broken;
            }
        } else if quotes > 0 {
            result = Quoting::InsideField;
        }
        text = text.get(length + 1..).unwrap_or_default();
    }
    result
}

/// The source text of a row begins with the blank lines before it.
fn skip_line_breaks(mut text: &[u8]) -> &[u8] {
    while let [b'\r' | b'\n', rest @ ..] = text {
        text = rest;
    }
    text
}

fn csv_error(error: csv::Error) -> Error {
    let message = error.to_string();
    match error.into_kind() {
        csv::ErrorKind::Io(error) => read_error(error),
        _ => Error::internal(format!("unexpected CSV parser error: {message}")),
    }
}
