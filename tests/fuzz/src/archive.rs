//! Fuzzes the objects of an archive, and the URLs and times that name one of its states.

/// Each parser must return.
pub fn archive(input: &[u8]) {
    kvcore::archive::parse_any(input);
    // A relative time may warn of its unit.
    if let Some(text) = str::from_utf8(input).ok().filter(|text| !text.contains('M')) {
        kvcore::api::parse_time(text);
    }
}
