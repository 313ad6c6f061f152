//! Reads TSV, both from `dump` and as editors and spreadsheets save it.
//!
//! The two disagree: in a dump a backslash begins an escape and a quote is data, and in a spreadsheet's file it is the
//! reverse. Such a line is refused, unless a flag or the file itself has shown which kind it is.

use encoding_rs::UTF_8;
use kvcore::api::Result;

use super::columns::{self, Columns, Hints};
use super::input::Input;
use super::options::{Action, InputFormat, Options};
use super::{Output, invalid};
use crate::codec::{self, Record};

const HINTS: Hints = Hints {
    one_column: "no tab found; expected KEY TAB VALUE; use --format csv for commas, semicolons or quoted fields, or --skip-rows for a title",
    extra_columns: "escape tabs in keys and values as \\t",
};

const UNCLEAR_BACKSLASH: &str = "a backslash may be an escape or data; use --format tsv for the output of `dump` or `scan`, or --no-escapes to load backslashes as they are";
const WINDOWS_PATH: &str =
    "a field looks like a Windows path, in which a backslash is no escape; use --no-escapes";
const UNCLEAR_QUOTES: &str = "the quotes around a field may be data; use --format tsv to keep them, or --delimiter tab if a spreadsheet added them";
const MIXED_ENDINGS: &str = "some lines end with CRLF and others with LF; load the file again with --cr strip, or with --cr keep if the CRs belong to the values";

struct Parser<'a> {
    options: &'a Options,
    columns: Columns<'a>,
    /// What to do with a CR at the end of a line, if that does not depend on the first line.
    cr: Option<Action>,
    first_line_has_cr: Option<bool>,
    /// Whether a line so far has something that only `dump` and `scan` write.
    is_dump: bool,
}

/// Reads all lines.
///
/// # Errors
/// As [`super::read`].
pub fn read(mut input: Input<'_>, options: &Options, output: &mut Output<'_>) -> Result<()> {
    let is_edited = options.describes_table()
        || options.skip_rows > 0
        || input.encoding != UTF_8
        || input.newline == b'\r';
    let mut parser = Parser {
        options,
        columns: Columns::new(options, HINTS),
        cr: options.cr.or(is_edited.then_some(Action::Strip)),
        first_line_has_cr: None,
        is_dump: false,
    };
    let mut line = Vec::new();
    while input.line(&mut line)? {
        let parsed = parser.parse(&line, input.lines, output);
        if let Some(record) = parsed.map_err(|cause| invalid(cause, input.lines))? {
            output.record(record, input.lines, input.offset)?;
        }
    }
    Ok(())
}

/// Whether a line is an empty row. A space and a tab are a key and its empty value.
fn is_blank(line: &str) -> bool {
    let text = line.trim_end_matches(['\r', '\n']);
    text.trim_start_matches('\t').is_empty() || text.trim_start_matches(' ').is_empty()
}

/// Whether a cell begins with a drive, and a backslash that is not escaped.
fn is_path(cell: &str) -> bool {
    matches!(cell.as_bytes(), [drive, b':', b'\\', next, ..] if drive.is_ascii_alphabetic() && *next != b'\\')
}

fn is_quoted(cell: &str) -> bool {
    cell.len() >= 2 && cell.starts_with('"') && cell.ends_with('"')
}

impl Parser<'_> {
    fn parse(
        &mut self,
        line: &[u8],
        number: u64,
        output: &mut Output<'_>,
    ) -> Result<Option<Record>, String> {
        let line = codec::utf8(line)?;
        if is_blank(line) {
            return Ok(None);
        }
        self.is_dump = self.is_dump || codec::is_from_dump(line);
        let follows_dump = self.is_dump || self.options.format == Some(InputFormat::Tsv);
        self.columns.is_dump = follows_dump && !self.options.describes_table();

        let text = self.without_ending(line, number, output)?;
        let mut row = columns::cells(text.split('\t'))?;
        let ttl = match row.get_mut(2) {
            Some(column) if !self.options.selects_columns() => {
                codec::ttl_column(column)?.inspect(|_| *column = "")
            }
            _ => None,
        };
        let Some(cells) = self.columns.select(&row, number, output)? else { return Ok(None) };
        if !follows_dump {
            self.check_unambiguous(cells)?;
        } else if !self.columns.is_dump
            && !self.options.no_escapes
            && cells.into_iter().any(is_path)
        {
            return Err(WINDOWS_PATH.into());
        }
        let [key, value] = cells.map(|cell| self.unescape(cell));
        Ok(Some(Record { ttl, ..Record::new(key?, value?) }))
    }

    /// Removes the line's ending, which must be that of the first line.
    fn without_ending<'t>(
        &mut self,
        line: &'t str,
        number: u64,
        output: &mut Output<'_>,
    ) -> Result<&'t str, String> {
        let with_cr = line.strip_suffix('\n').unwrap_or(line);
        let without_cr = with_cr.trim_end_matches('\r');
        let has_cr = without_cr.len() < with_cr.len();
        let has_ending = without_cr.len() < line.len();
        let first_has_cr = *self.first_line_has_cr.get_or_insert(has_cr);
        match self.cr {
            Some(Action::Keep) => Ok(with_cr),
            Some(Action::Strip) => Ok(without_cr),
            None if has_cr == first_has_cr || !has_ending => Ok(without_cr),
            // `scan`, and `dump` of version 0.1.0, do not escape a CR.
            None if has_cr && self.is_dump => {
                output.warn("a CR at the end of a line is kept in the value, since other lines have none; to remove it, use --cr strip", number);
                Ok(with_cr)
            }
            None => Err(MIXED_ENDINGS.into()),
        }
    }

    fn check_unambiguous(&self, cells: [&str; 2]) -> Result<(), String> {
        if cells.into_iter().any(is_quoted) {
            return Err(UNCLEAR_QUOTES.into());
        }
        if !self.options.no_escapes && cells.iter().any(|cell| cell.contains('\\')) {
            return Err(UNCLEAR_BACKSLASH.into());
        }
        Ok(())
    }

    fn unescape(&self, cell: &str) -> Result<Vec<u8>, String> {
        if self.options.no_escapes {
            return Ok(cell.as_bytes().to_vec());
        }
        codec::unescape(cell)
            .map_err(|cause| format!("{cause}; to load backslashes as they are, use --no-escapes"))
    }
}
