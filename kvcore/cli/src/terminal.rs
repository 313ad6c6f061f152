//! Escapes control characters, so that stored data cannot send commands to a terminal or reorder its text.

use std::io::{self, IsTerminal};
use std::sync::LazyLock;

/// Whether stdout is a terminal.
pub static STDOUT: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// Whether stderr is a terminal.
pub static STDERR: LazyLock<bool> = LazyLock::new(|| io::stderr().is_terminal());

/// Whether a character is in C0 or C1, is DEL, or controls the direction of text.
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes invalid UTF-8, and control characters other than tabs and newlines, as `\xHH`. TSV lines still decode to
/// the same bytes.
pub fn text(bytes: &[u8]) -> String {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        append(chunk.valid(), &mut text, |character| hex(character.to_string().as_bytes()));
        text += &hex(chunk.invalid());
    }
    text
}

/// Like [`text`], but also escapes tabs and newlines, which would break the rows of a table.
pub fn cell(cell: &str) -> String {
    text(cell.as_bytes()).replace('\t', "\\t").replace('\n', "\\n")
}

/// Writes the control characters that JSON allows in strings as `\uHHHH`. The result decodes to the same value.
pub fn json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    append(json, &mut text, |character| format!("\\u{:04x}", u32::from(character)));
    text
}

fn append(input: &str, output: &mut String, escape: impl Fn(char) -> String) {
    for character in input.chars() {
        if is_control(character) && !matches!(character, '\t' | '\n') {
            output.push_str(&escape(character));
        } else {
            output.push(character);
        }
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::Pair;

    use super::*;
    use crate::codec::Format;

    #[test]
    fn control_characters_are_escaped_without_changing_the_data() {
        let value = "\x1b[2J\r\t\n\0\x7f\u{9b}\u{202e}ä";
        let pair = Pair { key: "\x07".into(), value: value.into(), revision: 1 };
        for format in [Format::Tsv, Format::Json] {
            let mut line = Vec::new();
            format.write(&pair, false, &mut line).unwrap();
            let line = match format {
                Format::Tsv => text(&line),
                Format::Json => json(str::from_utf8(&line).unwrap()),
            };
            let line = line.strip_suffix('\n').unwrap();
            let separators = usize::from(format == Format::Tsv);
            assert_eq!(line.matches(is_control).count(), separators, "{line:?}");
            let record = format.read(line.as_bytes()).unwrap();
            assert_eq!((&record.key, &record.value), (&pair.key, &pair.value));
        }
    }

    #[test]
    fn only_a_cell_has_its_tabs_and_newlines_escaped() {
        assert_eq!(text(b"a\t\x9b\n"), "a\t\\x9b\n");
        assert_eq!(cell("a\t\x1b\n"), "a\\t\\x1b\\n");
    }
}
