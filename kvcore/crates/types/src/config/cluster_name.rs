//! The syntax of `cluster_name`, and the error for two that differ.

use crate::error::{Error, Kind, Reason, Result};

const MAX_CHARS: usize = 63;

/// Accepts only names that are safe as a component of a path or URL.
pub fn validate(name: &str) -> Result<()> {
    if name.len() <= MAX_CHARS
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "-_.".contains(character))
    {
        return Ok(());
    }
    let cause = "invalid cluster_name; use 1 to 63 ASCII letters, digits, hyphens, underscores and dots, and begin with a letter or digit";
    let shown = String::from_iter(name.escape_debug().take(2 * MAX_CHARS));
    Err(Error::invalid_argument(cause).with("cluster_name", shown))
}

/// Fails with `WrongCluster` if both sides have a name and the two differ. The name of the side that connects or opens is
/// `given`, and that of the node or directory is `found`. Either side may get the message.
pub fn check(given: Option<&str>, found: Option<&str>) -> Result<()> {
    match given.zip(found).filter(|(given, found)| given != found) {
        Some((given, found)) => {
            let message = "the cluster names differ; check cluster_name and the address";
            Err(Error::new(Kind::WrongCluster, message)
                .for_reason(Reason::ClusterNamesDiffer)
                .with("given", given)
                .with("found", found))
        }
        None => Ok(()),
    }
}
