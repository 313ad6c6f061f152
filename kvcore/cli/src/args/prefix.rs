//! Refuses the prefixes that are usually mistakes: an empty one, as from an unset variable, and a glob.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use kvcore::api::{Error, Kind, Misuse, Result};

/// The `--literal` flag.
#[derive(Args)]
pub struct Literal {
    /// Accept a prefix that ends with *, which is an ordinary character and no wildcard
    #[arg(long)]
    literal: bool,
}

impl Literal {
    /// Checks a prefix.
    ///
    /// # Errors
    /// `InvalidArgument` if it ends with `*` and the flag is not given.
    pub fn check(&self, prefix: &[u8]) -> Result<()> {
        if self.literal {
            Misuse::allow_asterisks();
        } else if prefix.ends_with(b"*") {
            let message = "the prefix ends with `*`, which is not a wildcard; leave it out, or give --literal if the keys have a `*` there";
            let error = Error::new(Kind::InvalidArgument, message);
            return Err(error.with("prefix", prefix.escape_ascii()));
        }
        Ok(())
    }
}

/// The `--allow-all` and `--literal` flags.
#[derive(Args)]
pub struct PrefixFlags {
    /// Accept an empty prefix, which covers everything
    #[arg(long)]
    allow_all: bool,
    #[command(flatten)]
    literal: Literal,
}

impl PrefixFlags {
    /// Checks a prefix, if the command line has one.
    ///
    /// # Errors
    /// `InvalidArgument` naming the flag that accepts it.
    pub fn check(&self, prefix: Option<&OsStr>) -> Result<()> {
        self.check_not_empty("the prefix", prefix)?;
        prefix.map_or(Ok(()), |prefix| self.literal.check(prefix.as_bytes()))
    }

    /// Checks an argument that restricts nothing if it is empty. `name` begins the error's sentence.
    ///
    /// # Errors
    /// `InvalidArgument` if it is empty and `--allow-all` is not given.
    pub fn check_not_empty(&self, name: &str, argument: Option<&OsStr>) -> Result<()> {
        if argument.is_some_and(OsStr::is_empty) && !self.allow_all {
            let message = format!(
                "{name} is empty, so it would cover everything; check for an unset variable, or give --allow-all"
            );
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::parse_flags;

    fn check(line: &[&str], prefix: &str) -> Result<()> {
        parse_flags::<PrefixFlags>(line).unwrap().check(Some(OsStr::new(prefix)))
    }

    #[test]
    fn each_flag_accepts_only_its_own_form() {
        for (prefix, flag, other) in
            [("", "--allow-all", "--literal"), ("logs/*", "--literal", "--allow-all")]
        {
            check(&[flag], prefix).unwrap();
            let error = check(&[other], prefix).unwrap_err();
            assert!(error.message().contains(flag), "{error}");
        }
        check(&[], "dns/*.org").unwrap();
    }
}
