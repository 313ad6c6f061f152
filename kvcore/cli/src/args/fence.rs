//! The `--fence NAME:TOKEN` flag.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use kvcore::api::{Fence, Revision};

#[derive(Args)]
pub struct Fenced {
    /// Only while the lock NAME is held with TOKEN; `distkv lock` passes this value in DISTKV_LOCK_FENCE
    #[arg(long, value_name = "NAME:TOKEN", value_parser = OsStringValueParser::new().try_map(|text| parse(&text)))]
    pub fence: Option<Fence>,
}

/// The value of `--fence` for a lock.
pub fn format(name: &OsStr, token: Revision) -> OsString {
    let mut text = name.to_owned();
    text.push(format!(":{token}"));
    text
}

fn parse(text: &OsStr) -> Result<Fence, &'static str> {
    // The name may contain colons.
    let mut parts = text.as_bytes().rsplitn(2, |byte| *byte == b':');
    let token = parts.next().and_then(|token| str::from_utf8(token).ok()?.parse().ok());
    match (parts.next(), token) {
        (Some(name @ [_, ..]), Some(token @ 1..)) => Ok(Fence::of_lock(name, token)),
        _ => Err("expected a lock name, a colon and a positive integer"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_lock_name_round_trips() {
        for name in [&b"job"[..], b"a:1:b", b"\xff"] {
            let fence = parse(&format(OsStr::from_bytes(name), 7)).unwrap();
            assert_eq!((fence.key, fence.token), (Fence::of_lock(name, 7).key, 7));
        }
    }

    #[test]
    fn a_fence_needs_a_name_and_a_positive_token() {
        for text in ["", "job", "7", "job:", ":7", "job:0", "job:-1", "job:x"] {
            assert!(parse(OsStr::new(text)).is_err(), "{text}");
        }
    }
}
