//! Values of a script, and whether a result is what was expected. Results are JSON as well, in which bytes are
//! `{"hex": ".."}`.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// What a script has saved, by name.
pub type Saved = BTreeMap<String, Value>;

/// Bytes in any of the forms that a script may give them.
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

/// Bytes as a result.
pub fn shown(bytes: &[u8]) -> Value {
    json!({ "hex": hex::encode(bytes) })
}

/// Puts in what stands for something else: `{"saved": ..}` and `{"directory": ..}`.
///
/// # Errors
/// A name under which nothing was saved; what `directory` meets.
pub fn resolve(
    value: &Value,
    saved: &Saved,
    directory: &mut dyn FnMut(&str) -> Result<String, String>,
) -> Result<Value, String> {
    match value {
        Value::Array(list) => list.iter().map(|value| resolve(value, saved, directory)).collect(),
        Value::Object(fields) => match word(fields) {
            Some(("saved", Value::String(name))) => recall(saved, name).cloned(),
            Some(("directory", Value::String(name))) => Ok(Value::String(directory(name)?)),
            _ => fields
                .iter()
                .map(|(name, value)| Ok((name.clone(), resolve(value, saved, directory)?)))
                .collect(),
        },
        _ => Ok(value.clone()),
    }
}

/// Compares a result with what a script says of it, and saves what it wants saved.
///
/// # Errors
/// What differs, or a word that has no meaning.
pub fn compare(expected: &Value, got: &Value, saved: &mut Saved) -> Result<(), String> {
    let differs = || Err(format!("gives {}, not {}", short(got), short(expected)));
    let agrees = match (expected, got) {
        (Value::Array(expected), Value::Array(got)) if expected.len() == got.len() => {
            let mut pairs = expected.iter().zip(got);
            return pairs.try_for_each(|(expected, got)| compare(expected, got, saved));
        }
        (Value::Array(_), _) => false,
        (Value::Number(expected), Value::Number(got)) => expected.as_f64() == got.as_f64(),
        (Value::Object(fields), _) => match word(fields) {
            Some(("save", Value::String(name))) if !got.is_null() => {
                saved.insert(name.clone(), got.clone());
                true
            }
            Some(("saved", Value::String(name))) => {
                let expected = recall(saved, name)?.clone();
                return compare(&expected, got, saved);
            }
            Some(("above", least)) => {
                let least = match least.get("saved").and_then(Value::as_str) {
                    Some(name) => recall(saved, name)?,
                    None => least,
                };
                matches!((got.as_f64(), least.as_f64()), (Some(got), Some(least)) if got > least)
            }
            Some(("count", count)) => {
                got.as_array().is_some_and(|list| count.as_u64() == Some(list.len() as u64))
            }
            Some(("some", one)) => {
                let list = got.as_array().map(Vec::as_slice).unwrap_or_default();
                list.iter().any(|got| compare(one, got, saved).is_ok())
            }
            Some(("save", _)) => false,
            Some((word, _)) => {
                return Err(format!("`{word}` has another form, or no meaning here"));
            }
            None if fields.contains_key("hex") || fields.contains_key("text") => {
                same_bytes(expected, got)
            }
            None => return record(fields, got, saved),
        },
        (Value::String(_), _) => same_bytes(expected, got),
        _ => expected == got,
    };
    if agrees { Ok(()) } else { differs() }
}

fn record(fields: &Map<String, Value>, got: &Value, saved: &mut Saved) -> Result<(), String> {
    for (name, expected) in fields {
        let Some(got) = got.get(name) else {
            return Err(format!("gives {}, which has no `{name}`", short(got)));
        };
        compare(expected, got, saved).map_err(|differs| format!("`{name}` {differs}"))?;
    }
    Ok(())
}

fn same_bytes(expected: &Value, got: &Value) -> bool {
    let bytes = |value: &Value| Data::deserialize(value).map(|data| data.0);
    // The JSON of a record has bytes as a list of numbers.
    let got = bytes(got).or_else(|_| Vec::<u8>::deserialize(got).map(Bytes::from));
    matches!((bytes(expected), got), (Ok(expected), Ok(got)) if expected == got)
}

/// The word with a meaning of its own, where an object has nothing but that.
fn word(fields: &Map<String, Value>) -> Option<(&str, &Value)> {
    let words = ["saved", "save", "above", "count", "some", "directory"];
    let (name, value) = fields.iter().next().filter(|_| fields.len() == 1)?;
    words.contains(&name.as_str()).then_some((name, value))
}

fn recall<'a>(saved: &'a Saved, name: &str) -> Result<&'a Value, String> {
    saved.get(name).ok_or_else(|| format!("nothing was saved as `{name}`"))
}

/// The beginning of a value, which may be of many megabytes.
fn short(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}..", text.get(..end).unwrap_or_default()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agree(expected: &Value, got: &Value) -> bool {
        let mut saved = Saved::from([("three".into(), json!(3))]);
        compare(expected, got, &mut saved).is_ok()
    }

    #[test]
    fn a_result_is_compared_by_what_is_named() {
        let record = json!({"value": shown(b"x"), "revision": 4, "zone": null});
        for right in [
            json!({"value": "x"}),
            json!({"value": {"hex": "78"}, "revision": 4}),
            json!({"value": {"text": "x", "times": 1}, "zone": null}),
            json!({"revision": {"above": 3}}),
            json!({"revision": {"above": {"saved": "three"}}}),
            json!({"revision": {"save": "r"}}),
            json!({}),
        ] {
            assert!(agree(&right, &record), "{right}");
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
            assert!(!agree(&wrong, &record), "{wrong}");
        }
    }

    #[test]
    fn a_list_is_compared_one_by_one_unless_it_says_otherwise() {
        let list = json!([shown(b"a"), null, 3]);
        for right in [
            json!(["a", null, 3]),
            json!({"count": 3}),
            json!({"some": null}),
            json!({"some": {"above": 2}}),
        ] {
            assert!(agree(&right, &list), "{right}");
        }
        for wrong in [
            json!(["a", null]),
            json!([null, "a", 3]),
            json!({"count": 2}),
            json!({"some": "b"}),
            json!({"directory": "d"}),
        ] {
            assert!(!agree(&wrong, &list), "{wrong}");
        }
    }
}
