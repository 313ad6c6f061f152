//! Reads JSON: one object per line, or a stream of arrays, objects and etcd documents of any size.

use std::cell::Cell;
use std::fmt;
use std::io::{self, Read};

use kvcore::api::{Error, Result};
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::exports::{Base64Check, ConsulEntry, EtcdEntry, NonZero};
use super::input::{Input, read_error, too_long};
use super::{Output, invalid};
use crate::codec::{self, BOM, Object};

/// The kind of items in a stream. Objects and entries may be inside arrays.
#[derive(Clone, Copy, PartialEq)]
pub enum Contents {
    /// The objects of `dump`.
    Objects,
    /// Responses with a list of entries in `kvs`.
    EtcdDocuments,
    EtcdEntries,
    ConsulEntries,
}

/// Reads one object from each line that is not blank.
///
/// # Errors
/// As [`super::read`].
pub fn read_lines(
    mut input: Input<'_>,
    mut check: Base64Check,
    output: &mut Output<'_>,
) -> Result<()> {
    let mut line = Vec::new();
    let mut is_first = true;
    while input.line(&mut line)? {
        // Concatenated files have a byte order mark each.
        let text = line.strip_prefix(BOM).unwrap_or(&line).trim_ascii_end();
        if !text.is_empty() {
            let record = Object::parse(text).and_then(|object| check.record(object));
            let record =
                record.map_err(|cause| invalid(with_hint(cause, is_first), input.lines))?;
            output.record(record, input.lines, input.offset)?;
            is_first = false;
        }
    }
    Ok(())
}

/// Reads JSON values up to the end of the input, holding one record at a time.
///
/// # Errors
/// As [`super::read`].
pub fn read_stream(
    input: Input<'_>,
    contents: Contents,
    check: Base64Check,
    output: &mut Output<'_>,
) -> Result<()> {
    let position = Position {
        offset: Cell::new(input.offset),
        line: Cell::new(input.lines + 1),
        record_start: Cell::new(input.offset),
    };
    let skipped_lines = input.lines;
    let mut parser = serde_json::Deserializer::from_reader(Counting { input, position: &position });
    let mut stream = Stream {
        contents,
        check,
        position: &position,
        output,
        failure: None,
        records: 0,
        has_values: false,
        truncated: false,
    };
    loop {
        let parsed = match parser.end() {
            Ok(()) => return stream.finish(),
            Err(error) if error.is_io() => Err(error),
            // Another value follows.
            Err(_) => parser.deserialize_any(Value(&mut stream)),
        };
        let Err(error) = parsed else { continue };
        return Err(match stream.failure {
            Some(failure) => failure,
            None if error.is_io() => read_error(error.into()),
            None => {
                let cause = with_hint(codec::json_error(&error), stream.records == 0);
                invalid(cause, skipped_lines + error.line() as u64)
            }
        });
    }
}

/// Adds the likely remedy to a parser's message.
fn with_hint(cause: String, is_first: bool) -> String {
    let hint = if cause.starts_with("invalid unicode code point") {
        codec::ENCODING_HINT
    } else if cause.starts_with("EOF ") {
        "the input may be cut off"
    } else if !is_first {
        return cause;
    } else if cause.starts_with("unknown field") {
        "each pair must be an object with `key` and `value`, as `jq to_entries` makes of a map; for other input, use --format"
    } else if ["expected", "key must be", "trailing characters"]
        .iter()
        .any(|start| cause.starts_with(start))
    {
        "if the input is not JSON, use --format tsv or --format csv"
    } else {
        return cause;
    };
    format!("{cause}; {hint}")
}

/// How far the parser has read.
struct Position {
    offset: Cell<u64>,
    line: Cell<u64>,
    /// The offset at which the previous record ended.
    record_start: Cell<u64>,
}

/// Updates the position, and stops the parser before it buffers an oversized record. The parser reads single bytes.
struct Counting<'a, 'b> {
    input: Input<'a>,
    position: &'b Position,
}

impl Read for Counting<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Position { offset, line, record_start } = self.position;
        if offset.get() - record_start.get() > self.input.limit as u64 {
            return Err(io::Error::other(too_long("record", line.get(), self.input.limit)));
        }
        let read = self.input.read(into)?;
        offset.set(self.input.offset);
        let newlines = into.iter().take(read).filter(|byte| **byte == self.input.newline);
        line.set(line.get() + newlines.count() as u64);
        Ok(read)
    }
}

struct Stream<'a, 'b> {
    contents: Contents,
    check: Base64Check,
    position: &'a Position,
    output: &'a mut Output<'b>,
    /// An error that cannot pass through serde.
    failure: Option<Error>,
    records: u64,
    has_values: bool,
    /// Whether the last etcd document lacks keys of its range.
    truncated: bool,
}

impl Stream<'_, '_> {
    /// Parses one object or entry, and passes its record on.
    fn entry<'de, A: MapAccess<'de>>(&mut self, fields: A) -> Result<(), A::Error> {
        let fields = MapAccessDeserializer::new(fields);
        let line = self.position.line.get();
        let record = match self.contents {
            Contents::Objects => self.check.record(Object::deserialize(fields)?),
            Contents::ConsulEntries => ConsulEntry::deserialize(fields)?.record(line, self.output),
            Contents::EtcdDocuments | Contents::EtcdEntries => {
                EtcdEntry::deserialize(fields)?.record(line, self.output)
            }
        };
        let record = record.map_err(de::Error::custom)?;
        self.records += 1;
        self.has_values |= !record.value.is_empty();
        let offset = self.position.offset.get();
        self.position.record_start.set(offset);
        self.output.record(record, line, offset).map_err(|error| {
            self.failure = Some(error);
            de::Error::custom("stopped")
        })
    }

    fn etcd_document<'de, A: MapAccess<'de>>(&mut self, mut fields: A) -> Result<(), A::Error> {
        let mut more = false;
        let mut count = NonZero(false);
        let mut has_entries = false;
        while let Some(name) = fields.next_key::<String>()? {
            match name.as_str() {
                "header" => fields.next_value::<IgnoredAny>().map(|_| ())?,
                "more" => more = fields.next_value()?,
                "count" => count = fields.next_value()?,
                "kvs" => {
                    fields.next_value_seed(Entries(self))?;
                    has_entries = true;
                }
                _ => {
                    return Err(de::Error::unknown_field(
                        &name,
                        &["header", "kvs", "more", "count"],
                    ));
                }
            }
        }
        self.truncated = more || (count.0 && !has_entries);
        Ok(())
    }

    fn finish(self) -> Result<()> {
        if self.truncated {
            let cause = format!(
                "the etcd export is incomplete: it ends after {} keys, but has `more` or a `count` without `kvs`; export again without --limit and --count-only",
                self.records
            );
            return Err(invalid(cause, 1));
        }
        let is_etcd = matches!(self.contents, Contents::EtcdDocuments | Contents::EtcdEntries);
        if is_etcd && self.records > 0 && !self.has_values {
            self.output.warn("all values are empty; if the export used --keys-only, export and load again without it", 1);
        }
        Ok(())
    }
}

/// A value at the top level.
struct Value<'s, 'a, 'b>(&'s mut Stream<'a, 'b>);

impl<'de> Visitor<'de> for Value<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array of objects")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<(), A::Error> {
        match self.0.contents {
            Contents::EtcdDocuments => self.0.etcd_document(fields),
            _ => self.0.entry(fields),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, entries: A) -> Result<(), A::Error> {
        Entries(self.0).visit_seq(entries)
    }
}

/// An array of entries.
struct Entries<'s, 'a, 'b>(&'s mut Stream<'a, 'b>);

impl<'de> DeserializeSeed<'de> for Entries<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, array: D) -> Result<(), D::Error> {
        array.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Entries<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while entries.next_element_seed(Entry(self.0))?.is_some() {}
        Ok(())
    }
}

/// An element of an array.
struct Entry<'s, 'a, 'b>(&'s mut Stream<'a, 'b>);

impl<'de> DeserializeSeed<'de> for Entry<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, object: D) -> Result<(), D::Error> {
        object.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Entry<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with `key` and `value`")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<(), A::Error> {
        self.0.entry(fields)
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::Kind;

    use super::*;
    use crate::fuzzing::Parsed;

    fn count(reader: impl Read, contents: Contents) -> Result<usize> {
        let mut input = Input::new(reader);
        let mut parsed = Parsed::default();
        input.limit = 100;
        let output = &mut Output { receiver: &mut parsed, warned: Vec::new() };
        read_stream(input, contents, Base64Check::Text, output)?;
        Ok(parsed.records.len())
    }

    #[test]
    fn the_length_limit_applies_to_each_record_and_not_to_the_document() {
        let array = format!("[{}]", [r#"{"key":"a","value":"1"}"#; 50].join(","));
        assert_eq!(count(array.as_bytes(), Contents::Objects).unwrap(), 50);
        for (start, filler, contents) in [
            (r#"[{"key":""#, b'x', Contents::Objects),
            (r#"{"kvs":[{"value":""#, b'x', Contents::EtcdDocuments),
            (r#"{"header":"#, b'[', Contents::EtcdDocuments),
        ] {
            let endless = start.as_bytes().chain(io::repeat(filler));
            assert_eq!(count(endless, contents).unwrap_err().kind(), Kind::TooLarge, "{start}");
        }
    }
}
