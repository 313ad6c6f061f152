//! The result of `load --dry-run`: how an input is read, without writing it.

use kvcore::api::Result;
use serde::Serialize;

use crate::codec::{Object, Record};
use crate::import::{Detected, Receiver};
use crate::output::{findings, report};

/// The number of pairs that are shown.
const PAIRS: usize = 5;

/// The characters of a key or a value that are shown as text.
const CHARACTERS: usize = 100;

#[derive(Default)]
pub struct Preview {
    count: u64,
    first: Vec<Record>,
}

#[derive(Serialize)]
struct Summary<'a> {
    #[serde(flatten)]
    detected: &'a Detected,
    count: u64,
    first: Vec<Object>,
}

impl Receiver for Preview {
    fn record(&mut self, record: Record, _offset: u64) -> Result<()> {
        self.count += 1;
        if self.first.len() < PAIRS {
            self.first.push(record);
        }
        Ok(())
    }

    fn warning(&mut self, message: String) {
        report::warn(&message);
    }
}

impl Preview {
    /// A JSON object with complete keys and values.
    ///
    /// # Errors
    /// `Internal`, which indicates a bug.
    pub fn json(&self, detected: &Detected) -> Result<String> {
        let first = self.first.iter().map(Object::from_record).collect();
        report::json(&Summary { detected, count: self.count, first })
    }

    /// The format and the count, then the first pairs, escaped as by `scan`.
    pub fn text(&self, detected: &Detected) -> String {
        let Detected { format, delimiter, encoding } = detected;
        let delimiter =
            delimiter.map(|delimiter| format!(", delimiter {delimiter:?}")).unwrap_or_default();
        let mut text =
            format!("format: {format}{delimiter}, {encoding}\nwould load {}\n", self.count);
        for Record { key, value, ttl } in &self.first {
            let ttl = ttl.map(|ttl| format!("\tttl_ms={}", ttl.as_millis())).unwrap_or_default();
            text += &format!("{}\t{}{ttl}\n", shorten(key), shorten(value));
        }
        text
    }
}

fn shorten(bytes: &[u8]) -> String {
    let text = findings::key(bytes).replace('\r', "\\x0d");
    match text.char_indices().nth(CHARACTERS) {
        Some((end, _)) => {
            format!("{}... ({} bytes)", text.get(..end).unwrap_or_default(), bytes.len())
        }
        None => text,
    }
}
