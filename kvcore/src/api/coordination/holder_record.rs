//! Writes the record of a lock's holder, and names the holder in errors.

use std::time::Duration;

use bytes::Bytes;
use kvcore_client::AsyncClient;
use kvcore_runtime::os;
use kvcore_types::holder::HolderRecord;
use kvcore_types::{Error, Freshness, Kind, Result};

const LABEL_BYTES: usize = 256;
/// The longest that reading the record delays an error.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The record of this process.
pub(super) fn encode(label: Option<String>) -> Result<Bytes> {
    if let Some(bytes) = label.as_ref().map(String::len).filter(|bytes| *bytes > LABEL_BYTES) {
        let error = Error::new(Kind::TooLarge, "the label of the lock is too long; shorten it");
        return Err(error.with("bytes", bytes).with("limit", LABEL_BYTES));
    }
    let record = HolderRecord { host: os::host_name(), pid: std::process::id(), label };
    let json = serde_json::to_vec(&record);
    json.map(Bytes::from)
        .map_err(|error| Error::internal("cannot encode the holder").because(error))
}

/// Adds the current holder of a lock to an error, if it has a record.
pub(super) async fn name_holder(client: &AsyncClient, key: Bytes, error: Error) -> Error {
    match client.get(key, Freshness::default(), READ_TIMEOUT).await.map(|found| found.value) {
        Ok(Some((value, _))) => describe(&value, error),
        _ => error,
    }
}

fn describe(value: &[u8], error: Error) -> Error {
    let Ok(HolderRecord { host, pid, label }) = serde_json::from_slice(value) else { return error };
    let error = error.with("host", printable(&host)).with("pid", pid);
    match label {
        Some(label) => error.with("label", printable(&label)),
        None => error,
    }
}

/// Another process wrote the text, so it may be long, or contain control characters and the delimiter of values.
fn printable(text: &str) -> String {
    let text: String = text.chars().take(LABEL_BYTES).collect();
    text.escape_debug().to_string().replace('`', "\\u{60}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(value: &[u8]) -> String {
        describe(value, Error::new(Kind::Conflict, "held")).to_string()
    }

    #[test]
    fn a_label_is_escaped() {
        let message = described(&encode(Some("é\n\x1b`".into())).unwrap());
        assert!(message.ends_with(r"label=`é\n\u{1b}\u{60}`"), "{message}");
    }

    #[test]
    fn other_values_are_not_shown() {
        for value in ["", "secret", r#"{"label": "secret"}"#] {
            assert_eq!(described(value.as_bytes()), "held");
        }
    }
}
