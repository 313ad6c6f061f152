//! Script values and result matching. Results are JSON, with bytes encoded as `{"hex": ".."}`.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// A script's saved values, by name.
pub type Saved = BTreeMap<String, Value>;

/// Bytes in any of the script encodings.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "Form")]
pub struct Data(pub Bytes);

impl AsRef<[u8]> for Data {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Form {
    Text(String),
    Hex { hex: String },
    Times { text: String, times: usize },
}

impl TryFrom<Form> for Data {
    type Error = hex::FromHexError;

    fn try_from(form: Form) -> Result<Data, hex::FromHexError> {
        Ok(Data(match form {
            Form::Text(text) => text.into(),
            Form::Hex { hex } => hex::decode(hex)?.into(),
            Form::Times { text, times } => text.repeat(times).into(),
        }))
    }
}

/// Encodes bytes as a JSON result.
pub fn bytes_json(bytes: &[u8]) -> Value {
    json!({ "hex": hex::encode(bytes) })
}

/// Substitutes the placeholders `{"saved": ..}` and `{"directory": ..}`.
///
/// # Errors
/// An unknown saved name, or an error from `directory`.
pub fn resolve(
    value: &Value,
    saved: &Saved,
    directory: &mut dyn FnMut(&str) -> Result<String, String>,
) -> Result<Value, String> {
    match value {
        Value::Array(list) => list.iter().map(|value| resolve(value, saved, directory)).collect(),
        Value::Object(fields) => match keyword(fields) {
            Some(("saved", Value::String(name))) => lookup(saved, name).cloned(),
            Some(("directory", Value::String(name))) => Ok(Value::String(directory(name)?)),
            _ => fields
                .iter()
                .map(|(name, value)| Ok((name.clone(), resolve(value, saved, directory)?)))
                .collect(),
        },
        _ => Ok(value.clone()),
    }
}

/// Matches a result against the expected pattern, and stores values marked with `save`.
///
/// # Errors
/// A mismatch or an invalid keyword.
pub fn compare(expected: &Value, got: &Value, saved: &mut Saved) -> Result<(), String> {
    let mismatch = || Err(format!("got {}, expected {}", truncate(got), truncate(expected)));
    let matched = match (expected, got) {
        (Value::Array(expected), Value::Array(got)) if expected.len() == got.len() => {
            let mut pairs = expected.iter().zip(got);
            return pairs.try_for_each(|(expected, got)| compare(expected, got, saved));
        }
        (Value::Array(_), _) => false,
        (Value::Number(expected), Value::Number(got)) => expected.as_f64() == got.as_f64(),
        (Value::Object(fields), _) => match keyword(fields) {
            Some(("save", Value::String(name))) if !got.is_null() => {
                saved.insert(name.clone(), got.clone());
                true
            }
            Some(("saved", Value::String(name))) => {
                let expected = lookup(saved, name)?.clone();
                return compare(&expected, got, saved);
            }
            Some(("above", bound)) => {
                let bound = match bound.get("saved").and_then(Value::as_str) {
                    Some(name) => lookup(saved, name)?,
                    None => bound,
                };
                matches!((got.as_f64(), bound.as_f64()), (Some(got), Some(bound)) if got > bound)
            }
            Some(("count", count)) => {
                got.as_array().is_some_and(|list| count.as_u64() == Some(list.len() as u64))
            }
            Some(("some", one)) => {
                let list = got.as_array().map(Vec::as_slice).unwrap_or_default();
                list.iter().any(|got| compare(one, got, saved).is_ok())
            }
            Some(("save", _)) => false,
            Some((keyword, _)) => {
                return Err(format!("`{keyword}` is malformed or not allowed here"));
            }
            None if fields.contains_key("hex") || fields.contains_key("text") => {
                same_bytes(expected, got)
            }
            None => return compare_fields(fields, got, saved),
        },
        (Value::String(_), _) => same_bytes(expected, got),
        _ => expected == got,
    };
    if matched { Ok(()) } else { mismatch() }
}

fn compare_fields(
    fields: &Map<String, Value>,
    got: &Value,
    saved: &mut Saved,
) -> Result<(), String> {
    for (name, expected) in fields {
        let Some(got) = got.get(name) else {
            return Err(format!("got {}, which has no `{name}`", truncate(got)));
        };
        compare(expected, got, saved).map_err(|mismatch| format!("`{name}`: {mismatch}"))?;
    }
    Ok(())
}

fn same_bytes(expected: &Value, got: &Value) -> bool {
    let bytes = |value: &Value| Data::deserialize(value).map(|data| data.0);
    // Serialized records encode bytes as an array of numbers.
    let got = bytes(got).or_else(|_| Vec::<u8>::deserialize(got).map(Bytes::from));
    matches!((bytes(expected), got), (Ok(expected), Ok(got)) if expected == got)
}

/// The keyword and its argument, if that is the object's only field.
fn keyword(fields: &Map<String, Value>) -> Option<(&str, &Value)> {
    let keywords = ["saved", "save", "above", "count", "some", "directory"];
    let (name, value) = fields.iter().next().filter(|_| fields.len() == 1)?;
    keywords.contains(&name.as_str()).then_some((name, value))
}

fn lookup<'a>(saved: &'a Saved, name: &str) -> Result<&'a Value, String> {
    saved.get(name).ok_or_else(|| format!("nothing was saved as `{name}`"))
}

/// Truncates a possibly large value for an error message.
fn truncate(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}..", text.get(..end).unwrap_or_default()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_match(expected: &Value, got: &Value) -> bool {
        let mut saved = Saved::from([("three".into(), json!(3))]);
        compare(expected, got, &mut saved).is_ok()
    }

    #[test]
    fn only_listed_fields_are_compared() {
        let record = json!({"value": bytes_json(b"x"), "revision": 4, "zone": null});
        for right in [
            json!({"value": "x"}),
            json!({"value": {"hex": "78"}, "revision": 4}),
            json!({"value": {"text": "x", "times": 1}, "zone": null}),
            json!({"revision": {"above": 3}}),
            json!({"revision": {"above": {"saved": "three"}}}),
            json!({"revision": {"save": "r"}}),
            json!({}),
        ] {
            assert!(is_match(&right, &record), "{right}");
        }
        for wrong in [
            json!({"value": "y"}),
            json!({"value": 120}),
            json!({"revision": 3}),
            json!({"revision": {"above": 4}}),
            json!({"revision": {"saved": "three"}}),
            json!({"revision": {"saved": "nothing"}}),
            json!({"zone": {"save": "z"}}),
            json!({"other": null}),
            json!([]),
            json!(null),
        ] {
            assert!(!is_match(&wrong, &record), "{wrong}");
        }
    }

    #[test]
    fn lists_match_by_element_or_by_keyword() {
        let list = json!([bytes_json(b"a"), null, 3]);
        for right in [
            json!(["a", null, 3]),
            json!({"count": 3}),
            json!({"some": null}),
            json!({"some": {"above": 2}}),
        ] {
            assert!(is_match(&right, &list), "{right}");
        }
        for wrong in [
            json!(["a", null]),
            json!([null, "a", 3]),
            json!({"count": 2}),
            json!({"some": "b"}),
            json!({"directory": "d"}),
        ] {
            assert!(!is_match(&wrong, &list), "{wrong}");
        }
    }
}
