//! The entries that etcd and Consul export. Fields without a meaning here, such as revisions, are ignored.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer};

use super::Output;
use super::options::Options;
use crate::codec::{Object, Record};

/// An element of `kvs` in the output of `etcdctl get -w json`, which omits empty and zero fields.
#[derive(Deserialize)]
pub struct EtcdEntry {
    key: String,
    value: Option<String>,
    #[serde(default)]
    lease: NonZero,
}

impl EtcdEntry {
    /// Decodes the key and the value.
    ///
    /// # Errors
    /// The field that is not base64.
    pub fn record(self, line: u64, output: &mut Output<'_>) -> Result<Record, String> {
        if self.lease.0 {
            output.warn("keys with an etcd lease are loaded without a TTL, since the export has none; set one with `distkv ttl --set`", line);
        }
        let value = self.value.unwrap_or_default();
        Ok(Record::new(decode("key", &self.key, "etcd")?, decode("value", &value, "etcd")?))
    }
}

/// An element of `consul kv export`. Consul's HTTP API capitalizes the names.
#[derive(Deserialize)]
pub struct ConsulEntry {
    #[serde(alias = "Key")]
    key: String,
    /// Null for an empty value, but never omitted.
    #[serde(alias = "Value", deserialize_with = "Option::deserialize")]
    value: Option<String>,
    #[serde(alias = "Flags", default)]
    flags: NonZero,
}

impl ConsulEntry {
    /// Decodes the value. A folder is a key that ends with `/` and has an empty value.
    ///
    /// # Errors
    /// If the value is not base64.
    pub fn record(self, line: u64, output: &mut Output<'_>) -> Result<Record, String> {
        if self.flags.0 {
            output.warn("Consul's flags are not loaded, only keys and values", line);
        }
        Ok(Record::new(self.key, decode("value", &self.value.unwrap_or_default(), "Consul")?))
    }
}

/// Refuses objects that may be an export without its other fields, whose values would be loaded still in base64.
#[derive(Clone, Copy, PartialEq)]
pub enum Base64Check {
    /// Every value so far could be base64 as well as text, as `Wien` can.
    Undecided,
    /// `--format`, or an object that no export has, has shown that the values are text.
    Text,
}

impl Base64Check {
    pub fn new(options: &Options) -> Base64Check {
        if options.format.is_some() { Base64Check::Text } else { Base64Check::Undecided }
    }

    /// Decodes the next object, with its value as text.
    ///
    /// # Errors
    /// If the value has base64's padding or is the base64 of readable text; as [`Object::record`].
    pub fn record(&mut self, object: Object) -> Result<Record, String> {
        if *self == Base64Check::Undecided {
            let value = object.bare_value();
            let is_padded = value.is_some_and(|text| text.ends_with('='));
            match value.and_then(|text| BASE64.decode(text).ok()) {
                None => *self = Base64Check::Text,
                Some(bytes) if is_padded || is_readable(&bytes) => {
                    return Err("the value looks like base64; use --format consul to decode the values, --format etcd to decode the keys too, or --format json to load them as they are".into());
                }
                Some(_) => {}
            }
        }
        object.record()
    }
}

fn is_readable(bytes: &[u8]) -> bool {
    let is_binary = |character: char| character.is_control() && !character.is_ascii_whitespace();
    str::from_utf8(bytes).is_ok_and(|text| !text.is_empty() && !text.contains(is_binary))
}

fn decode(field: &str, text: &str, product: &str) -> Result<Vec<u8>, String> {
    BASE64.decode(text).map_err(|_| {
        format!("`{field}` is not base64, as {product} exports it; to load plain text, keep only the fields `key` and `value`, and use --format json")
    })
}

/// Whether a 64-bit integer is not zero. gRPC gateways write it as a string, and jq may write it as a float.
#[derive(Default)]
pub struct NonZero(pub bool);

impl<'de> Deserialize<'de> for NonZero {
    fn deserialize<D: Deserializer<'de>>(number: D) -> Result<NonZero, D::Error> {
        number.deserialize_any(NonZero::default())
    }
}

impl Visitor<'_> for NonZero {
    type Value = NonZero;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an integer")
    }

    fn visit_u64<E>(self, number: u64) -> Result<NonZero, E> {
        Ok(NonZero(number != 0))
    }

    fn visit_i64<E>(self, number: i64) -> Result<NonZero, E> {
        Ok(NonZero(number != 0))
    }

    fn visit_f64<E>(self, number: f64) -> Result<NonZero, E> {
        Ok(NonZero(number != 0.0))
    }

    fn visit_str<E>(self, number: &str) -> Result<NonZero, E> {
        Ok(NonZero(!matches!(number, "" | "0")))
    }
}
