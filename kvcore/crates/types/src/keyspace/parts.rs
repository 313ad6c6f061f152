//! Builds a key from parts, and takes it apart again. Stored keys depend on this format, so it never changes.
//!
//! Each part ends with `/`, so the key of some parts is a prefix of exactly the keys that begin with those parts.
//!
//! - In a text, `/`, `%` and control characters are written as `%XX`. So are a leading `#`, and a leading `_`, with which the
//!   keys of locks and queues begin.
//! - An integer is `#`, a letter for the number of its digits, and the digits: `#a7`, `#b42`. A negative one has `-` before the
//!   letter, counts the letters back from `z`, and has 9 minus each digit, so that it sorts by value too: -42 is `#-y57`.

use std::fmt::Write;

use crate::error::{Error, Result};

/// A part of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyPart {
    /// Any text.
    Text(String),
    /// Integers sort by value.
    Integer(i64),
}

impl From<&str> for KeyPart {
    fn from(text: &str) -> KeyPart {
        KeyPart::Text(text.into())
    }
}

impl From<&String> for KeyPart {
    fn from(text: &String) -> KeyPart {
        KeyPart::Text(text.clone())
    }
}

impl From<String> for KeyPart {
    fn from(text: String) -> KeyPart {
        KeyPart::Text(text)
    }
}

impl From<i64> for KeyPart {
    fn from(number: i64) -> KeyPart {
        KeyPart::Integer(number)
    }
}

impl From<i32> for KeyPart {
    fn from(number: i32) -> KeyPart {
        KeyPart::Integer(number.into())
    }
}

impl From<u32> for KeyPart {
    fn from(number: u32) -> KeyPart {
        KeyPart::Integer(number.into())
    }
}

/// Joins parts into a key, such as `tickets/acme/#b42/`. No text can reach into another part, and integers sort by value. The
/// result is also the prefix of all keys that begin with these parts, and of no others.
pub fn key(parts: &[KeyPart]) -> String {
    let mut key = String::new();
    for part in parts {
        match part {
            KeyPart::Text(text) => push_text(&mut key, text),
            KeyPart::Integer(number) => push_integer(&mut key, *number),
        }
        key.push('/');
    }
    key
}

/// The parts of a key that [`key`] has made.
///
/// # Errors
/// `InvalidArgument` for any other key.
pub fn key_parts(encoded: &[u8]) -> Result<Vec<KeyPart>> {
    let parts = || {
        let text = str::from_utf8(encoded).ok()?;
        let parts = text.split_terminator('/').map(|part| match part.strip_prefix('#') {
            Some(number) => parse_integer(number).map(KeyPart::Integer),
            None => parse_text(part).map(KeyPart::Text),
        });
        // Each key has one spelling.
        parts.collect::<Option<Vec<_>>>().filter(|parts| key(parts) == text)
    };
    parts().ok_or_else(|| {
        Error::invalid_argument("the key was not made by key(); read only those with its prefix")
    })
}

fn push_text(key: &mut String, text: &str) {
    for (offset, character) in text.char_indices() {
        let is_special = matches!(character, '/' | '%')
            || character.is_ascii_control()
            || offset == 0 && matches!(character, '#' | '_');
        match is_special {
            true => _ = write!(key, "%{:02X}", u32::from(character)),
            false => key.push(character),
        }
    }
}

fn parse_text(part: &str) -> Option<String> {
    let mut pieces = part.split('%');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (code, rest) = piece.split_at_checked(2)?;
        text.push(u8::from_str_radix(code, 16).ok()?.into());
        text.push_str(rest);
    }
    Some(text)
}

fn push_integer(key: &mut String, number: i64) {
    let digits = number.unsigned_abs().to_string();
    let further = digits.len() as u8 - 1;
    key.push('#');
    if number < 0 {
        key.extend(['-', (b'z' - further).into()]);
        key.extend(digits.chars().filter_map(complement));
    } else {
        key.push((b'a' + further).into());
        key.push_str(&digits);
    }
}

fn parse_integer(part: &str) -> Option<i64> {
    match part.strip_prefix('-') {
        Some(rest) => {
            let digits: Option<String> = rest.get(1..)?.chars().map(complement).collect();
            format!("-{}", digits?).parse().ok()
        }
        None => part.get(1..)?.parse().ok(),
    }
}

fn complement(digit: char) -> Option<char> {
    char::from_digit(9 - digit.to_digit(10)?, 10)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_format_is_fixed() {
        let parts = ["tickets".into(), "a/b 100%".into(), 42.into(), (-42).into(), "#1".into()];
        assert_eq!(key(&parts), "tickets/a%2Fb 100%25/#b42/#-y57/%231/");
        assert_eq!(key(&["_locks".into(), "".into(), "é_#\n".into()]), "%5Flocks//é_#%0A/");
        let limits = [i64::MIN.into(), 0.into(), i64::MAX.into()];
        assert_eq!(key(&limits), "#-h0776627963145224191/#a0/#s9223372036854775807/");
        assert_eq!(key_parts(key(&limits).as_bytes()).unwrap(), limits);
    }

    #[test]
    fn another_spelling_is_refused() {
        for other in ["a", "a/b", "#a07/", "#b7/", "#-z9/", "#/", "%2f/", "%41/", "%/", "_a/"] {
            assert!(key_parts(other.as_bytes()).is_err(), "{other}");
        }
    }

    fn parts() -> impl Strategy<Value = Vec<KeyPart>> {
        let text = "[a/%#_2F\\n é]{0,3}".prop_map(KeyPart::Text);
        prop::collection::vec(prop_oneof![text, (-20..20_i64).prop_map(KeyPart::Integer)], 0..3)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_key_is_a_prefix_only_of_keys_with_its_parts(one in parts(), other in parts()) {
            prop_assert_eq!(&key_parts(key(&one).as_bytes()).unwrap(), &one);
            prop_assert_eq!(key(&other).starts_with(&key(&one)), other.starts_with(&one));
        }

        #[test]
        fn integers_sort_by_value(one: i64, other: i64, shifts in (0..64_u32, 0..64_u32)) {
            let one = one >> shifts.0;
            let other = other >> shifts.1;
            prop_assert_eq!(key(&[one.into()]).cmp(&key(&[other.into()])), one.cmp(&other));
        }
    }
}
