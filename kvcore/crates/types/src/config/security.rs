//! TLS settings.

use std::path::PathBuf;

use super::secret::Secrets;

/// The secret or the PEM files of a node or client. TLS is on if any field is set. Changed files are reloaded within 2 s.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct TlsConfig {
    /// A directory with `ca.crt`, `tls.crt` and `tls.key`. The other fields override its files.
    pub dir: Option<PathBuf>,
    /// The trusted CA certificates.
    pub ca: Option<PathBuf>,
    /// This node's or client's certificate, followed by any intermediates. A client with a token needs none.
    pub cert: Option<PathBuf>,
    /// Its private key, unencrypted.
    pub key: Option<PathBuf>,
    /// Certificate revocation lists. Default: `ca.crl` in the directory, once it exists.
    pub crl: Option<PathBuf>,
    /// A JSON object that maps subject alternative names to users. Default: `identities.json` in the directory, if it exists.
    pub identities: Option<PathBuf>,
    /// The name that nodes' certificates must have. Default: the host that is connected to.
    pub server_name: Option<String>,
    /// A file with the cluster's secret, in place of `dir`, `cert` and `key`. With several, the first identifies this
    /// process, and all are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<PathBuf>,
    /// The same as text, from the setting `secret`.
    #[serde(skip)]
    #[doc(hidden)]
    pub secret: Option<Secrets>,
}

impl TlsConfig {
    /// Uses the files in a directory.
    pub fn in_dir(dir: impl Into<PathBuf>) -> TlsConfig {
        TlsConfig { dir: Some(dir.into()), ..TlsConfig::default() }
    }

    /// Whether TLS is on.
    pub fn is_enabled(&self) -> bool {
        *self != TlsConfig::default()
    }

    /// The paths that are set.
    #[doc(hidden)]
    pub fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [
            &mut self.dir,
            &mut self.ca,
            &mut self.cert,
            &mut self.key,
            &mut self.crl,
            &mut self.identities,
            &mut self.secret_file,
        ]
        .into_iter()
        .flatten()
    }
}
