//! Chooses the parser for an input from the flags, its first lines and its file name.

use std::fmt;
use std::path::Path;

use kvcore::api::{Error, Kind, Result};
use serde::Deserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};

use super::input::Input;
use super::json::Contents;
use super::options::{Action, InputFormat, Options};
use super::{csv, invalid};

/// The lines in which a delimiter is looked for.
const SAMPLE_LINES: usize = 50;

#[derive(Clone, Copy, PartialEq)]
pub enum Layout {
    Tsv,
    Csv(u8),
    JsonLines,
    JsonStream(Contents),
}

impl Layout {
    /// The value of `--format`.
    pub fn name(self) -> &'static str {
        match self {
            Layout::Tsv => "tsv",
            Layout::Csv(_) => "csv",
            Layout::JsonLines | Layout::JsonStream(Contents::Objects) => "json",
            Layout::JsonStream(Contents::EtcdDocuments | Contents::EtcdEntries) => "etcd",
            Layout::JsonStream(Contents::ConsulEntries) => "consul",
        }
    }
}

/// Consumes the lines of `--skip-rows` and a `sep=` line, and detects the layout of the rest.
///
/// # Errors
/// `InvalidArgument` if the layout is unknown or ambiguous, or contradicts a flag.
pub fn layout(input: &mut Input<'_>, name: &Path, options: &Options) -> Result<Layout> {
    let format = options.format.or(options.delimiter.map(|_| InputFormat::Csv));
    let extension = name.extension().unwrap_or_default().to_ascii_lowercase();
    let is_csv = format.map_or(extension == "csv", |format| format == InputFormat::Csv);
    let may_be_csv = is_csv || format.is_none();

    let declared = if may_be_csv { separator_line(input, is_csv)? } else { None };
    let mut skipped = Vec::new();
    for _ in 0..options.skip_rows {
        if !input.line(&mut skipped)? {
            let message = "the input has fewer lines than --skip-rows";
            return Err(Error::new(Kind::InvalidArgument, message).with("lines", input.lines));
        }
    }
    let first = first_line(input)?;
    let layout = match (format, options.delimiter.or(declared)) {
        (Some(InputFormat::Tsv), _) => Layout::Tsv,
        (_, Some(delimiter)) if may_be_csv => Layout::Csv(delimiter),
        (Some(InputFormat::Csv), _) => Layout::Csv(delimiter(input)?.unwrap_or(b',')),
        (Some(format), _) => json(input, &first, format)?,
        (None, _) if first.is_empty() && (is_csv || options.describes_table()) => Layout::Csv(b','),
        (None, _) if first.is_empty() || begins_like_json(&first) => {
            json(input, &first, InputFormat::Json)?
        }
        (None, _) if first.contains(&b'\t') && !is_csv => Layout::Tsv,
        // The JSON parser explains what is wrong. As CSV, broken JSON would be split at its commas.
        (None, _)
            if ["json", "jsonl", "ndjson"].iter().any(|json| extension == *json)
                || (!is_csv && matches!(first.first(), Some(b'{' | b'['))) =>
        {
            json(input, &first, InputFormat::Json)?
        }
        (None, _) => match delimiter(input)? {
            Some(b'\t') if !is_csv => Layout::Tsv,
            Some(delimiter) => Layout::Csv(delimiter),
            None => {
                let cause = "cannot detect the format: it is not JSON, and no tab, comma or semicolon separates columns; use --format, --delimiter or --skip-rows";
                return Err(invalid(cause, input.lines + 1));
            }
        },
    };
    check_flags(layout, options).map(|()| layout)
}

fn check_flags(layout: Layout, options: &Options) -> Result<()> {
    let is_csv = matches!(layout, Layout::Csv(_));
    let message = match layout {
        Layout::JsonLines | Layout::JsonStream(_) if options.describes_table() => {
            "--header, --key-column, --value-column, --trim and --no-escapes apply only to TSV and CSV"
        }
        _ if !is_csv && options.delimiter.is_some() => "--delimiter applies only to CSV",
        _ if options.no_header && options.has_header() => {
            "a column's name needs a header; leave out --no-header, or give the column's number"
        }
        Layout::Tsv => return Ok(()),
        _ if options.cr.is_some() || options.bom == Some(Action::Keep) => {
            "--cr and --bom keep apply only to TSV"
        }
        _ => return Ok(()),
    };
    Err(Error::new(Kind::InvalidArgument, message).with("format", layout.name()))
}

/// Consumes a first line such as `sep=;`, which tells Excel the delimiter.
fn separator_line(input: &mut Input<'_>, is_csv: bool) -> Result<Option<u8>> {
    let line = input.peek(1)?;
    let text = line.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
    let unquoted = text.strip_prefix(b"\"").and_then(|text| text.strip_suffix(b"\""));
    let delimiter = match unquoted.unwrap_or(text).split_last() {
        // In TSV, `sep=` and a tab is a key with an empty value.
        Some((&last, start))
            if start.eq_ignore_ascii_case(b"sep=")
                && last != b'"'
                && (last.is_ascii_punctuation() || (is_csv && last == b'\t')) =>
        {
            last
        }
        _ => return Ok(None),
    };
    input.line(&mut Vec::new()).map(|_| Some(delimiter))
}

/// The first line that is not blank, without the white space before it; empty if there is none.
fn first_line(input: &mut Input<'_>) -> Result<Vec<u8>> {
    let newline = input.newline;
    let mut lines = 1;
    let mut length = 0;
    loop {
        let head = input.peek(lines)?;
        let first = head.trim_ascii_start().split_inclusive(|byte| *byte == newline).next();
        if first.is_some() || head.len() == length {
            return Ok(first.unwrap_or_default().to_vec());
        }
        lines *= 2;
        length = head.len();
    }
}

/// Whether a line begins like a JSON object or an array of objects, unlike the keys `[section]` and `{user}:1`.
fn begins_like_json(line: &[u8]) -> bool {
    let mut bytes = line.iter().filter(|byte| !byte.is_ascii_whitespace());
    matches!(
        (bytes.next(), bytes.next()),
        (Some(b'{'), None | Some(b'"')) | (Some(b'['), None | Some(b'{' | b']'))
    )
}

/// The delimiter that splits the most rows of the sample; `None` if none splits any.
fn delimiter(input: &mut Input<'_>) -> Result<Option<u8>> {
    let line = input.lines + 1;
    let sample = input.peek(SAMPLE_LINES)?;
    let mut scores = [b',', b';', b'\t'].map(|byte| (csv::score(byte, sample), byte));
    scores.sort_unstable();
    match scores {
        [.., (0, _)] => Ok(None),
        [_, (rows, one), (most, other)] if rows == most => {
            let name = |byte: u8| {
                if byte == b'\t' { "tab".into() } else { format!("'{}'", char::from(byte)) }
            };
            let one = name(one);
            let other = name(other);
            let cause =
                format!("the delimiter is ambiguous; use --delimiter {one} or --delimiter {other}");
            Err(invalid(cause, line))
        }
        [.., (_, best)] => Ok(Some(best)),
    }
}

/// Distinguishes the kinds of JSON by the fields of the first object.
fn json(input: &mut Input<'_>, first: &[u8], format: InputFormat) -> Result<Layout> {
    let is_array = first.starts_with(b"[");
    let is_multiline = first.ends_with(&[input.newline])
        && serde_json::from_slice::<IgnoredAny>(first).is_err_and(|error| error.is_eof());
    let head = if is_multiline { input.peek(usize::MAX)?.trim_ascii_start() } else { first };
    let mut fields = Vec::new();
    let mut parser = serde_json::Deserializer::from_slice(head.strip_prefix(b"[").unwrap_or(head));
    // The sample may end inside the object. The parser reports real errors later.
    drop(parser.deserialize_map(FieldNames(&mut fields)));
    let has = |names: &[&str]| fields.iter().any(|field| names.contains(&field.as_str()));

    let is_document = !is_array && has(&["header", "kvs", "count"]) && !has(&["key", "value"]);
    Ok(Layout::JsonStream(match format {
        InputFormat::Consul => Contents::ConsulEntries,
        _ if is_document => Contents::EtcdDocuments,
        InputFormat::Etcd => Contents::EtcdEntries,
        _ if has(&["create_revision", "mod_revision"]) => Contents::EtcdEntries,
        _ if has(&["flags", "Flags"]) => Contents::ConsulEntries,
        _ if is_array || is_multiline => Contents::Objects,
        _ => return Ok(Layout::JsonLines),
    }))
}

/// Collects the names of an object's fields, up to the first error.
struct FieldNames<'a>(&'a mut Vec<String>);

impl<'de> Visitor<'de> for FieldNames<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(name) = object.next_key()? {
            self.0.push(name);
            object.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }
}
