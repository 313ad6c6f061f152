//! Progress bars, shown only if stderr is a terminal.

use std::sync::Arc;

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressStyle};
use kvcore::api::{Error, OnProgress, Progress, Result};

/// For so many bytes, or for as many as come.
///
/// # Errors
/// `Internal`; a defect.
pub fn bytes(verb: &'static str, bytes: Option<u64>) -> Result<ProgressBar> {
    match bytes {
        Some(bytes) => {
            let template = "{msg} {wide_bar} {bytes} of {total_bytes} in {elapsed}";
            Ok(ProgressBar::new(bytes).with_style(style(template)?).with_message(verb))
        }
        None => {
            let template = "{msg} {spinner} {bytes} in {elapsed}";
            Ok(ProgressBar::no_length().with_style(style(template)?).with_message(verb))
        }
    }
}

/// For as many keys as there are.
///
/// # Errors
/// `Internal`; a defect.
pub fn keys(verb: &'static str) -> Result<ProgressBar> {
    let template = "{msg} {spinner} {human_pos} keys in {elapsed}";
    Ok(ProgressBar::no_length().with_style(style(template)?).with_message(verb))
}

/// A bar, and the callback through which the core moves it.
///
/// # Errors
/// `Internal`; a bug.
pub fn reported(verb: &'static str) -> Result<(ProgressBar, OnProgress)> {
    let bar = ProgressBar::no_length()
        .with_style(style("{prefix} {wide_bar} {msg} ({elapsed})")?)
        .with_prefix(verb);
    let moved = bar.clone();
    let report = move |progress: Progress| {
        if progress.total > 0 {
            moved.set_length(progress.total);
            moved.set_position(progress.done);
        }
        moved.set_message(format!(
            "{} keys, {}",
            HumanCount(progress.keys),
            HumanBytes(progress.bytes)
        ));
    };
    Ok((bar, Arc::new(report)))
}

fn style(template: &str) -> Result<ProgressStyle> {
    let unable = |error| Error::internal("cannot draw the progress bar").because(error);
    let style = ProgressStyle::with_template(template).map_err(unable)?;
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
