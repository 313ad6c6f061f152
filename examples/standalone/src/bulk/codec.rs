//! Encodes and decodes a key-value pair as a line of TSV or JSON.
//!
//! Arbitrary bytes round-trip, and always encode to a single line of valid UTF-8.

use std::str;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::ValueEnum;
use kvcore::api::{Bytes, Error, Limits, Pair, Result};
use serde::{Deserialize, Serialize};

/// How lines are written.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Format {
    /// One JSON object per line: key, value, revision
    Json,
    /// KEY TAB VALUE
    Tsv,
}

impl Format {
    /// Adds the line of a pair to a text, with its newline, and without the value if only keys are wanted.
    ///
    /// # Errors
    /// `Internal`; a defect.
    pub fn write(self, pair: &Pair, keys_only: bool, text: &mut Vec<u8>) -> Result<()> {
        let value = (!keys_only).then_some(&pair.value);
        match self {
            Format::Tsv => {
                escape(&pair.key, text);
                if let Some(value) = value {
                    text.push(b'\t');
                    escape(value, text);
                }
            }
            Format::Json => {
                let object = Object::of(&pair.key, value, pair.revision);
                serde_json::to_writer(&mut *text, &object).map_err(|error| {
                    Error::internal("a pair cannot be written as json").because(error)
                })?;
            }
        }
        text.push(b'\n');
        Ok(())
    }

    /// The key and the value of a line, which is given without its newline.
    ///
    /// # Errors
    /// What is wrong with the line.
    pub fn read(self, line: &[u8]) -> Result<(Bytes, Bytes), String> {
        let line = str::from_utf8(line).map_err(|error| {
            format!("invalid UTF-8 at byte {}", error.valid_up_to().saturating_add(1))
        })?;
        let (key, value) = match self {
            Format::Tsv => separated(line)?,
            Format::Json => object(line)?,
        };
        let limits = Limits::default();
        limits
            .check_key(&key)
            .and_then(|()| limits.check_value(&value))
            .map_err(|e| e.to_string())?;
        Ok((key.into(), value.into()))
    }
}

/// A pair as JSON has it. What is no UTF-8 has another name, and is in base64.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Object {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
}

impl Object {
    /// That of a key, and of its value if that is wanted.
    pub fn of(key: &Bytes, value: Option<&Bytes>, revision: u64) -> Object {
        let (key, key_base64) = texts(key);
        let (value, value_base64) = value.map(|value| texts(value)).unwrap_or_default();
        Object { key, key_base64, value, value_base64, revision: Some(revision) }
    }
}

/// Bytes as text, or else in base64.
fn texts(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(BASE64.encode(bytes))),
    }
}

fn object(line: &str) -> Result<(Vec<u8>, Vec<u8>), String> {
    let object: Object = serde_json::from_str(line).map_err(|error| {
        let said = error.to_string();
        // That it is in the first line of this line helps nobody.
        let what = said.rsplit_once(" at line ").map_or(said.as_str(), |(what, _)| what);
        format!("{what}, at column {}", error.column())
    })?;
    let bytes = |name: &str, text: Option<String>, base64: Option<String>| match (text, base64) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(base64)) => BASE64
            .decode(base64)
            .map_err(|error| format!("{name}_base64 is not in base64: {error}")),
        (None, None) => Err(format!("neither {name} nor {name}_base64 is set")),
        (Some(_), Some(_)) => Err(format!("both {name} and {name}_base64 are set")),
    };
    let key = bytes("key", object.key, object.key_base64)?;
    Ok((key, bytes("value", object.value, object.value_base64)?))
}

fn separated(line: &str) -> Result<(Vec<u8>, Vec<u8>), String> {
    let (key, value) = line.split_once('\t').ok_or("no tab found; expected KEY TAB VALUE")?;
    if value.contains('\t') {
        return Err("more than one tab; escape tabs in keys and values as \\t".into());
    }
    Ok((unescape(key)?, unescape(value)?))
}

fn escape(bytes: &[u8], text: &mut Vec<u8>) {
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

fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let meant = match byte {
            b'\\' => escaped(&mut rest).ok_or("a backslash is not followed by t, n, \\ or xHH")?,
            byte => byte,
        };
        bytes.push(meant);
    }
    Ok(bytes)
}

/// The byte that is meant by what follows a backslash.
fn escaped(rest: &mut str::Bytes<'_>) -> Option<u8> {
    match rest.next()? {
        b't' => Some(b'\t'),
        b'n' => Some(b'\n'),
        b'\\' => Some(b'\\'),
        b'x' => {
            let mut digit = || char::from(rest.next()?).to_digit(16);
            let (high, low) = (digit()?, digit()?);
            u8::try_from(high * 16 + low).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
