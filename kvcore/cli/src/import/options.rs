//! The flags of `load` that describe its input.

use std::num::NonZeroUsize;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;

#[derive(Args)]
pub struct Options {
    /// Input format; needed where the input could be read in two ways [default: detected]
    #[arg(long, value_enum)]
    pub(super) format: Option<InputFormat>,
    /// Character encoding, such as windows-1252 or utf-16le; a byte order mark overrides it [default: utf-8]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// Skip this many lines at the start, such as a title above the header
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) skip_rows: u64,
    /// TSV and CSV: the first row has the names of the columns
    #[arg(long)]
    pub(super) header: bool,
    /// TSV and CSV: the first rows are pairs, even if they look like a header or a title
    #[arg(long, conflicts_with = "header")]
    pub(super) no_header: bool,
    /// TSV and CSV: the column of the keys, by number or by name; a name implies --header [default: 1]
    #[arg(long, value_name = "COLUMN", value_parser = column)]
    pub(super) key_column: Option<Column>,
    /// TSV and CSV: the column of the values, by number or by name; a name implies --header [default: 2]
    #[arg(long, value_name = "COLUMN", value_parser = column)]
    pub(super) value_column: Option<Column>,
    /// TSV and CSV: remove white space around keys and values
    #[arg(long)]
    pub(super) trim: bool,
    /// CSV: the character between columns, or `tab` [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = delimiter)]
    pub(super) delimiter: Option<u8>,
    /// TSV: a backslash is an ordinary character, as it is in CSV
    #[arg(long)]
    pub(super) no_escapes: bool,
    /// TSV: whether a CR at the end of a line belongs to the value [default: detected]
    #[arg(long, value_enum, value_name = "ACTION")]
    pub(super) cr: Option<Action>,
    /// Whether a U+FEFF at the start of a TSV file belongs to the first key; with either value, one that begins a later row is data [default: strip]
    #[arg(long, value_enum, value_name = "ACTION")]
    pub(super) bom: Option<Action>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum InputFormat {
    /// Objects with key and value, one per line or in an array
    Json,
    /// KEY TAB VALUE as `dump` writes it: with backslash escapes, and quotes as data
    Tsv,
    /// Delimited columns, with quotes as spreadsheets write them
    Csv,
    /// The output of `etcdctl get -w json`
    Etcd,
    /// The output of `consul kv export`
    Consul,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Action {
    Keep,
    Strip,
}

#[derive(Clone)]
pub enum Column {
    /// Counted from 0.
    Index(usize),
    Name(String),
}

impl Options {
    pub(super) fn selects_columns(&self) -> bool {
        self.key_column.is_some() || self.value_column.is_some()
    }

    /// The columns that are selected by name.
    pub(super) fn column_names(&self) -> impl Iterator<Item = &str> {
        [&self.key_column, &self.value_column].into_iter().filter_map(|column| match column {
            Some(Column::Name(name)) => Some(name.as_str()),
            _ => None,
        })
    }

    pub(super) fn has_header(&self) -> bool {
        self.header || self.column_names().next().is_some()
    }

    /// Whether the flags describe a table, which is neither JSON nor written by `dump`.
    pub(super) fn describes_table(&self) -> bool {
        self.header || self.selects_columns() || self.trim || self.no_escapes
    }
}

/// Parses the value of `--encoding`.
///
/// # Errors
/// For an unknown name.
pub fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or("unknown encoding; examples are utf-8, utf-16le, windows-1252 and shift_jis")
}

fn column(text: &str) -> Result<Column, &'static str> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(Column::Name(text.to_owned()));
    }
    let number: NonZeroUsize = text.parse().map_err(|_| "expected a name, or a number from 1")?;
    Ok(Column::Index(number.get() - 1))
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected `tab`, or one ASCII character other than a quote or a line break"),
    }
}
