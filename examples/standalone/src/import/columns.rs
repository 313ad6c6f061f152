//! Selects the key and the value from the rows of TSV and CSV, and handles the header.

use super::header::{Row, Titles};
use super::options::{Column, Options};
use super::{Output, invalid};

/// The maximum number of columns, as in Excel.
const MAX_COLUMNS: usize = 16_384;

/// The rows in which a header below a title is looked for.
pub const TITLE_ROWS: u64 = 10;

pub const KEY_WORDS: [&str; 7] = ["key", "keys", "k", "id", "name", "code", "setting"];
pub const VALUE_WORDS: [&str; 6] = ["value", "values", "val", "v", "data", "content"];

const BELOW_TITLE: &str = "this row is loaded as a pair, but the header above it looks like a title; if it is one, skip it with --skip-rows";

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
    titles: Titles,
    /// Whether the header consists of words, and whether those are common names of columns.
    header_has_names: bool,
    header_is_known: bool,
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
            titles: Titles::default(),
            header_has_names: true,
            header_is_known: false,
        }
    }

    /// The key and the value of a row that is not blank; `None` for the header and a title.
    ///
    /// # Errors
    /// Why the row does not fit the selected columns.
    pub fn select<'r>(
        &mut self,
        row: &[&'r str],
        line: u64,
        output: &mut Output<'_>,
    ) -> Result<Option<[&'r str; 2]>, String> {
        if self.rows == 0 && self.options.has_header() {
            match self.titles.classify(row, line, self.options) {
                Ok(Row::Title) => return Ok(None),
                _ if row.len() < 2 => {}
                Ok(Row::Header) => self.header_has_names = row.iter().all(|cell| cell.is_empty() || last_word(cell).is_some()),
                Ok(Row::HeaderBelowTitle) => output.warn("this row is read as the header, and the title above it is skipped; to choose another row, use --skip-rows", line),
                Ok(Row::Data(width)) => {
                    output.warn(BELOW_TITLE, line);
                    self.resolve(&vec![""; width])?;
                    self.rows = 1;
                }
                Err(error) => return Err(error),
            }
        }
        if row.len() < 2 {
            return Err(self.hints.one_column.into());
        }
        self.rows += 1;
        if self.rows == 1 {
            self.resolve(row)?;
            if self.options.has_header() {
                self.header_is_known = matches!((row.get(self.key), row.get(self.value)), (Some(key), Some(value)) if is_header(key, value));
                return Ok(None);
            }
        }
        let used = row.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
        if used > self.width {
            let remedy = match self.options.selects_columns() {
                true => "",
                false => "select two with --key-column and --value-column, or ",
            };
            let (width, hint) = (self.width, self.hints.extra_columns);
            return Err(format!("the row has {used} columns instead of {width}; {remedy}{hint}"));
        }
        let cell = |index: usize| match row.get(index) {
            Some(&cell) => Ok(if self.options.trim { cell.trim() } else { cell }),
            None => Err(format!(
                "the row has no column {}; check --key-column and --value-column",
                index + 1
            )),
        };
        let (key, value) = (cell(self.key)?, cell(self.value)?);
        // A title that contains the delimiter is taken for the header.
        if self.options.header && !self.header_is_known && self.rows == 2 {
            if find(&[key], "key").and(find(&[value], "value")).is_ok() {
                return Err("this row looks like the header, below a title; skip the title with --skip-rows, or, if this row is data, replace --header with --skip-rows".into());
            }
            if !self.header_has_names && last_word(key).and(last_word(value)).is_some() {
                output.warn(BELOW_TITLE, line);
            }
        }
        self.warn_of_header(key, value, line, output);
        Ok(Some([key, value]))
    }

    /// Ends the input.
    ///
    /// # Errors
    /// If all rows were skipped as titles.
    pub fn finish(&self) -> kvcore::api::Result<()> {
        match self.titles.unexplained() {
            Some(line) if self.rows == 0 => Err(invalid(self.hints.one_column, line)),
            _ => Ok(()),
        }
    }

    /// Finds the selected columns in the first row.
    fn resolve(&mut self, row: &[&str]) -> Result<(), String> {
        let options = self.options;
        if !options.selects_columns() {
            if options.header && find(row, "value") == Ok(0) && find(row, "key") == Ok(1) {
                (self.key, self.value) = (1, 0);
            }
            return Ok(());
        }
        let index = |column: &Option<Column>, default| match column {
            None => Ok(default),
            Some(Column::Index(index)) => Ok(*index),
            Some(Column::Name(name)) => find(row, name),
        };
        (self.key, self.value) = (index(&options.key_column, 0)?, index(&options.value_column, 1)?);
        self.width = row.len();
        if self.key == self.value
            && (options.key_column.is_none() || options.value_column.is_none())
        {
            return Err("the key and the value would be the same column; give both --key-column and --value-column".into());
        }
        Ok(())
    }

    fn warn_of_header(&self, key: &str, value: &str, line: u64, output: &mut Output<'_>) {
        if self.rows > TITLE_ROWS {
            return;
        }
        if self.rows > 1 {
            if is_one_of(key, &KEY_WORDS) && is_one_of(value, &VALUE_WORDS) {
                output.warn("this row looks like a header, but is loaded as a pair; to skip a title above it, use --skip-rows with --header", line);
            }
        } else if value.is_empty() && (key.starts_with(char::is_uppercase) || key.contains(' ')) {
            output.warn("this row looks like a title, but is loaded as a key with an empty value; to skip it, use --skip-rows", line);
        } else if is_header(key, value) {
            output.warn(
                "this row looks like a header, but is loaded as a pair; to skip it, use --header",
                line,
            );
        }
    }
}

/// Warns of characters that are hard to see and rarely meant as part of a key or a value.
pub fn warn_of_invisible(cells: [&str; 2], line: u64, output: &mut Output<'_>) {
    let is_padding =
        |character: char| character.is_whitespace() && !matches!(character, '\r' | '\n');
    if cells.iter().any(|cell| cell.starts_with(is_padding) || cell.ends_with(is_padding)) {
        output.warn("white space around a key or a value is kept; to remove it, use --trim", line);
    }
    if cells.iter().any(|cell| cell.starts_with('\u{feff}')) {
        output.warn(
            "a U+FEFF is kept as data; if files were concatenated, load them one by one",
            line,
        );
    }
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
pub fn is_header(key: &str, value: &str) -> bool {
    (is_one_of(key, &KEY_WORDS) && last_word(value).is_some())
        || (is_one_of(value, &VALUE_WORDS) && last_word(key).is_some())
        || (is_one_of(key, &VALUE_WORDS) && is_one_of(value, &KEY_WORDS))
}

/// Whether a cell is a name that ends with one of the words.
pub fn is_one_of(cell: &str, words: &[&str]) -> bool {
    last_word(cell).is_some_and(|word| words.contains(&word.as_str()))
}

/// The last word of a cell that could be the name of a column, in lowercase.
pub fn last_word(cell: &str) -> Option<String> {
    let cell = cell.trim_matches([' ', '"', '#']);
    let is_name = cell.len() <= 40 && cell.chars().all(|c| c.is_alphabetic() || " _-".contains(c));
    let word = is_name.then(|| cell.rsplit([' ', '_', '-']).next())??;
    (!word.is_empty()).then(|| word.to_lowercase())
}
