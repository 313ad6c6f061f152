//! The options of a thin client.

use std::fmt;
use std::time::Duration;

use kvcore_types::config::{SECRET_PREFIX, TlsConfig, cluster_name};
use kvcore_types::{Error, Limits, Result};

/// The options of a client. End a literal with `..ClientOptions::default()`, because any release may add fields.
#[derive(Clone)]
pub struct ClientOptions {
    /// Default timeout of calls, capped at a day. Default: 5 s.
    pub timeout: Duration,
    /// Total timeout for connecting. Default: 5 s.
    pub connect_timeout: Duration,
    /// Limits. Default: the highest allowed.
    pub limits: Limits,
    /// The secret or the TLS files. Default: plaintext without authentication.
    pub tls: TlsConfig,
    /// A user's token. It takes precedence over the certificate's identity. Default: none.
    pub token: Option<String>,
    /// Refuse nodes that have another [`cluster_name`](crate::api::NodeConfig::cluster_name). Default: none.
    pub cluster_name: Option<String>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        ClientOptions {
            timeout: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(5),
            limits: Limits::default(),
            tls: TlsConfig::default(),
            token: None,
            cluster_name: None,
        }
    }
}

impl ClientOptions {
    /// Checks what a client of a cluster presents to it.
    pub(in crate::api) fn validate_credentials(&self) -> Result<()> {
        self.cluster_name.as_deref().map_or(Ok(()), cluster_name::validate)?;
        let Some(token) = &self.token else { return Ok(()) };
        if token.trim().starts_with(SECRET_PREFIX) {
            return Err(Error::invalid_argument(
                "the token is a secret; set secret or secret_file instead",
            ));
        }
        if !self.tls.is_enabled() {
            return Err(Error::invalid_argument(
                "a token is only sent over TLS; set tls_ca or tls_dir",
            ));
        }
        if !(1..=256).contains(&token.trim().len())
            || !token.trim().bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(Error::invalid_argument(
                "the token is malformed; use the output of `distkv token create`",
            ));
        }
        Ok(())
    }
}

/// Leaves out the token.
impl fmt::Debug for ClientOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientOptions")
            .field("timeout", &self.timeout)
            .field("connect_timeout", &self.connect_timeout)
            .field("limits", &self.limits)
            .field("tls", &self.tls)
            .field("cluster_name", &self.cluster_name)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_not_printed() {
        let options = ClientOptions { token: Some("hunter2".into()), ..ClientOptions::default() };
        assert!(!format!("{options:?}").contains("hunter2"));
    }
}
