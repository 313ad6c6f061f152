//! Parses a store location: a list of endpoints, a directory or a `distkv://` URL.
//!
//! A location may contain a token, and after a typing error that or a secret may be anywhere in it. Errors therefore quote no value.

use std::path::{Path, PathBuf};

use kvcore_node::SharedFile;
use kvcore_types::config::{SECRET_PREFIX, check_address};
use kvcore_types::{Error, Result};
use percent_encoding::percent_decode_str;

use super::input::resolve_path;
use super::settings::{Setting, SettingScope, SettingValue, Settings};

const SCHEME: &str = "distkv://";
const NO_SECRET: &str = "it must not hold the secret, because frameworks log their URLs; put that in a file, and use secret_file=FILE";

/// Where a store is, and the settings for reaching it:
///
/// - `HOST:PORT,HOST:PORT`, or `distkv://HOST:PORT,HOST:PORT?NAME=VALUE&NAME=VALUE` with client settings;
/// - a directory that starts with `/`, `./`, `../` or `~/`, or `distkv:///DIRECTORY?NAME=VALUE` with node settings too.
pub struct Location {
    pub(in crate::api) address: Address,
    settings: Vec<(&'static str, SettingValue)>,
}

#[derive(Debug, PartialEq)]
pub(in crate::api) enum Address {
    /// Not yet validated, because that depends on the TLS settings.
    Endpoints(String),
    Directory(PathBuf),
}

impl Location {
    /// Parses a location, without any I/O.
    ///
    /// # Errors
    /// `InvalidArgument` naming the cause. Addresses are validated when a client connects.
    pub fn parse(text: &str) -> Result<Location> {
        let text = text.trim();
        if has_credential(text, SECRET_PREFIX) {
            return Err(malformed(NO_SECRET));
        }
        if let Some(rest) = strip_scheme(text) {
            return parse_url(rest);
        }
        check_unambiguous(text)?;
        let address = match is_directory(text) {
            true if text.contains('?') => {
                return Err(malformed(
                    "a plain directory takes no settings; use distkv:///DIRECTORY?NAME=VALUE",
                ));
            }
            true => Address::Directory(text.into()),
            false => Address::Endpoints(text.into()),
        };
        Ok(Location { address, settings: Vec::new() })
    }

    /// Whether this is a directory that does not exist, or was never opened as a shared store. Blocks on the file system.
    pub fn is_unshared_directory(&self) -> bool {
        self.directory().is_some_and(|dir| !SharedFile::exists(&resolve_path(dir)))
    }

    /// The directory, if it is unshared and has a node's data. Blocks on the file system.
    #[doc(hidden)]
    pub fn unshared_data_directory(&self) -> Option<PathBuf> {
        let dir = resolve_path(self.directory()?);
        (self.is_unshared_directory() && kvcore_node::has_data(&dir)).then_some(dir)
    }

    /// Whether it is a directory, which takes the settings of a node too.
    #[doc(hidden)]
    pub fn is_directory(&self) -> bool {
        self.directory().is_some()
    }

    /// Whether opening this location starts an ephemeral node, unless another setting is refused.
    #[doc(hidden)]
    pub fn is_ephemeral(&self) -> bool {
        let value = |wanted| {
            self.settings.iter().find(|(name, _)| *name == wanted).map(|setting| &setting.1)
        };
        value("ephemeral").map_or(value("peers").is_some(), |given| *given == true.into())
    }

    fn directory(&self) -> Option<&Path> {
        match &self.address {
            Address::Directory(directory) => Some(directory),
            Address::Endpoints(_) => None,
        }
    }

    /// Overrides `settings` with those of the location.
    pub(in crate::api) fn apply(&self, settings: &mut Settings) -> Result<()> {
        settings.set_some("data_dir", self.directory().map(Path::to_owned))?;
        if self.settings.iter().any(|(name, _)| *name == "secret_file") {
            settings.client.tls.secret = None;
        }
        self.settings.iter().try_for_each(|(name, value)| settings.set(name, value.clone()))
    }
}

/// Strips `distkv://`, if the text is such a URL.
pub(in crate::api) fn strip_scheme(text: &str) -> Option<&str> {
    let (scheme, rest) = text.split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then_some(rest)
}

/// A bare name is not a directory, so that a host without a port does not create a store.
fn is_directory(text: &str) -> bool {
    ["/", "./", "../", "~/"].iter().any(|start| text.starts_with(start))
}

/// Whether the text has this prefix, followed by the digits of a token or a secret.
fn has_credential(text: &str, prefix: &str) -> bool {
    let is_random =
        |rest: &str| rest.chars().take_while(|c| c.is_ascii_hexdigit() || *c == '_').count() >= 32;
    text.split(prefix).skip(1).any(is_random)
}

/// Refuses a token outside its setting, where an error about an address or a file would quote it.
fn check_no_token(text: &str) -> Result<()> {
    match has_credential(text, "dkv_") {
        true => {
            Err(malformed("a token is misplaced; use distkv://HOST:PORT?tls_ca=FILE&token=TOKEN"))
        }
        false => Ok(()),
    }
}

/// Refuses mistakes that would create a local store in place of the intended one.
fn check_unambiguous(text: &str) -> Result<()> {
    check_no_token(text)?;
    // Path libraries collapse the double slash, and Python sends a path percent-encoded.
    if is_directory(text) && ["/distkv:/", "/distkv%3A/"].iter().any(|url| text.contains(url)) {
        return Err(malformed(
            "a distkv:// URL was joined to a directory; pass it as text, not as a path",
        ));
    }
    let mut parts = text.split(',').map(str::trim);
    if is_directory(text)
        && (parts.clone().skip(1).any(is_directory)
            || parts.any(|part| check_address(part.trim_matches('/')).is_ok()))
    {
        return Err(malformed(
            "the directory looks like an address or a list; use one directory, or distkv://HOST:PORT with two slashes",
        ));
    }
    Ok(())
}

fn parse_url(rest: &str) -> Result<Location> {
    if rest.contains('#') {
        return Err(malformed("it contains `#`; write that as %23"));
    }
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    check_unambiguous(address)?;
    let address = parse_address(address)?;
    let mut settings = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = parse_setting(&address, pair)?;
        if settings.iter().any(|(earlier, _)| *earlier == name) {
            return Err(malformed("a setting is given twice").with("setting", name));
        }
        settings.push((name, value));
    }
    Ok(Location { address, settings })
}

fn parse_address(text: &str) -> Result<Address> {
    let endpoints = text.strip_suffix('/').unwrap_or(text);
    Err(malformed(if text.contains('=') {
        "settings must follow a `?`; write any other `=` as %3D"
    } else if endpoints.is_empty() {
        "it names no store; use distkv://HOST:PORT or distkv:///DIRECTORY"
    } else if is_directory(text) {
        return Ok(Address::Directory(decode(text)?.into()));
    } else if endpoints.contains('@') {
        "it takes no user or password before the host; use ?token=TOKEN"
    } else if endpoints.contains('/') {
        "a cluster has no path or database number; use distkv://HOST:PORT, or distkv:///DIRECTORY with three slashes"
    } else {
        return Ok(Address::Endpoints(endpoints.into()));
    }))
}

fn parse_setting(address: &Address, pair: &str) -> Result<(&'static str, SettingValue)> {
    let (scope, excluded): (_, &[&str]) = match address {
        Address::Endpoints(_) => (SettingScope::Client, &["secret"]),
        Address::Directory(_) => (SettingScope::Both, &["data_dir", "secret", "token"]),
    };
    let known = || Setting::all(scope).filter(|row| !excluded.contains(&row.name));
    let (name, value) =
        pair.split_once('=').ok_or_else(|| malformed("a setting has no value; use NAME=VALUE"))?;
    if name == "secret" {
        return Err(malformed(NO_SECRET));
    }
    let Some(setting) = known().find(|row| row.name == name) else {
        let is_word =
            name.len() <= 24 && name.chars().all(|c| c.is_ascii_alphabetic() || "_-".contains(c));
        return Err(malformed("unknown setting")
            .with("setting", if is_word { name } else { "(not shown)" })
            .with("known", known().map(|row| row.name).collect::<Vec<_>>().join(", ")));
    };
    let refused = |cause| malformed(cause).with("setting", name);
    if value.is_empty() {
        return Err(refused("a setting is empty; give it a value or leave it out"));
    }
    if value.contains('=') {
        return Err(refused(
            "a value contains `=`; separate settings with `&`, or write it as %3D",
        ));
    }
    if name != "token" {
        check_no_token(value)?;
    } else if value.contains(',') {
        return Err(refused("the token contains `,`; list all addresses before the `?`"));
    }
    let value = setting
        .check(decode(value)?)
        .map_err(|_| refused("invalid value").with("expected", setting.expected()))?;
    Ok((setting.name, value))
}

fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(String::from).map_err(|_| malformed("a %-escape is not UTF-8; write `%` as %25"))
}

fn malformed(cause: &str) -> Error {
    Error::invalid_argument(format!("malformed location: {cause}"))
}

#[cfg(test)]
#[path = "location_test.rs"]
mod tests;
