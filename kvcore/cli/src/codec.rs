//! Encodes and decodes a key-value pair as a line of TSV or JSON.
//!
//! Arbitrary bytes round-trip, and always encode to a single line of valid UTF-8. A TTL is an extra field that
//! versions without TTLs refuse, so they cannot load an expiring key as a permanent one.

use std::time::Duration;
use std::{fmt, str};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::ValueEnum;
use kvcore::api::{Bytes, Error, Limits, Pair, Result, limits, ttl_from_seconds};
use serde::{Deserialize, Deserializer, Serialize, de};

/// The maximum length of a line: JSON may need six bytes for one.
pub const LINE_BYTES: usize = 6 * (limits::KEY_BYTES + limits::VALUE_BYTES) + 1024;

/// The byte order mark, U+FEFF, in UTF-8.
pub const BOM: &[u8] = "\u{feff}".as_bytes();

/// The start of the third TSV column. It distinguishes a TTL from an unescaped tab in a value.
const TTL_COLUMN: &str = "ttl_ms=";

/// The contents of an input line.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The key, decoded.
    pub key: Bytes,
    /// The value, decoded.
    pub value: Bytes,
    /// The time after loading at which the key expires.
    pub ttl: Option<Duration>,
}

impl Record {
    /// A record without a TTL.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Record {
        Record { key: key.into(), value: value.into(), ttl: None }
    }

    /// Checks the sizes of the key and the value.
    ///
    /// # Errors
    /// The limit that is violated.
    pub fn check(&self) -> Result<(), String> {
        let limits = Limits::default();
        let checked = limits.check_key(&self.key).and_then(|()| limits.check_value(&self.value));
        checked.map_err(|error| error.to_string())
    }
}

/// The line format.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Format {
    /// One JSON object per line: key, value, revision
    Json,
    /// KEY TAB VALUE
    Tsv,
}

impl Format {
    /// Appends a pair as a line, including the newline.
    ///
    /// # Errors
    /// `Internal`, which indicates a bug.
    pub fn write(self, pair: &Pair, keys_only: bool, text: &mut Vec<u8>) -> Result<()> {
        self.line(pair, (!keys_only).then_some(&pair.value), None, text)
    }

    /// Adds the line of a dump. Unlike [`write`](Format::write), it has the remaining time of a key that expires, and
    /// no CR or leading U+FEFF that `load` could take for a line ending or a byte order mark.
    ///
    /// # Errors
    /// As [`write`](Format::write).
    pub fn write_with_ttl(
        self,
        pair: &Pair,
        ttl: Option<Duration>,
        text: &mut Vec<u8>,
    ) -> Result<()> {
        // An overdue key that has not been deleted yet still needs a valid TTL.
        let millis = |ttl: Duration| u64::try_from(ttl.as_nanos().div_ceil(1_000_000).max(1));
        let ttl_ms = ttl.map(|ttl| millis(ttl).unwrap_or(u64::MAX));
        let start = text.len();
        self.line(pair, Some(&pair.value), ttl_ms, text)?;
        if text.get(start..).is_some_and(|line| line.starts_with(BOM) || line.contains(&b'\r')) {
            let line = String::from_utf8_lossy(&text.split_off(start)).replace('\r', "\\x0d");
            let marks = usize::from(line.starts_with('\u{feff}'));
            text.extend(line.replacen('\u{feff}', "\\xef\\xbb\\xbf", marks).bytes());
        }
        Ok(())
    }

    fn line(
        self,
        pair: &Pair,
        value: Option<&Bytes>,
        ttl_ms: Option<u64>,
        text: &mut Vec<u8>,
    ) -> Result<()> {
        match self {
            Format::Tsv => {
                escape(&pair.key, text);
                if let Some(value) = value {
                    text.push(b'\t');
                    escape(value, text);
                }
                if let Some(ttl_ms) = ttl_ms {
                    text.extend(format!("\t{TTL_COLUMN}{ttl_ms}").bytes());
                }
            }
            Format::Json => {
                let ttl_ms = ttl_ms.map(Into::into);
                let object = Object { ttl_ms, ..Object::new(&pair.key, value, pair.revision) };
                serde_json::to_writer(&mut *text, &object).map_err(|error| {
                    Error::internal("a pair cannot be encoded as JSON").because(error)
                })?;
            }
        }
        text.push(b'\n');
        Ok(())
    }

    /// The record of a line, which is given without its newline.
    ///
    /// # Errors
    /// Why the line is invalid.
    pub fn read(self, line: &[u8]) -> Result<Record, String> {
        let record = match self {
            Format::Tsv => parse_tsv(utf8(line)?)?,
            Format::Json => Object::parse(line)?.record()?,
        };
        record.check().map(|()| record)
    }
}

/// The remedy for input that is not UTF-8.
pub const ENCODING_HINT: &str = "name the input's encoding, such as --encoding windows-1252";

/// Input as text.
///
/// # Errors
/// The position of the first invalid byte.
pub fn utf8(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|error| {
        format!("invalid UTF-8 at byte {}; {ENCODING_HINT}", error.valid_up_to().saturating_add(1))
    })
}

/// The JSON form of a pair. Data that is not UTF-8 goes in the `_base64` fields.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Object {
    #[serde(default, deserialize_with = "key_text", skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(default, deserialize_with = "value_text", skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// Any JSON value, so that the error for an invalid one can name the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<serde_json::Value>,
}

impl Object {
    /// Encodes a key and an optional value.
    pub fn new(key: &Bytes, value: Option<&Bytes>, revision: u64) -> Object {
        let (key, key_base64) = text_or_base64(key);
        let (value, value_base64) = value.map(|value| text_or_base64(value)).unwrap_or_default();
        Object { key, key_base64, value, value_base64, revision: Some(revision), ttl_ms: None }
    }

    /// The object of an input record, which has no revision.
    pub fn from_record(record: &Record) -> Object {
        let ttl_ms = record.ttl.and_then(|ttl| u64::try_from(ttl.as_millis()).ok()).map(Into::into);
        Object { revision: None, ttl_ms, ..Object::new(&record.key, Some(&record.value), 0) }
    }

    /// Parses a line, which is given without its newline.
    ///
    /// # Errors
    /// Why the line is invalid.
    pub fn parse(line: &[u8]) -> Result<Object, String> {
        serde_json::from_str(utf8(line)?).map_err(|error| json_error(&error))
    }

    /// The field `value`, unless the object has a field that only `dump` writes.
    pub fn bare_value(&self) -> Option<&str> {
        let is_bare = self.revision.is_none() && self.ttl_ms.is_none() && self.key_base64.is_none();
        self.value.as_deref().filter(|_| is_bare)
    }

    /// Decodes the fields.
    ///
    /// # Errors
    /// The field that is missing or invalid.
    pub fn record(self) -> Result<Record, String> {
        let bytes = |name: &str, text: Option<String>, base64: Option<String>| match (text, base64)
        {
            (Some(text), None) => Ok(text.into_bytes()),
            (None, Some(base64)) => BASE64
                .decode(base64)
                .map_err(|error| format!("{name}_base64 is not in base64: {error}")),
            (None, None) => Err(format!("neither {name} nor {name}_base64 is set")),
            (Some(_), Some(_)) => Err(format!("both {name} and {name}_base64 are set")),
        };
        Ok(Record {
            key: bytes("key", self.key, self.key_base64)?.into(),
            value: bytes("value", self.value, self.value_base64)?.into(),
            ttl: self.ttl_ms.map(|millis| ttl(millis.as_u64())).transpose()?,
        })
    }
}

/// Adds bytes to a JSON object: as the field `name` if they are UTF-8, and otherwise as `name_base64`.
pub fn with_bytes(mut object: serde_json::Value, name: &str, bytes: &[u8]) -> serde_json::Value {
    if let Some(fields) = object.as_object_mut() {
        match text_or_base64(bytes) {
            (Some(text), _) => fields.insert(name.into(), text.into()),
            (None, base64) => fields.insert(format!("{name}_base64"), base64.into()),
        };
    }
    object
}

/// Bytes as text, or else in base64.
fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(BASE64.encode(bytes))),
    }
}

/// Accepts a string or null, and names the field if it has another type.
struct Text(&'static str);

impl de::Visitor<'_> for Text {
    type Value = Option<String>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "a string in the field `{}`; put it in double quotes", self.0)
    }

    fn visit_str<E>(self, text: &str) -> Result<Option<String>, E> {
        Ok(Some(text.to_owned()))
    }

    fn visit_unit<E>(self) -> Result<Option<String>, E> {
        Ok(None)
    }
}

fn key_text<'de, D: Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    field.deserialize_any(Text("key"))
}

fn value_text<'de, D: Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    field.deserialize_any(Text("value"))
}

/// The message of a JSON error, with its column but without its line, which the caller adds.
pub fn json_error(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let cause = message.rsplit_once(" at line ").map_or(message.as_str(), |(cause, _)| cause);
    format!("{cause}, at column {}", error.column())
}

fn parse_tsv(line: &str) -> Result<Record, String> {
    let (key, value) = line.split_once('\t').ok_or("no tab found; expected KEY TAB VALUE")?;
    let (value, ttl) = match value.split_once('\t') {
        None => (value, None),
        Some((value, column)) => {
            let ttl = ttl_column(column)?;
            (value, Some(ttl.ok_or("more than one tab; escape tabs in keys and values as \\t")?))
        }
    };
    Ok(Record { key: unescape(key)?.into(), value: unescape(value)?.into(), ttl })
}

/// The TTL in the third column of a TSV line; `None` if the column is something else.
///
/// # Errors
/// Why the TTL is invalid.
pub fn ttl_column(column: &str) -> Result<Option<Duration>, String> {
    column.strip_prefix(TTL_COLUMN).map(|millis| ttl(millis.parse().ok())).transpose()
}

/// Whether a TSV line has a TTL or two `\xHH` escapes in a row, which no editor or spreadsheet writes.
pub fn is_from_dump(line: &str) -> bool {
    let has_ttl = line.split('\t').nth(2).is_some_and(|column| column.starts_with(TTL_COLUMN));
    let mut windows = line.as_bytes().windows(6);
    has_ttl || windows.any(|window| matches!(window, [b'\\', b'x', _, _, b'\\', b'x']))
}

/// Validates a `ttl_ms` field; `None` stands for one that is not an unsigned integer.
fn ttl(millis: Option<u64>) -> Result<Duration, String> {
    let millis = millis.filter(|millis| *millis > 0);
    let ttl = Duration::from_millis(millis.ok_or("ttl_ms is not a positive integer")?);
    ttl_from_seconds(ttl.as_secs_f64()).map_err(|error| error.to_string())?;
    Ok(ttl)
}

/// Appends bytes as a TSV column.
pub fn escape(bytes: &[u8], text: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        for byte in chunk.valid().bytes() {
            match byte {
                b'\t' => text.extend(b"\\t"),
                b'\n' => text.extend(b"\\n"),
                b'\\' => text.extend(b"\\\\"),
                byte => text.push(byte),
            }
        }
        for byte in chunk.invalid() {
            text.extend(format!("\\x{byte:02x}").bytes());
        }
    }
}

/// The bytes of a TSV column.
///
/// # Errors
/// If it has an unknown escape.
pub fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let decoded = match byte {
            b'\\' => {
                decode_escape(&mut rest).ok_or("a backslash is not followed by t, n, \\ or xHH")?
            }
            byte => byte,
        };
        bytes.push(decoded);
    }
    Ok(bytes)
}

/// Decodes the escape sequence after a backslash.
fn decode_escape(rest: &mut str::Bytes<'_>) -> Option<u8> {
    match rest.next()? {
        b't' => Some(b'\t'),
        b'n' => Some(b'\n'),
        b'\\' => Some(b'\\'),
        b'x' => {
            let mut digit = || char::from(rest.next()?).to_digit(16);
            let high = digit()?;
            let low = digit()?;
            u8::try_from(high * 16 + low).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
