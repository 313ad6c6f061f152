//! Renders text tables and bars, and redraws them in place on a terminal.
//!
//! Rendering functions take the width as an argument, so their output does not depend on the environment.

use bytesize::ByteSize;
use console::{Alignment, Term, measure_text_width, pad_str, truncate_str};
use kvcore::api::Result;

use crate::terminal;

/// The width without a terminal.
const COLUMNS: usize = 80;

/// The minimum and maximum width of a bar.
const BAR_WIDTH_RANGE: (usize, usize) = (8, 40);

/// Partially filled cells, from 1/8 to 7/8.
const EIGHTHS: [char; 7] = ['▏', '▎', '▍', '▌', '▋', '▊', '▉'];

/// The output width: `$COLUMNS`, or else the width of stdout's terminal, or else 80.
pub fn columns() -> usize {
    let configured = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    let measured = || Term::stdout().size_checked().map(|(_rows, columns)| columns.into());
    configured.filter(|columns| *columns > 0).or_else(measured).unwrap_or(COLUMNS)
}

/// The width of a bar if `taken` of the `columns` are in use.
pub fn bar_width(columns: usize, taken: usize) -> usize {
    columns.saturating_sub(taken).clamp(BAR_WIDTH_RANGE.0, BAR_WIDTH_RANGE.1)
}

/// Renders a bar that fills `columns` at `scale`. A nonzero value is always visible. The mark is drawn in the cell
/// where a bar of its value would end.
pub fn bar(value: u64, mark: Option<u64>, scale: u64, columns: usize) -> String {
    let scale = u128::from(scale.max(1));
    let width = columns as u128;
    let minimum = u128::from(value > 0);
    let eighths = (u128::from(value) * width * 8 / scale).max(minimum).min(width * 8);
    let end = |mark| (u128::from(mark) * width).div_ceil(scale).max(1).min(width);
    let mark_column = mark.and_then(|mark: u64| end(mark).checked_sub(1));
    let cell = |column: u128| match (eighths - (column * 8).min(eighths)).min(8) {
        _ if mark_column == Some(column) => '│',
        0 => ' ',
        part => usize::try_from(part - 1).ok().and_then(|n| EIGHTHS.get(n)).copied().unwrap_or('█'),
    };
    (0..width).map(cell).collect()
}

/// Renders a progress bar with the remainder shaded.
pub fn progress(done: u64, total: u64, columns: usize) -> String {
    bar(done, None, total, columns).replace(' ', "░")
}

/// Formats a human-readable size.
pub fn bytes(bytes: u64) -> String {
    ByteSize::b(bytes).display().iec().to_string()
}

/// Renders a table, with each column sized to its contents.
pub fn table<const N: usize>(
    heading: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    lines(heading, rows).map(|line| line + "\n").collect()
}

/// The lines of a table; the first is the heading.
pub fn lines<const N: usize>(
    heading: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> impl Iterator<Item = String> {
    let escape = |cell: String| if *terminal::STDOUT { terminal::cell(&cell) } else { cell };
    let rows = rows.into_iter().map(|row| row.map(escape));
    let rows: Vec<_> = std::iter::once(heading.map(String::from)).chain(rows).collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = measure_text_width(cell).max(*width);
        }
    }
    rows.into_iter().map(move |row| {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| pad(cell, width)).collect();
        cells.join("  ").trim_end().to_owned()
    })
}

/// Pads text with spaces to a display width.
pub fn pad(text: &str, columns: usize) -> String {
    pad_str(text, columns, Alignment::Left, None).into_owned()
}

/// A terminal region that is redrawn in place.
pub struct Screen {
    terminal: Term,
    /// Lines drawn last.
    lines: usize,
}

impl Screen {
    /// `None` unless stdout is a terminal.
    pub fn stdout() -> Option<Screen> {
        let terminal = Term::buffered_stdout();
        terminal.is_term().then_some(Screen { terminal, lines: 0 })
    }

    /// Replaces the previous text. Clips it to the terminal, since wrapped or scrolled lines cannot be overwritten.
    ///
    /// # Errors
    /// `Internal` if the terminal is gone.
    pub fn redraw(&mut self, text: &str) -> Result<()> {
        let (rows, columns) = self.terminal.size();
        let text = terminal::text(text.as_bytes());
        let shown: Vec<_> = text
            .lines()
            .take(usize::from(rows).saturating_sub(1))
            .map(|line| truncate_str(line, columns.into(), ""))
            .collect();
        self.terminal.clear_last_lines(self.lines)?;
        for line in &shown {
            self.terminal.write_line(line)?;
        }
        self.terminal.flush()?;
        self.lines = shown.len();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_grows_by_eighths_and_shows_any_nonzero_value() {
        let drawn = [0, 1, 4, 8, 9, 12, 16, 99].map(|value| bar(value, None, 16, 2));
        assert_eq!(drawn, ["  ", "▏ ", "▌ ", "█ ", "█▏", "█▌", "██", "██"]);
        assert_eq!(bar(1, None, u64::MAX, 3), "▏  ");
        assert_eq!(bar(u64::MAX, None, u64::MAX, 3), "███");
        assert_eq!(bar(0, None, 0, 3), "   ");
        assert_eq!(bar(5, Some(5), 10, 0), "");
    }

    #[test]
    fn the_mark_is_drawn_at_its_value() {
        let drawn = [4, 6, 8, 10].map(|value| bar(value, Some(8), 10, 10));
        assert_eq!(drawn, ["████   │  ", "██████ │  ", "███████│  ", "███████│██"]);
        assert_eq!(bar(0, Some(0), 10, 4), "│   ");
        assert_eq!(bar(0, Some(10), 10, 4), "   │");
    }

    #[test]
    fn progress_shades_the_remainder() {
        assert_eq!(progress(3, 8, 8), "███░░░░░");
        assert_eq!(progress(0, 0, 4), "░░░░");
    }

    #[test]
    fn bar_width_is_clamped() {
        assert_eq!([bar_width(80, 75), bar_width(80, 60), bar_width(300, 60)], [8, 20, 40]);
        assert_eq!(bar_width(10, 60), 8);
    }

    #[test]
    fn columns_use_display_width() {
        let rows = [["北京".to_owned(), "1".to_owned()], ["rack-1".to_owned(), String::new()]];
        assert_eq!(table(["ZONE", "N"], rows), "ZONE    N\n北京    1\nrack-1\n");
    }
}
