//! Fuzzes the objects of an archive, and the URLs and times that name one of its states.

/// Each parser must return.
pub fn archive(input: &[u8]) {
    kvcore_archive::parse_any(input);
    if let Ok(text) = str::from_utf8(input) {
        kvcore::api::parse_time(text);
    }
}
