//! Progress bars, shown only if stderr is a terminal.

use std::sync::Arc;

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressStyle};
use kvcore::api::{Error, OnProgress, Progress, Result};

/// A bar that counts bytes, or a spinner if the total is unknown.
///
/// # Errors
/// `Internal`, which indicates a bug.
pub fn bytes(label: &'static str, bytes: Option<u64>) -> Result<ProgressBar> {
    match bytes {
        Some(bytes) => {
            let template = "{msg} {wide_bar} {bytes} of {total_bytes} in {elapsed}";
            Ok(ProgressBar::new(bytes).with_style(style(template)?).with_message(label))
        }
        None => {
            let template = "{msg} {spinner} {bytes} in {elapsed}";
            Ok(ProgressBar::no_length().with_style(style(template)?).with_message(label))
        }
    }
}

/// A line with the latest message, which appears with the first.
///
/// # Errors
/// `Internal`, which indicates a bug.
pub fn message(label: &'static str) -> Result<ProgressBar> {
    Ok(ProgressBar::no_length().with_style(style("{prefix}: {msg}")?).with_prefix(label))
}

/// A spinner that counts keys.
///
/// # Errors
/// `Internal`, which indicates a bug.
pub fn keys(label: &'static str) -> Result<ProgressBar> {
    let template = "{msg} {spinner} {human_pos} keys in {elapsed}";
    Ok(ProgressBar::no_length().with_style(style(template)?).with_message(label))
}

/// A bar, and the callback through which the core updates it.
///
/// # Errors
/// `Internal`, which indicates a bug.
pub fn reported(label: &'static str) -> Result<(ProgressBar, OnProgress)> {
    let bar = ProgressBar::no_length()
        .with_style(style("{prefix} {wide_bar} {msg} ({elapsed})")?)
        .with_prefix(label);
    let handle = bar.clone();
    let report = move |progress: Progress| {
        if progress.total > 0 {
            handle.set_length(progress.total);
            handle.set_position(progress.done);
        }
        handle.set_message(format!(
            "{} keys, {}",
            HumanCount(progress.keys),
            HumanBytes(progress.bytes)
        ));
    };
    Ok((bar, Arc::new(report)))
}

/// The common style of all bars.
pub fn style(template: &str) -> Result<ProgressStyle> {
    let template_error = |error| Error::internal("cannot draw the progress bar").because(error);
    let style = ProgressStyle::with_template(template).map_err(template_error)?;
    Ok(style.progress_chars("█▉▊▋▌▍▎▏░"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_can_be_drawn() {
        assert_eq!(bytes("loading", Some(7)).unwrap().length(), Some(7));
        assert_eq!(bytes("loading", None).unwrap().length(), None);
        assert_eq!(keys("dumping").unwrap().length(), None);
    }
}
