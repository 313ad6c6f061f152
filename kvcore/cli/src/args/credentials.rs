//! The cluster name, secret, TLS and token flags of the client commands.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use kvcore::api::{Error, Kind, Result, Settings};

use super::{environment, path};
use crate::errors::bad_file;

/// Far more than a token's length, so that the core refuses a file that was cut off here.
const TOKEN_FILE_BYTES: u64 = 4096;
/// The core's limit for a secret's file.
const SECRET_BYTES: u64 = 1024 * 1024;

#[derive(Args)]
pub struct Credentials {
    /// Refuse a cluster that has another name [env: DISTKV_CLUSTER_NAME]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<String>,
    #[command(flatten)]
    secret: SecretSource,
    /// Connect over TLS with ca.crt, tls.crt and tls.key from this directory [env: DISTKV_TLS_DIR]
    #[arg(long, value_name = "DIR")]
    tls_dir: Option<PathBuf>,
    /// PEM bundle of the trusted CA certificates [env: DISTKV_TLS_CA]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// PEM client certificate [env: DISTKV_TLS_CERT]
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Unencrypted PEM private key [env: DISTKV_TLS_KEY]
    #[arg(long, value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Certificate revocation lists [env: DISTKV_TLS_CRL]
    #[arg(long, value_name = "FILE")]
    tls_crl: Option<PathBuf>,
    /// JSON object that maps the nodes' subject alternative names to `node` [env: DISTKV_TLS_IDENTITIES]
    #[arg(long, value_name = "FILE")]
    tls_identities: Option<PathBuf>,
    /// Name that the nodes' certificates must have, for tunnels and load balancers [env: DISTKV_TLS_SERVER_NAME]
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Authenticate by token instead of by certificate; the flag is visible in the process list [env: DISTKV_TOKEN]
    #[arg(long, conflicts_with = "token_file")]
    token: Option<String>,
    /// Read the token from this file [env: DISTKV_TOKEN_FILE]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

#[derive(Args)]
pub struct SecretSource {
    /// Read the cluster's secret from this file (for `health`, - is stdin); it gives full access [env: DISTKV_SECRET_FILE]
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// The secret itself; the flag is visible in the process list [env: DISTKV_SECRET]
    #[arg(long, conflicts_with = "secret_file", allow_hyphen_values = true)]
    secret: Option<String>,
}

impl SecretSource {
    /// Copies a flag, or else the variables, to a client's settings.
    ///
    /// # Errors
    /// As [`Settings::set`].
    pub fn apply(&self, settings: &mut Settings) -> Result<()> {
        let (text, file) = text_or_file("secret", &self.secret, &self.secret_file)?;
        settings.set_some("secret", text)?;
        settings.set_some("secret_file", file)
    }
}

/// The values of the flags `NAME` and `NAME_file`. Either one overrides both variables.
fn text_or_file(
    name: &str,
    text: &Option<String>,
    file: &Option<PathBuf>,
) -> Result<(Option<String>, Option<PathBuf>)> {
    if text.is_some() || file.is_some() {
        return Ok((text.clone(), file.clone()));
    }
    Ok((text_variable(name)?, environment::get(&format!("{name}_file"))?.map(PathBuf::from)))
}

fn text_variable(name: &str) -> Result<Option<String>> {
    Ok(environment::get(name)?.map(|text| text.to_string_lossy().into_owned()))
}

impl Credentials {
    /// Resolves `--secret-file -`, for a command that has no other use for its input.
    ///
    /// # Errors
    /// `InvalidArgument` if the input is unreadable.
    pub fn read_secret_from_stdin(&mut self) -> Result<()> {
        if self.secret.secret_file.take_if(|file| file.as_os_str() == "-").is_some() {
            let text = io::read_to_string(io::stdin().take(SECRET_BYTES)).map_err(|cause| {
                let message = "cannot read the secret from the standard input; give it as text";
                Error::new(Kind::InvalidArgument, message).because(cause)
            })?;
            self.secret.secret = Some(text);
        }
        Ok(())
    }

    /// Copies the flags, or else their environment variables, to a client's settings.
    ///
    /// # Errors
    /// `InvalidArgument` if the token file is unreadable, a variable is empty, or both token variables are set.
    pub fn apply(&self, settings: &mut Settings) -> Result<()> {
        for (name, flag) in [
            ("tls_dir", &self.tls_dir),
            ("tls_ca", &self.tls_ca),
            ("tls_cert", &self.tls_cert),
            ("tls_key", &self.tls_key),
            ("tls_crl", &self.tls_crl),
            ("tls_identities", &self.tls_identities),
        ] {
            let path = match flag {
                Some(path) => Some(path.clone()),
                None => environment::get(name)?.map(PathBuf::from),
            };
            settings.set_some(name, path)?;
        }
        for (name, flag) in
            [("cluster_name", &self.cluster_name), ("tls_server_name", &self.tls_server_name)]
        {
            let text = match flag {
                Some(text) => Some(text.clone()),
                None => text_variable(name)?,
            };
            settings.set_some(name, text)?;
        }
        // The flags of a certificate override the variables of a secret.
        let has_certificate = self.tls_dir.is_some() || self.tls_cert.is_some();
        if !has_certificate || self.secret.secret.is_some() || self.secret.secret_file.is_some() {
            self.secret.apply(settings)?;
        }
        settings.set_some("token", self.token()?)
    }

    fn token(&self) -> Result<Option<String>> {
        match text_or_file("token", &self.token, &self.token_file)? {
            (token, None) => Ok(token),
            (None, Some(file)) => read_token(&path::expand(file)).map(Some),
            (Some(_), Some(_)) => Err(Error::new(
                Kind::InvalidArgument,
                "both DISTKV_TOKEN and DISTKV_TOKEN_FILE are set; unset one",
            )),
        }
    }
}

fn read_token(path: &Path) -> Result<String> {
    match File::open(path).and_then(|file| io::read_to_string(file.take(TOKEN_FILE_BYTES))) {
        Ok(text) => Ok(text.trim_start_matches('\u{feff}').trim().to_owned()),
        Err(cause) if path.to_string_lossy().starts_with("dkv_") => {
            let message = "cannot read the token file, whose name looks like a token; use --token";
            Err(Error::new(Kind::InvalidArgument, message).because(cause))
        }
        Err(cause) if path.to_string_lossy().starts_with("dks_") => {
            let message =
                "cannot read the token file, whose name looks like a secret; use --secret";
            Err(Error::new(Kind::InvalidArgument, message).because(cause))
        }
        Err(cause) => Err(bad_file(path, "cannot read the token file").because(cause)),
    }
}

/// A usage error without the arguments that may be credentials, as after `--secret $(cat LIST)`.
pub fn redact(mut error: String, arguments: &[OsString]) -> String {
    let texts = || arguments.iter().skip(1).map(|argument| argument.to_string_lossy());
    let has_secret = texts().any(|text| text == "--secret" || text.starts_with("--secret="));
    for text in texts().filter(|text| text.len() >= 32) {
        if (has_secret && !text.starts_with("--")) || text.contains("dks_") || text.contains("dkv_")
        {
            // clap quotes either an argument or the value in it.
            let value = text.split_once('=').filter(|_| text.starts_with("--"));
            error = error.replace(value.map_or(&*text, |parts| parts.1), "(not shown)");
        }
    }
    error
}
