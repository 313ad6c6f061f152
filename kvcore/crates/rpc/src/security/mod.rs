//! Transport security: authenticates the peer of a connection. Authorization is left to the node.
//!
//! - `certificates` loads and reloads what `files` parses; `verifier` checks a peer's chain against that.
//! - `secret` derives the certificates from a secret instead, and `server_chains` chooses those for a client.
//! - `pem` reads the files, and `identities` maps SANs to users.
//! - `crl` parses revocation lists, `revocation` applies them, and `remembered` saves them for a restart.
//! - `host_key` authenticates the processes of a shared store. For other local clients, `os_user` finds the socket's owner.
//!
//! Invariants: the server of a TLS connection has a node certificate for the dialed host; a token is neither sent nor
//! accepted without TLS; a connection ends once its peer's certificate expires or is revoked, or its CA is no longer trusted.

mod certificates;
mod crl;
mod files;
mod host_key;
mod identities;
mod os_user;
mod pem;
mod remembered;
mod revocation;
mod secret;
mod server_chains;
mod verifier;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use kvcore_runtime::spawn_blocking;
use kvcore_types::access::{Principal, TokenHash};
use kvcore_types::{Error, Kind, Result};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::{TlsAcceptor, TlsConnector, rustls};

pub use self::certificates::Certificates;
pub use self::host_key::HostKey;
pub use self::host_key::HostKeys;
use self::os_user::OsUser;
pub use self::secret::secret_ca_bundle;

/// The first byte of a TLS handshake. An HTTP/2 preface starts with `P`.
const TLS_HANDSHAKE: u8 = 0x16;

/// The security settings of a process. The default is plaintext.
#[derive(Clone, Default)]
pub struct Security {
    /// The certificates, if TLS is on.
    pub tls: Option<Arc<Certificates>>,
    /// Whether plaintext is accepted and dialed although TLS is on.
    pub allow_plaintext: bool,
    /// Whether plaintext is accepted only from this process's OS user and root.
    pub same_user_only: bool,
    /// Whether plaintext is sent only to processes of this OS user and root.
    pub same_user_server: bool,
    /// For a process that may belong to a shared store.
    pub host_keys: Option<HostKeys>,
    /// A client's token.
    pub token: Option<Arc<str>>,
    /// Held while an OS user or a key is looked up, so that connections occupy one blocking thread at most.
    pub lookup: Arc<tokio::sync::Mutex<()>>,
}

/// A plaintext or TLS stream.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// The other side of a connection.
pub(super) struct Remote {
    principal: Result<Principal>,
    /// For a TLS connection: our certificates, and the peer's chain.
    tls: Option<(Arc<Certificates>, Vec<CertificateDer<'static>>)>,
}

impl Security {
    /// Whether callers have to authenticate.
    pub(super) fn is_restricted(&self) -> bool {
        self.tls.is_some() || self.same_user_only
    }

    /// Authenticates the client of an accepted connection. On failure it stays open, so that requests get the reason.
    pub(super) async fn accept(
        &self,
        mut stream: impl Stream,
        first_byte: u8,
        local: SocketAddr,
        peer: SocketAddr,
    ) -> io::Result<(Box<dyn Stream>, Remote)> {
        let principal = match &self.tls {
            Some(tls) if first_byte == TLS_HANDSHAKE => {
                let config =
                    tls.current().loaded.server.clone().ok_or(io::ErrorKind::Unsupported)?;
                let stream = TlsAcceptor::from(config).accept(stream).await?;
                let remote = Remote::of(tls, stream.get_ref().1);
                return Ok((Box::new(stream), remote));
            }
            Some(tls) if !self.allow_plaintext => Err(unauthenticated(match tls.has_secret() {
                true => {
                    "the node requires TLS; connect with its secret (secret_file, --secret-file), or with tls_ca and a token"
                }
                false => "the node requires TLS; connect with tls_dir (--tls-dir)",
            })),
            _ if first_byte == host_key::MARKER => {
                let key = self.host_key(None).await.ok_or(io::ErrorKind::PermissionDenied)?;
                key.accept(&mut stream, (peer, local)).await?;
                Ok(Principal::Trusted)
            }
            _ if self.same_user_only => match os_user::find(&self.lookup, local, peer).await? {
                OsUser::Trusted => Ok(Principal::Trusted),
                OsUser::Other => Err(Error::new(
                    Kind::PermissionDenied,
                    "without TLS the node serves only the OS user that runs it, and root; give it a secret (secret_file), or same_user_only=false to give every local user full access",
                )),
                OsUser::Unknown => Err(Error::new(
                    Kind::PermissionDenied,
                    "without TLS the node serves only the OS user that runs it, and cannot identify the user of this connection; give it a secret (secret_file), or same_user_only=false to give every local user full access",
                )),
                // Nobody would read a refusal, and it must not be audited as a denial.
                OsUser::Gone => return Err(io::ErrorKind::ConnectionAborted.into()),
            },
            _ => Ok(Principal::Trusted),
        };
        Ok((Box::new(stream), Remote { principal, tls: None }))
    }

    /// Secures a connection to a node. `connect` is called again to fall back to plaintext, where that is allowed.
    pub(super) async fn connect<S: Stream, F: Future<Output = Result<S>>>(
        &self,
        address: &str,
        mut connect: impl FnMut() -> F,
    ) -> Result<(Box<dyn Stream>, Remote)> {
        if let Some(tls) = &self.tls {
            let connector = TlsConnector::from(tls.current().loaded.client.clone());
            let (name, other_names) = tls.server_names(address)?;
            let mut connected = connector.connect(name, connect().await?).await;
            for name in other_names {
                if connected.is_err() {
                    connected = connector.connect(name, connect().await?).await.or(connected);
                }
            }
            let error = match connected {
                Ok(stream) => {
                    let remote = Remote::of(tls, stream.get_ref().1);
                    if remote.principal(None)? != Principal::Node {
                        return Err(unauthenticated(
                            "the server's certificate is not a node certificate",
                        ));
                    }
                    return Ok((Box::new(stream), remote));
                }
                Err(error) => error,
            };
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            if let Some(rustls::Error::InvalidCertificate(_)) = cause {
                return Err(unauthenticated(match tls.has_secret() {
                    true => "the node has another secret, or certificate files; give both sides the same secret",
                    false => "the node's certificate was rejected; check the CA bundle and the host name, or set tls_server_name",
                })
                .because(error));
            }
            if !self.allow_plaintext {
                if let Some(rustls::Error::InvalidMessage(_)) = cause {
                    return Err(unauthenticated(
                        "the node does not use TLS; enable it there, or connect without it",
                    ));
                }
                return Err(Error::new(
                    Kind::Unavailable,
                    "the TLS handshake failed; check that the node uses TLS",
                )
                .because(error));
            }
        }
        Ok((Box::new(connect().await?), Remote { principal: Ok(Principal::Trusted), tls: None }))
    }

    async fn host_key(&self, address: Option<String>) -> Option<HostKey> {
        let read = self.host_keys.clone()?;
        let permit = self.lookup.clone().lock_owned().await;
        let reading = spawn_blocking(move || {
            let _permit = permit;
            read(address.as_deref())
        });
        reading.await.ok()?
    }

    /// Authenticates both sides of a plaintext connection to the host of a shared store. False if there is no key for it.
    pub(super) async fn authenticate_host(
        &self,
        stream: &mut impl Stream,
        address: &str,
        endpoints: (SocketAddr, SocketAddr),
    ) -> io::Result<bool> {
        let Some(key) = self.host_key(Some(address.into())).await else { return Ok(false) };
        key.connect(stream, endpoints).await.map(|()| true)
    }

    /// Checks the owner of a plaintext server that has accepted the connection between these addresses.
    pub(super) async fn check_server(
        &self,
        endpoints: Option<(SocketAddr, SocketAddr)>,
    ) -> Result<()> {
        let Some((local, peer)) = endpoints.filter(|_| self.same_user_server) else {
            return Ok(());
        };
        match os_user::find(&self.lookup, local, peer).await {
            Ok(OsUser::Trusted) => Ok(()),
            Ok(OsUser::Other) => {
                Err(Error::new(Kind::Unavailable, "another OS user listens at the address"))
            }
            Ok(OsUser::Unknown | OsUser::Gone) => Err(Error::new(
                Kind::Unavailable,
                "cannot identify the OS user that listens at the address",
            )),
            Err(error) => Err(Error::new(
                Kind::Unavailable,
                "cannot look up the OS user that listens at the address",
            )
            .because(error)),
        }
    }
}

impl Remote {
    fn of(tls: &Arc<Certificates>, connection: &rustls::CommonState) -> Remote {
        let chain = connection.peer_certificates().unwrap_or_default().to_vec();
        Remote { principal: tls.current().identify(&chain), tls: Some((tls.clone(), chain)) }
    }

    /// Whether the connection uses TLS.
    pub(super) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The principal of a request with this `authorization` header.
    pub(super) fn principal(&self, authorization: Option<&[u8]>) -> Result<Principal> {
        let principal = self.principal.as_ref().map_err(Error::duplicate)?;
        let Some(header) = authorization else { return Ok(principal.clone()) };
        if !self.is_encrypted() {
            // Other values are ignored here, since a proxy in front of a plaintext node may have its own.
            let is_token =
                header.get("bearer ".len()..).is_some_and(|token| token.starts_with(b"dkv_"));
            return if is_token {
                Err(unauthenticated("tokens are accepted only over TLS"))
            } else {
                Ok(principal.clone())
            };
        }
        match header.split_at_checked("bearer ".len()) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case(b"bearer ") => {
                Ok(Principal::Token(TokenHash::of(token.trim_ascii())))
            }
            _ => Err(unauthenticated("the authorization header must be `Bearer TOKEN`")),
        }
    }

    /// Returns when a certificate that was valid at the handshake no longer is.
    pub(super) async fn invalidated(&self) {
        match (&self.tls, &self.principal) {
            (Some((tls, chain)), Ok(principal)) if !chain.is_empty() => {
                tls.invalidated(chain, principal).await
            }
            _ => std::future::pending().await,
        }
    }
}

/// The host of `host:port`, as certificates name it.
fn server_name(address: &str) -> Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).map_err(|_| {
        Error::invalid_argument("TLS needs a valid host name or IP address")
            .with("address", address)
    })
}

fn unauthenticated(message: &str) -> Error {
    Error::new(Kind::Unauthenticated, message)
}
