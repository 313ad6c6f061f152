//! Finds the header of a table that may have a title above it.
//!
//! A title fills only its first column. So does a header whose other columns have no names, so the next row decides.

use super::columns::{KEY_WORDS, TITLE_ROWS, VALUE_WORDS, is_header, is_one_of};
use super::options::Options;

const UNCLEAR: &str =
    "the rows above look like a title, and it is unclear whether this row is the header";

/// The classification of a row.
pub enum Row {
    Title,
    Header,
    HeaderBelowTitle,
    /// The only row above it, which looked like a title, was the header and had this many columns.
    Data(usize),
}

/// The rows that were skipped in search of the header.
#[derive(Default)]
pub struct Titles {
    rows: u64,
    first_line: u64,
    first_width: usize,
}

impl Titles {
    /// Classifies the next row that is not blank.
    ///
    /// # Errors
    /// If it could be the header as well as data.
    pub fn classify(&mut self, row: &[&str], line: u64, options: &Options) -> Result<Row, String> {
        let has = |words: &[&str]| row.iter().any(|cell| is_one_of(cell, words));
        let by_name = options.column_names().next().is_some();
        // A row that may be data is never dropped on weak evidence.
        if self.may_be_header() && !by_name && !(has(&KEY_WORDS) && has(&VALUE_WORDS)) {
            return Ok(Row::Data(self.first_width));
        }
        if is_title(row, options) && self.rows < TITLE_ROWS {
            if self.rows == 0 {
                (self.first_line, self.first_width) = (line, row.len());
            }
            self.rows += 1;
            return Ok(Row::Title);
        }
        if self.rows == 0 {
            return Ok(Row::Header);
        }
        let names = Vec::from_iter(row.iter().filter(|cell| !cell.trim().is_empty()));
        let is_known = names
            .windows(2)
            .any(|pair| matches!(pair, [a, b] if is_header(a, b) || is_header(b, a)));
        if is_known || by_name {
            return Ok(Row::HeaderBelowTitle);
        }
        Err(format!("{UNCLEAR}; skip them with --skip-rows, and keep --header only if it is"))
    }

    /// The line of the first skipped row, unless the input may end after these rows.
    pub fn unexplained(&self) -> Option<u64> {
        (self.rows > 0 && !self.may_be_header()).then_some(self.first_line)
    }

    fn may_be_header(&self) -> bool {
        self.rows == 1 && self.first_width > 1
    }
}

fn is_title(row: &[&str], options: &Options) -> bool {
    let [first, rest @ ..] = row else { return false };
    let names_a_column = (!first.contains(' ') && is_one_of(first, &KEY_WORDS))
        || options.column_names().any(|name| name.eq_ignore_ascii_case(first.trim()));
    rest.is_empty() || (!names_a_column && rest.iter().all(|cell| cell.trim().is_empty()))
}
