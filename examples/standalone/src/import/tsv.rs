//! Reads TSV, both from `dump` and as editors and spreadsheets save it.
//!
//! `scan`, and `dump` of version 0.1.0, do not escape CR and U+FEFF, so these may be data instead of a line ending
//! and a byte order mark. Such output has strictly ascending keys and no blank lines, which decides most cases.

use encoding_rs::UTF_8;
use kvcore::api::{Bytes, Result};

use super::columns::{self, Columns, Hints};
use super::input::Input;
use super::options::{Action, Options};
use super::{Output, invalid};
use crate::codec::{self, BOM, Format, Record};

/// The lookahead for a file whose first line has a CR or a byte order mark.
const SAMPLE_LINES: usize = 1000;
const SAMPLE_BYTES: usize = 16 << 20;

const HINTS: Hints = Hints {
    one_column: "no tab found; expected KEY TAB VALUE; use --format csv for commas, semicolons or quoted fields, or --skip-rows for a title",
    extra_columns: "escape tabs in keys and values as \\t",
};

#[derive(Default)]
struct Line {
    /// With its terminator.
    text: Vec<u8>,
    number: u64,
    end: u64,
}

impl Line {
    fn read(&mut self, input: &mut Input<'_>) -> Result<bool> {
        let found = input.line(&mut self.text)?;
        (self.number, self.end) = (input.lines, input.offset);
        Ok(found)
    }

    /// Whether the line is an empty row. A space and a tab are a key and its empty value.
    fn is_blank(&self) -> bool {
        let only = |bytes: &[u8]| self.text.iter().all(|byte| bytes.contains(byte));
        only(b"\t\r\n") || only(b" \r\n")
    }

    fn ends_with_cr(&self) -> bool {
        self.text.ends_with(b"\r\n") || self.text.ends_with(b"\r")
    }

    fn ends_with_lf_only(&self) -> bool {
        self.text.ends_with(b"\n") && !self.ends_with_cr()
    }
}

/// The interpretation of a trailing CR.
#[derive(Clone, Copy, PartialEq)]
enum Endings {
    Known(Action),
    /// Every line of the sample ends with CRLF.
    Crlf,
    /// Some line of the sample ends with LF alone.
    Lf,
}

struct Parser<'a> {
    options: &'a Options,
    columns: Columns<'a>,
    endings: Endings,
    /// Whether `dump` could have written all lines so far.
    may_be_dump: bool,
    last_key: Bytes,
}

/// Reads all lines.
///
/// # Errors
/// As [`super::read`].
pub fn read(mut input: Input<'_>, options: &Options, output: &mut Output<'_>) -> Result<()> {
    let mut sample = sample(&mut input)?;
    let mut edited = options.describes_table()
        || options.skip_rows > 0
        || input.encoding != UTF_8
        || input.newline == b'\r';
    let dump_with_bom = input.bom && !edited && options.bom.is_none() && is_dump(&sample, BOM);
    if input.bom {
        let keep = match options.bom {
            Some(action) => action == Action::Keep,
            None => dump_with_bom && bom_is_data(&sample, options)?,
        };
        match sample.first_mut() {
            Some(first) if keep && first.number == 1 => first.text = [BOM, &first.text].concat(),
            _ => edited = true,
        }
    }
    let may_be_dump = !edited && is_dump(&sample, b"");
    let endings = match options.cr {
        Some(action) => Endings::Known(action),
        None if edited => Endings::Known(Action::Strip),
        None if is_crlf(&sample) => Endings::Crlf,
        None => Endings::Lf,
    };
    if endings == Endings::Crlf && may_be_dump {
        output.warn("CRLF is read as the line ending; if this is a dump in which every value ends with CR, use --cr keep", 1);
    }
    if dump_with_bom && edited {
        output.warn("U+FEFF and CRLF are read as a byte order mark and a line ending; if they are data in a dump, use --bom keep --cr keep", 1);
    }
    let mut parser = Parser {
        options,
        columns: Columns::new(options, HINTS),
        endings,
        may_be_dump: may_be_dump && endings != Endings::Crlf,
        last_key: Bytes::new(),
    };
    let mut parse = |line: &Line| match parser.parse(line, output) {
        Ok(Some(record)) => output.record(record, line.number, line.end),
        Ok(None) => Ok(()),
        Err(cause) => Err(invalid(cause, line.number)),
    };
    sample.into_iter().try_for_each(|line| parse(&line))?;
    let mut line = Line::default();
    while line.read(&mut input)? {
        parse(&line)?;
    }
    parser.columns.finish()
}

/// Reads the first line, and further ones as long as a CR or a byte order mark is undecided.
fn sample(input: &mut Input<'_>) -> Result<Vec<Line>> {
    let (mut lines, mut bytes) = (Vec::new(), 0);
    while lines.len() < 2 || (lines.len() < SAMPLE_LINES && bytes < SAMPLE_BYTES) {
        let mut line = Line::default();
        if !line.read(input)? {
            break;
        }
        let is_lf = line.ends_with_lf_only() && !line.is_blank();
        bytes += line.text.len();
        lines.push(line);
        if is_lf && (!input.bom || lines.len() >= 2) {
            break;
        }
    }
    Ok(lines)
}

fn is_crlf(sample: &[Line]) -> bool {
    let rows = || sample.iter().filter(|line| !line.is_blank());
    rows().any(Line::ends_with_cr) && !rows().any(Line::ends_with_lf_only)
}

/// Whether `dump` could have written these lines, with `prefix` before the first.
fn is_dump(sample: &[Line], mut prefix: &[u8]) -> bool {
    let mut last_key = Bytes::new();
    !sample.is_empty()
        && sample.iter().all(|line| {
            let text = [std::mem::take(&mut prefix), &line.text].concat();
            let record = text.strip_suffix(b"\n").and_then(|text| Format::Tsv.read(text).ok());
            record.is_some_and(|record| std::mem::replace(&mut last_key, record.key) < last_key)
        })
}

/// Whether the U+FEFF before the sample begins the first key, given that the keys ascend if it does.
fn bom_is_data(sample: &[Line], options: &Options) -> Result<bool> {
    if sample.get(1).is_some_and(|second| second.text.starts_with(BOM)) {
        return Ok(true);
    }
    if is_crlf(sample) && options.cr != Some(Action::Keep) {
        return Ok(false);
    }
    let cause = "the file begins with U+FEFF; use --bom strip if an editor added it as a byte order mark, or --bom keep if it begins the first key of a dump";
    Err(invalid(cause, 1))
}

impl Parser<'_> {
    fn parse(&mut self, line: &Line, output: &mut Output<'_>) -> Result<Option<Record>, String> {
        if line.is_blank()
            && !(self.keeps_cr() && line.text.starts_with(b"\r") && line.text.contains(&b'\t'))
        {
            self.may_be_dump = false;
            return Ok(None);
        }
        let text = codec::utf8(&line.text)?;
        let mut text = text.strip_suffix('\n').unwrap_or(text);
        if !self.keeps_cr() {
            text = text.trim_end_matches('\r');
        }
        let mut row = columns::cells(text.split('\t'))?;
        let ttl = match row.get_mut(2) {
            Some(column) if !self.options.selects_columns() => {
                codec::ttl_column(column)?.inspect(|_| *column = "")
            }
            _ => None,
        };
        let Some(cells) = self.columns.select(&row, line.number, output)? else { return Ok(None) };
        let [key, value] = cells.map(|cell| match self.options.no_escapes {
            true => Ok(cell.as_bytes().to_vec()),
            false => codec::unescape(cell).map_err(|cause| {
                format!("{cause}; to load backslashes as they are, use --no-escapes")
            }),
        });
        let record = Record { ttl, ..Record::new(key?, value?) };
        self.may_be_dump &= self.last_key < record.key;
        self.last_key = record.key.clone();
        self.check_ending(line, output)?;
        self.warn(cells, line.number, output);
        Ok(Some(record))
    }

    fn keeps_cr(&self) -> bool {
        matches!(self.endings, Endings::Known(Action::Keep) | Endings::Lf)
    }

    fn check_ending(&self, line: &Line, output: &mut Output<'_>) -> Result<(), String> {
        let mixed = match self.endings {
            Endings::Known(_) => false,
            Endings::Crlf => line.ends_with_lf_only(),
            Endings::Lf => line.ends_with_cr(),
        };
        if mixed && !self.may_be_dump {
            return Err("some lines end with CRLF and others with LF; load the file again with --cr strip, or with --cr keep if the CRs belong to the values".into());
        }
        if mixed {
            output.warn("a CR at the end of a line is kept in the value, since other lines have none; to remove it, use --cr strip", line.number);
        }
        Ok(())
    }

    /// Warns of text that another program probably wrote with other conventions.
    fn warn(&self, cells: [&str; 2], line: u64, output: &mut Output<'_>) {
        let [key, value] =
            cells.map(|cell| cell.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')));
        if key.is_some() || value.is_some_and(|inner| !self.may_be_dump || inner.contains("\"\"")) {
            output.warn("quotes are kept as data; if a spreadsheet added them, use --delimiter tab without --format tsv", line);
        }
        let is_path = |cell: &str| {
            matches!(cell.as_bytes(), [b'A'..=b'Z', b':', b'\\', b't' | b'n' | b'x', ..])
        };
        let is_suspect = |cell: &&str| is_path(cell) || (!self.may_be_dump && cell.contains('\\'));
        if !self.options.no_escapes && cells.iter().any(is_suspect) {
            output.warn("a backslash is read as an escape; to load backslashes as they are, use --no-escapes", line);
        }
        if !self.may_be_dump {
            columns::warn_of_invisible(cells, line, output);
        }
    }
}
