//! Loads the PEM files and reloads them when they change.
//!
//! The files replace those in use only as a set that works: the key matches, the chain is valid under the CA bundle, and
//! a node's certificate names its advertised host. They may therefore be replaced one by one, in any order.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{Resumption, WebPkiServerVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};

use super::identities::Identities;
use super::pem::{bad, certificates, invalid, read, separated};
use super::revocation::Revocations;
use super::server_name;
use super::verifier::{Verifier, expiry};
use crate::types::access::Principal;
use crate::types::config::TlsConfig;
use crate::types::{Error, Kind, Result};

const POLL: Duration = Duration::from_secs(1);
/// The longest time between two checks of an open connection, in case the wall clock is set.
const RECHECK_SECONDS: u64 = 600;

/// The certificates of one node or client.
pub struct Certificates {
    files: Files,
    current: watch::Sender<Arc<Loaded>>,
    reload_failed: AtomicBool,
    /// False for a client whose certificate comes from a CA that only the nodes trust.
    check_own_chain: bool,
}

struct Files {
    ca: PathBuf,
    /// The certificate and its key.
    own: Option<(PathBuf, PathBuf)>,
    /// A node's advertised host.
    host: Option<ServerName<'static>>,
    server_name: Option<ServerName<'static>>,
    crl: OptionalFile,
    identities: OptionalFile,
}

/// A file that must exist only if its own setting names it.
struct OptionalFile {
    path: PathBuf,
    required: bool,
}

impl OptionalFile {
    fn read(&self) -> Result<Option<Vec<u8>>> {
        let absent = !self.required && matches!(self.path.try_exists(), Ok(false));
        (!absent).then(|| read(&self.path)).transpose()
    }
}

#[derive(PartialEq)]
struct Contents {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
    crl: Option<Vec<u8>>,
    identities: Option<Vec<u8>>,
}

/// One version of the files.
pub(super) struct Loaded {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Option<Arc<ServerConfig>>,
    pub(super) verifier: Arc<Verifier>,
    revocations: Revocations,
    contents: Contents,
    chain: Vec<CertificateDer<'static>>,
    ca_expiry: Option<u64>,
}

impl Certificates {
    /// Loads the files of a client, or of the node at `address`. `None` if TLS is off.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file and its problem.
    pub async fn load(
        config: &TlsConfig,
        address: Option<&str>,
    ) -> Result<Option<Arc<Certificates>>> {
        if !config.is_enabled() {
            return Ok(None);
        }
        let (config, address) = (config.clone(), address.map(str::to_owned));
        let loaded =
            tokio::task::spawn_blocking(move || Certificates::read(config, address.as_deref()));
        loaded
            .await
            .map_err(|error| {
                Error::internal("loading the TLS files was interrupted").because(error)
            })?
            .map(Some)
    }

    /// The blocking form of [`load`](Certificates::load), for a configuration that enables TLS.
    pub(crate) fn read(config: TlsConfig, address: Option<&str>) -> Result<Arc<Certificates>> {
        let files = Files::of(config, address.map(server_name).transpose()?)?;
        let loaded = files.parse(files.read()?)?;
        let check_own_chain = loaded.verifier.identify(&loaded.chain).is_ok();
        let current = watch::Sender::new(Arc::new(loaded));
        Ok(Arc::new(Certificates {
            files,
            current,
            check_own_chain,
            reload_failed: AtomicBool::new(false),
        }))
    }

    /// When the own chain and the first of the trusted CAs expire, in seconds since 1970.
    pub fn expiry(&self) -> (Option<u64>, Option<u64>) {
        let current = self.current();
        (current.chain.iter().filter_map(expiry).min(), current.ca_expiry)
    }

    /// Whether the files on disk were rejected, so that older ones are in use.
    pub fn reload_failed(&self) -> bool {
        self.reload_failed.load(Ordering::Relaxed)
    }

    pub(super) fn current(&self) -> Arc<Loaded> {
        self.current.borrow().clone()
    }

    /// The name that the certificate of the node at an address must have.
    pub(super) fn server_name(&self, address: &str) -> Result<ServerName<'static>> {
        self.files.server_name.clone().map_or_else(|| server_name(address), Ok)
    }

    /// Whether a peer may have a certificate for its host in place of that name, as between nodes.
    pub(super) fn also_accepts_host(&self) -> bool {
        self.files.host.is_some() && self.files.server_name.is_some()
    }

    /// Returns when a peer's chain is no longer valid for this principal.
    pub(super) async fn invalidated(&self, chain: &[CertificateDer<'_>], principal: &Principal) {
        let mut changes = self.current.subscribe();
        while self.current().verifier.identify(chain).is_ok_and(|now| now == *principal) {
            let left = chain
                .iter()
                .filter_map(|link| expiry(link)?.checked_sub(UnixTime::now().as_secs()))
                .min();
            let wait = Duration::from_secs(left.unwrap_or(0).clamp(1, RECHECK_SECONDS));
            drop(tokio::time::timeout(wait, changes.changed()).await);
        }
    }

    /// Polls the files until it is dropped.
    pub(in crate::rpc) async fn watch(self: Arc<Self>) {
        let mut logged = None;
        loop {
            tokio::time::sleep(POLL).await;
            let this = self.clone();
            let Ok(reloaded) = tokio::task::spawn_blocking(move || this.reload()).await else {
                continue;
            };
            self.reload_failed.store(reloaded.is_err(), Ordering::Relaxed);
            let before = std::mem::replace(
                &mut logged,
                reloaded.as_ref().err().map(|error| error.message().to_owned()),
            );
            if let Err(error) = reloaded
                && logged != before
            {
                tracing::warn!(%error, "the changed TLS files were rejected; the previous ones stay in use");
            }
        }
    }

    fn reload(&self) -> Result<()> {
        let contents = self.files.read()?;
        if contents != self.current().contents {
            let loaded = self.files.parse(contents)?;
            loaded.revocations.check_replaces(&self.current().revocations, &self.files.crl.path)?;
            if self.check_own_chain {
                loaded.verifier.identify(&loaded.chain)?;
            }
            self.current.send_replace(Arc::new(loaded));
            tracing::info!("reloaded the TLS files");
        }
        Ok(())
    }
}

impl Files {
    fn of(config: TlsConfig, host: Option<ServerName<'static>>) -> Result<Files> {
        let in_dir = |name| config.dir.as_ref().map(|dir| dir.join(name));
        let incomplete = |what| {
            Error::new(
                Kind::InvalidArgument,
                format!("the TLS settings are incomplete; set tls_dir, or {what}"),
            )
        };
        let ca = config.ca.or(in_dir("ca.crt")).ok_or_else(|| incomplete("tls_ca"))?;
        let optional = host.is_none() && config.cert.is_none() && config.key.is_none();
        let own = config.cert.or(in_dir("tls.crt")).zip(config.key.or(in_dir("tls.key")));
        let own = match optional {
            true => own.filter(|(cert, key)| cert.exists() || key.exists()),
            false => Some(own.ok_or_else(|| incomplete("both tls_cert and tls_key"))?),
        };
        let file = |set: Option<PathBuf>, name| OptionalFile {
            required: set.is_some(),
            path: set.or(in_dir(name)).unwrap_or_default(),
        };
        let (crl, identities) =
            (file(config.crl, "ca.crl"), file(config.identities, "identities.json"));
        let server_name = config.server_name.map(ServerName::try_from);
        let server_name = server_name.transpose().map_err(|_| {
            let message = "tls_server_name must be a DNS name or an IP address, without a port";
            Error::new(Kind::InvalidArgument, message)
        })?;
        Ok(Files { ca, own, host, server_name, crl, identities })
    }

    fn read(&self) -> Result<Contents> {
        let ca = read(&self.ca)?;
        let (cert, key) = match &self.own {
            Some((cert, key)) => (read(cert)?, read(key)?),
            None => Default::default(),
        };
        Ok(Contents { ca, cert, key, crl: self.crl.read()?, identities: self.identities.read()? })
    }

    fn parse(&self, contents: Contents) -> Result<Loaded> {
        let Contents { ca: ca_pem, cert: cert_pem, key: key_pem, crl, identities } = &contents;
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; docs/security.md states that limit"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let (authorities, mut roots) = (certificates(&self.ca, ca_pem)?, RootCertStore::empty());
        let ca_expiry = authorities.iter().filter_map(expiry).min();
        let revocations = Revocations::parse(&self.crl.path, crl.as_deref(), &authorities)?;
        let identities = Identities::parse(&self.identities.path, identities.as_deref())?;
        const BAD_CA: &str = "the CA bundle holds an unusable certificate";
        authorities.into_iter().try_for_each(|ca| roots.add(ca)).map_err(bad(&self.ca, BAD_CA))?;
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        // A CA without a CRL has revoked nothing.
        let clients =
            clients.with_crls(revocations.lists.clone()).allow_unknown_revocation_status();
        const BAD_CRL: &str = "a CRL must be a complete X.509 v2 list with a number and a next update; with openssl, set crlnumber";
        let chains = clients.build().map_err(bad(&self.crl.path, BAD_CRL))?;
        let verifier = Arc::new(Verifier { chains, identities });
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider.clone())
            .build()
            .map_err(bad(&self.ca, BAD_CA))?;
        let unsupported = |error| Error::internal("TLS cannot be set up").because(error);
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(unsupported)?
            .with_webpki_verifier(servers.clone());

        let (mut chain, mut server) = (Vec::new(), None);
        let mut client = match &self.own {
            None => client.with_no_client_auth(),
            Some((cert_file, key_file)) => {
                chain = certificates(cert_file, cert_pem)?;
                // Without the cause, which may quote the file.
                let key = PrivateKeyDer::from_pem_slice(&separated(key_pem)).map_err(|_| invalid(key_file, "the file holds no unencrypted PEM private key; convert it with `openssl pkey`"))?;
                const BAD_PAIR: &str = "the certificate must be X.509 v3 and match its key (RSA of 2048 bits or more, P-256, P-384 or Ed25519)";
                if let Some((host, (leaf, rest))) = self.host.as_ref().zip(chain.split_first()) {
                    let verify =
                        |name| servers.verify_server_cert(leaf, rest, name, &[], UnixTime::now());
                    let verified = verify(host)
                        .or_else(|error| self.server_name.as_ref().map_or(Err(error), verify));
                    verified.map_err(bad(cert_file, "a node's certificate must be current, come from a CA in the bundle and name the advertised host or tls_server_name; see `distkv certs node`"))?;
                    if verifier
                        .identify(&chain)
                        .map_err(bad(cert_file, "peers would refuse this node"))?
                        != Principal::Node
                    {
                        return Err(invalid(
                            cert_file,
                            "this is not a node certificate; its subject needs CN=node or OU=distkv-node, unless tls_identities maps it to `node`",
                        ));
                    }
                    let builder = ServerConfig::builder_with_provider(provider)
                        .with_safe_default_protocol_versions()
                        .map_err(unsupported)?;
                    let mut config = builder
                        .with_client_cert_verifier(verifier.clone())
                        .with_single_cert(chain.clone(), key.clone_key())
                        .map_err(bad(cert_file, BAD_PAIR))?;
                    config.alpn_protocols = vec![b"h2".to_vec()];
                    // A resumed session would keep a certificate that has been replaced.
                    config.session_storage = Arc::new(NoServerSessionStorage {});
                    server = Some(Arc::new(config));
                }
                client
                    .with_client_auth_cert(chain.clone(), key)
                    .map_err(bad(cert_file, BAD_PAIR))?
            }
        };
        client.alpn_protocols = vec![b"h2".to_vec()];
        client.resumption = Resumption::disabled();
        Ok(Loaded {
            client: Arc::new(client),
            server,
            verifier,
            revocations,
            contents,
            chain,
            ca_expiry,
        })
    }
}
