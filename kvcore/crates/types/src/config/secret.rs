//! The cluster's secret, or a list of them during a rotation. No error here quotes its text.

use std::fmt;
use std::path::Path;

use itertools::Itertools;

use crate::access;
use crate::error::{Error, Result};

/// Begins a generated secret, so that one in the wrong place can be recognized.
pub const SECRET_PREFIX: &str = "dks_";
/// Anyone who can reach a node can test guesses offline.
const MIN_SECRET_CHARS: usize = 32;
const MIN_DISTINCT_CHARS: usize = 8;
const MAX_SECRETS: usize = 4;

/// The text of the setting `secret`, or of the file `secret_file`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secrets(pub String);

impl Secrets {
    /// The secrets in the text, which commas or white space separate. There is at least one.
    ///
    /// # Errors
    /// `InvalidArgument` if one could be guessed, or seems to include the syntax around it.
    pub fn list(&self) -> Result<Vec<&str>> {
        let is_separator = |character: char| {
            character == ',' || character == '\u{feff}' || character.is_ascii_whitespace()
        };
        let list =
            Vec::from_iter(self.0.split(is_separator).filter(|word| !word.is_empty()).unique());
        let problem = match list.len() {
            0 => Some("the secret is empty"),
            1..=MAX_SECRETS => list.iter().copied().find_map(problem),
            _ => Some("the secret has more than 4 parts; commas and white space separate a list"),
        };
        problem.map_or(Ok(list), |problem| {
            Err(Error::invalid_argument(format!("{problem}; `distkv secret new` generates one")))
        })
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(not shown)")
    }
}

fn problem(secret: &str) -> Option<&'static str> {
    Some(if !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
        "a secret must be printable ASCII, not binary or UTF-16"
    } else if secret.starts_with(['"', '\'', '[']) || secret.ends_with(['"', '\'', ']']) {
        "a secret begins or ends with a quote or bracket; write a list as OLD,NEW"
    } else if secret.starts_with("${") || secret.starts_with("$(") {
        "the secret is a variable that was not expanded"
    } else if secret.starts_with("dkv_") {
        "the secret is a user's token, which belongs in the setting token"
    } else if secret.len() < MIN_SECRET_CHARS {
        "a secret is too short: it needs 32 characters without a comma, space or line break"
    } else if secret.bytes().unique().count() < MIN_DISTINCT_CHARS {
        "a secret has too few different characters"
    } else if secret.find(SECRET_PREFIX).is_some_and(|at| !is_generated(secret, at)) {
        "a generated secret is incomplete or has other text attached; copy it again, one to a line"
    } else {
        return None;
    })
}

/// Whether a text with the prefix at `at` is exactly one generated secret.
fn is_generated(secret: &str, at: usize) -> bool {
    let digits = secret.strip_prefix(SECRET_PREFIX).filter(|_| at == 0);
    digits.is_some_and(|digits| {
        digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Whether a path that does not exist may be a secret, which an error must not quote. Blocks.
pub fn may_be_secret(path: &Path) -> bool {
    let existing = path
        .ancestors()
        .find(|ancestor| ancestor.exists())
        .map_or(0, |ancestor| ancestor.as_os_str().len());
    path.as_os_str().len() - existing >= MIN_SECRET_CHARS
}

/// Generates a secret with 256 random bits.
///
/// # Errors
/// `Internal` if the system has no randomness.
pub fn new_secret() -> Result<String> {
    Ok(format!("{SECRET_PREFIX}{}", access::hex(&access::secret::<32>()?)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OTHER: &str = "Zm9yIHRlc3RzIG9ubHksIG5vdCBhIHJlYWwgc2Vjcm/0+w==";

    #[test]
    fn separators_and_a_byte_order_mark_make_no_difference() {
        let one = new_secret().unwrap();
        for text in [format!("{one}\n"), format!("\u{feff}{one}\r\n"), format!(" {one},{one},")] {
            assert_eq!(Secrets(text).list().unwrap(), [&one]);
        }
        for separator in [",", ", ", "\n", "\r\n\r\n"] {
            let text = Secrets(format!("{one}{separator}{OTHER}"));
            assert_eq!(text.list().unwrap(), [&one, OTHER]);
        }
    }

    #[test]
    fn each_mistake_is_named_without_the_text() {
        let one = new_secret().unwrap();
        for (text, cause) in [
            (" \n".to_owned(), "empty"),
            ("hunter2".into(), "too short"),
            (format!("{one},hunter2"), "too short"),
            (one.replace("dks", "dkv"), "token"),
            ("ab".repeat(32), "different characters"),
            (format!("\"{OTHER}\""), "quote"),
            (format!("[{one}, {OTHER}]"), "bracket"),
            ("${THE_SECRET_OF_THE_PRODUCTION_CLUSTER}".into(), "not expanded"),
            (one.chars().flat_map(|character| [character, '\0']).collect(), "UTF-16"),
            (one[..60].into(), "incomplete"),
            (format!("{one}{one}"), "attached"),
            (format!("SECRET={one}"), "attached"),
            ("correct horse battery staple and more".into(), "4 parts"),
        ] {
            let secrets = Secrets(text);
            let shown = format!("{:?} {secrets:?}", secrets.list().unwrap_err());
            assert!(shown.contains(cause), "{shown}");
            assert!(!["hunter2", OTHER, &one[4..20]].iter().any(|hidden| shown.contains(hidden)));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn an_accepted_secret_is_long_and_has_no_separator(text in "(\\PC{0,3}[!-~]{0,60}){0,3}") {
            for secret in Secrets(text).list().unwrap_or_default() {
                prop_assert!(secret.len() >= MIN_SECRET_CHARS && !secret.contains([',', ' ']));
            }
        }
    }
}
