//! Formats the events of `watch` as lines of TSV or JSON.

use kvcore::api::{Error, Event, Result};
use serde::Serialize;

use super::codec::{Format, Object, escape};

#[derive(Serialize)]
struct Line {
    event: &'static str,
    #[serde(flatten)]
    object: Option<Object>,
    cursor: String,
}

/// Appends the line of an event.
///
/// # Errors
/// `Internal`; a defect.
pub fn write(format: Format, event: &Event, text: &mut Vec<u8>) -> Result<()> {
    let name = match (event.synced, &event.value) {
        (true, _) => "synced",
        (false, Some(_)) => "put",
        (false, None) => "delete",
    };
    let change = (!event.synced).then_some((&event.key, event.value.as_ref()));
    match format {
        Format::Tsv => {
            text.extend(name.bytes());
            for column in change.into_iter().flat_map(|(key, value)| [Some(key), value]).flatten() {
                text.push(b'\t');
                escape(column, text);
            }
        }
        Format::Json => {
            let object = change.map(|(key, value)| Object::of(key, value, event.revision));
            serde_json::to_writer(
                &mut *text,
                &Line { event: name, object, cursor: event.cursor() },
            )
            .map_err(|error| {
                Error::internal("an event cannot be written as json").because(error)
            })?;
        }
    }
    text.push(b'\n');
    Ok(())
}

/// Escapes the control characters left in formatted lines, so that stored data cannot send commands to a terminal.
/// The lines still decode to the same bytes.
pub fn escape_controls(format: Format, lines: &[u8]) -> Vec<u8> {
    let mut text = String::with_capacity(lines.len());
    for character in String::from_utf8_lossy(lines).chars() {
        // Both formats have escaped the tabs and newlines of the data; these are separators.
        if !character.is_control() || matches!(character, '\t' | '\n') {
            text.push(character);
        } else if format == Format::Json {
            text += &format!("\\u{:04x}", u32::from(character));
        } else {
            text.extend(character.to_string().bytes().map(|byte| format!("\\x{byte:02x}")));
        }
    }
    text.into_bytes()
}

#[cfg(test)]
mod tests {
    use kvcore::api::Pair;

    use super::*;

    #[test]
    fn control_characters_are_escaped_without_changing_the_data() {
        let value = "\x1b[2J\r\t\n\0\x7f\u{9b}ä";
        let pair = Pair { key: "\x07".into(), value: value.into(), revision: 1 };
        for format in [Format::Tsv, Format::Json] {
            let mut line = Vec::new();
            format.write(&pair, false, &mut line).unwrap();
            let line = String::from_utf8(escape_controls(format, &line)).unwrap();
            let line = line.strip_suffix('\n').unwrap();
            let separators = usize::from(format == Format::Tsv);
            assert_eq!(line.matches(char::is_control).count(), separators, "{line:?}");
            let record = format.read(line.as_bytes()).unwrap();
            assert_eq!((&record.key, &record.value), (&pair.key, &pair.value));
        }
    }
}
