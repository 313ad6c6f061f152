//! Formats the events of `watch` as lines of TSV or JSON.

use kvcore::api::{Error, Event, Result};
use serde::Serialize;

use crate::codec::{Format, Object, escape};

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
/// `Internal`, which indicates a bug.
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
            let object = change.map(|(key, value)| Object::new(key, value, event.revision));
            serde_json::to_writer(
                &mut *text,
                &Line { event: name, object, cursor: event.cursor() },
            )
            .map_err(|error| {
                Error::internal("an event cannot be encoded as JSON").because(error)
            })?;
        }
    }
    text.push(b'\n');
    Ok(())
}
