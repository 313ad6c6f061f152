//! Selects the key and the value from the rows of TSV and CSV, and handles the header.

use super::Output;
use super::options::{Column, Options};

/// The maximum number of columns, as in Excel.
const MAX_COLUMNS: usize = 16_384;

/// The rows in which a header below a title is looked for.
const TITLE_ROWS: u64 = 10;

const KEY_WORDS: [&str; 7] = ["key", "keys", "k", "id", "name", "code", "setting"];
const VALUE_WORDS: [&str; 6] = ["value", "values", "val", "v", "data", "content"];

const HEADER_OR_PAIR: &str =
    "this row looks like a header; use --header to skip it, or --no-header to load it as a pair";
const TITLE_OR_PAIR: &str = "this row looks like a title; use --skip-rows to skip it, or --no-header to load it as a key with an empty value";
const TITLE_OR_HEADER: &str = "this row looks like a title; skip it with --skip-rows, and keep --header only if a header follows";
const BELOW_TITLE: &str = "this row looks like a header below a title; use --skip-rows with --header, or, if it is a pair, --no-header with --skip-rows for any header above it";
const LATER_BOM: &str = "the row begins with U+FEFF; load concatenated files one by one. If it is data, use --bom strip, or --bom keep if the first key begins with it too";

/// What the first row was taken for.
#[derive(Clone, Copy, PartialEq)]
enum Header {
    /// A pair.
    Absent,
    /// A header whose selected columns have common names, or the names in the flags.
    Recognized,
    /// Another header that consists of words.
    Words,
    /// A header that may be a title with a delimiter in it.
    Other,
}

/// The remedies that depend on the format.
pub struct Hints {
    pub one_column: &'static str,
    pub extra_columns: &'static str,
}

pub struct Columns<'a> {
    options: &'a Options,
    hints: Hints,
    key: usize,
    value: usize,
    /// The number of columns that may have content.
    width: usize,
    rows: u64,
    header: Header,
    /// Whether the rows are said or shown to come from `dump`, which writes no header and no padding.
    pub is_dump: bool,
}

/// Collects the cells of a row.
///
/// # Errors
/// If there are too many.
pub fn cells<T>(cells: impl Iterator<Item = T>) -> Result<Vec<T>, String> {
    let cells: Vec<_> = cells.take(MAX_COLUMNS + 1).collect();
    if cells.len() > MAX_COLUMNS {
        return Err(format!("the row has more than {MAX_COLUMNS} columns"));
    }
    Ok(cells)
}

impl<'a> Columns<'a> {
    pub fn new(options: &'a Options, hints: Hints) -> Columns<'a> {
        Columns {
            options,
            hints,
            key: 0,
            value: 1,
            width: 2,
            rows: 0,
            header: Header::Absent,
            is_dump: false,
        }
    }

    /// The key and the value of a row that is not blank; `None` for the header.
    ///
    /// # Errors
    /// Why the row does not fit the selected columns, or may not be a pair.
    pub fn select<'r>(
        &mut self,
        row: &[&'r str],
        line: u64,
        output: &mut Output<'_>,
    ) -> Result<Option<[&'r str; 2]>, String> {
        if row.len() < 2 {
            return Err(self.hints.one_column.into());
        }
        if self.options.bom.is_none()
            && row.first().is_some_and(|cell| cell.starts_with('\u{feff}'))
        {
            return Err(LATER_BOM.into());
        }
        self.rows += 1;
        if self.rows == 1 {
            self.resolve(row)?;
            if self.options.has_header() {
                self.header = self.classify_header(row)?;
                return Ok(None);
            }
        }
        let used = row.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
        if used > self.width {
            let remedy = match self.options.selects_columns() {
                true => "",
                false => "select two with --key-column and --value-column, or ",
            };
            let width = self.width;
            let hint = self.hints.extra_columns;
            return Err(format!("the row has {used} columns instead of {width}; {remedy}{hint}"));
        }
        let cell = |index: usize| match row.get(index) {
            Some(&cell) => Ok(if self.options.trim { cell.trim() } else { cell }),
            None => Err(format!(
                "the row has no column {}; check --key-column and --value-column",
                index + 1
            )),
        };
        let key = cell(self.key)?;
        let value = cell(self.value)?;
        match self.doubt(key, value) {
            // The first pair of a dump may well be `api_key` and `secret`.
            Some(doubt) if self.is_dump => output.warn(doubt, line),
            Some(doubt) => return Err(doubt.into()),
            None => {}
        }
        if !self.is_dump && (is_padded(key) || is_padded(value)) {
            output.warn(
                "white space around a key or a value is kept; to remove it, use --trim",
                line,
            );
        }
        Ok(Some([key, value]))
    }

    /// Finds the selected columns in the first row.
    fn resolve(&mut self, row: &[&str]) -> Result<(), String> {
        let options = self.options;
        if !options.selects_columns() {
            if options.header && find(row, "value") == Ok(0) && find(row, "key") == Ok(1) {
                self.key = 1;
                self.value = 0;
            }
            return Ok(());
        }
        let index = |column: &Option<Column>, default| match column {
            None => Ok(default),
            Some(Column::Index(index)) => Ok(*index),
            Some(Column::Name(name)) => find(row, name),
        };
        let key = index(&options.key_column, 0)?;
        let value = index(&options.value_column, 1)?;
        self.key = key;
        self.value = value;
        self.width = row.len();
        if self.key == self.value
            && (options.key_column.is_none() || options.value_column.is_none())
        {
            return Err("the key and the value would be the same column; give both --key-column and --value-column".into());
        }
        Ok(())
    }

    /// Checks the row that the flags declare to be the header.
    fn classify_header(&self, row: &[&str]) -> Result<Header, String> {
        let cell = |index: usize| row.get(index).copied().unwrap_or_default();
        let is_named = self.options.column_names().next().is_some();
        if is_named || is_header(cell(self.key), cell(self.value)) {
            return Ok(Header::Recognized);
        }
        let names_keys = !cell(0).contains(' ') && is_one_of(cell(0), &KEY_WORDS);
        if !names_keys && row.iter().skip(1).all(|name| name.trim().is_empty()) {
            return Err(TITLE_OR_HEADER.into());
        }
        let has_words = row.iter().all(|name| name.is_empty() || last_word(name).is_some());
        Ok(if has_words { Header::Words } else { Header::Other })
    }

    /// Why the latest row may be a header or a title instead of a pair.
    fn doubt(&self, key: &str, value: &str) -> Option<&'static str> {
        if self.options.no_header || self.header == Header::Recognized || self.rows > TITLE_ROWS {
            return None;
        }
        if self.rows == 1 {
            if value.is_empty() && (key.starts_with(char::is_uppercase) || key.contains(' ')) {
                return Some(TITLE_OR_PAIR);
            }
            return is_header(key, value).then_some(HEADER_OR_PAIR);
        }
        let has_common_names = is_one_of(key, &KEY_WORDS) && is_one_of(value, &VALUE_WORDS);
        let has_words = last_word(key).is_some() && last_word(value).is_some();
        let follows_title = self.rows == 2 && self.header == Header::Other;
        (has_common_names || (follows_title && has_words)).then_some(BELOW_TITLE)
    }
}

fn is_padded(cell: &str) -> bool {
    let is_padding =
        |character: char| character.is_whitespace() && !matches!(character, '\r' | '\n');
    cell.starts_with(is_padding) || cell.ends_with(is_padding)
}

/// The column with a name. Case matters only if two names differ in nothing else.
fn find(header: &[&str], name: &str) -> Result<usize, String> {
    let matching = |equal: fn(&str, &str) -> bool| -> Vec<usize> {
        let columns = header.iter().enumerate();
        columns.filter(|(_, cell)| equal(cell.trim(), name)).map(|(index, _)| index).collect()
    };
    match (&matching(|cell, name| cell == name)[..], &matching(str::eq_ignore_ascii_case)[..]) {
        ([index], _) | (_, [index]) => Ok(*index),
        (_, []) => Err(format!(
            "the header has no column `{name}`; check the name, or use --skip-rows if the header is further down"
        )),
        _ => Err(format!("the header has several columns `{name}`; select one by its number")),
    }
}

/// Whether two cells look like the names of the key column and the value column.
fn is_header(key: &str, value: &str) -> bool {
    (is_one_of(key, &KEY_WORDS) && last_word(value).is_some())
        || (is_one_of(value, &VALUE_WORDS) && last_word(key).is_some())
        || (is_one_of(key, &VALUE_WORDS) && is_one_of(value, &KEY_WORDS))
}

/// Whether a cell is a name that ends with one of the words.
fn is_one_of(cell: &str, words: &[&str]) -> bool {
    last_word(cell).is_some_and(|word| words.contains(&word.as_str()))
}

/// The last word of a cell that could be the name of a column, in lowercase.
fn last_word(cell: &str) -> Option<String> {
    let cell = cell.trim_matches([' ', '"', '#']);
    let is_name = cell.len() <= 40 && cell.chars().all(|c| c.is_alphabetic() || " _-".contains(c));
    let word = is_name.then(|| cell.rsplit([' ', '_', '-']).next())??;
    (!word.is_empty()).then(|| word.to_lowercase())
}
