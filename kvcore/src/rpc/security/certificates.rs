//! Loads the PEM files and reloads them when they change.
//!
//! The files replace those in use only as a set that works: the key matches, the chain is valid under the CA bundle, and
//! a node's certificate names its advertised host. They may therefore be replaced one by one, in any order.
//! The revocation lists are reloaded independently of that set.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{Resumption, WebPkiServerVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};

use super::crl::Crl;
use super::identities::Identities;
use super::pem::{certificates, invalid, invalid_because, read, separate_sections};
use super::remembered::RememberedFile;
use super::revocation::Revocations;
use super::server_name;
use super::verifier::{Verifier, expiry};
use crate::tasks::spawn_blocking;
use crate::types::access::Principal;
use crate::types::config::TlsConfig;
use crate::types::os::as_process;
use crate::types::{Error, Result};

const POLL: Duration = Duration::from_secs(1);
/// The longest time between two checks of an open connection, in case the wall clock is set.
const RECHECK_SECONDS: u64 = 600;

/// The certificates of one node or client.
pub struct Certificates {
    files: Files,
    current: watch::Sender<Current>,
    reloading: Mutex<ReloadState>,
    rejection: watch::Sender<Option<String>>,
    /// False for a client whose certificate comes from a CA that only the nodes trust.
    check_own_chain: bool,
}

/// State kept between reloads.
struct ReloadState {
    /// The contents of the CRL file when it was last usable.
    crl: Option<Vec<u8>>,
    /// Only a node with a data directory has one.
    remembered: Option<RememberedFile>,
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
        let absent = !self.required && matches!(as_process(|| self.path.try_exists()), Ok(false));
        (!absent).then(|| read(&self.path)).transpose()
    }
}

#[derive(PartialEq)]
struct Contents {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
    identities: Option<Vec<u8>>,
}

/// One version of the files, without the CRL file.
pub(super) struct Loaded {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Option<Arc<ServerConfig>>,
    verifier: Arc<Verifier>,
    contents: Contents,
    chain: Vec<CertificateDer<'static>>,
    authorities: Vec<CertificateDer<'static>>,
}

/// The certificates and revocation lists in use.
#[derive(Clone)]
pub(super) struct Current {
    pub(super) loaded: Arc<Loaded>,
    revocations: Arc<Revocations>,
}

impl Current {
    /// The holder of a chain that is valid now and not revoked.
    pub(super) fn identify(&self, chain: &[CertificateDer<'_>]) -> Result<Principal> {
        self.loaded.verifier.identify(chain, &self.revocations)
    }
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
        Certificates::load_remembering(config, address, None).await
    }

    /// As [`load`](Certificates::load). The revocation lists are also saved in the file `remembered`, and those that it
    /// holds stay in force.
    pub(crate) async fn load_remembering(
        config: &TlsConfig,
        address: Option<&str>,
        remembered: Option<PathBuf>,
    ) -> Result<Option<Arc<Certificates>>> {
        if !config.is_enabled() {
            return Ok(None);
        }
        let (config, address) = (config.clone(), address.map(str::to_owned));
        spawn_blocking(move || Certificates::open(config, address.as_deref(), remembered))
            .await
            .map_err(|error| {
                Error::internal("loading the TLS files was interrupted").because(error)
            })?
            .map(Some)
    }

    /// The blocking form of [`load`](Certificates::load), for a configuration that enables TLS.
    pub(crate) fn read(config: TlsConfig, address: Option<&str>) -> Result<Arc<Certificates>> {
        Certificates::open(config, address, None)
    }

    fn open(
        config: TlsConfig,
        address: Option<&str>,
        remembered: Option<PathBuf>,
    ) -> Result<Arc<Certificates>> {
        let files = Files::of(config, address.map(server_name).transpose()?)?;
        let (contents, crl) = (files.read()?, files.crl.read()?);
        let remembered = remembered.map(RememberedFile::open).transpose()?;
        let saved = remembered.as_ref().map(|file| file.saved.clone()).unwrap_or_default();
        let current = files.parse(contents, files.lists(crl.as_deref())?, saved.clone())?;
        if files.host.is_some() {
            // An unknown CA's list may have overwritten the right one. That of a former CA is merely left over.
            current.revocations.check_signers(&files.crl.path, &saved)?;
        }
        let this = Certificates {
            files,
            check_own_chain: current.identify(&current.loaded.chain).is_ok(),
            current: watch::Sender::new(current),
            reloading: Mutex::new(ReloadState { crl, remembered }),
            rejection: watch::Sender::new(None),
        };
        let checked = this.save_and_check(&mut this.reloading.lock());
        this.report(checked);
        Ok(Arc::new(this))
    }

    /// When this process's chain and the first of the trusted CAs expire, in seconds since 1970.
    pub fn expiry(&self) -> (Option<u64>, Option<u64>) {
        let loaded = self.current().loaded;
        let earliest = |all: &[CertificateDer<'_>]| all.iter().filter_map(expiry).min();
        (earliest(&loaded.chain), earliest(&loaded.authorities))
    }

    /// How many certificates are revoked here.
    pub fn revoked(&self) -> u64 {
        self.current().revocations.count
    }

    /// Whether a file on disk was rejected or needs repair.
    pub fn reload_failed(&self) -> bool {
        self.rejection.borrow().is_some()
    }

    /// The problem with the files on disk, including the path and the remedy.
    pub fn rejection(&self) -> Option<String> {
        self.rejection.borrow().clone()
    }

    pub(super) fn current(&self) -> Current {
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
        while self.current().identify(chain).is_ok_and(|now| now == *principal) {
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
        loop {
            tokio::time::sleep(POLL).await;
            let this = self.clone();
            let reloaded = spawn_blocking(move || this.reload()).await;
            self.report(reloaded.unwrap_or_else(|interrupted| interrupted.resume()));
        }
    }

    /// Publishes the outcome of a load, and logs each new problem once.
    fn report(&self, outcome: Result<()>) {
        let problem = outcome.as_ref().err();
        // The cause may hold the current time.
        let before = self.rejection.send_replace(problem.map(Error::to_string));
        if let Some(error) = problem
            && !before.is_some_and(|before| before.starts_with(error.message()))
        {
            tracing::warn!(%error, "TLS files were rejected or need repair; the last usable ones stay in use");
        }
    }

    /// Uses whatever is usable, and returns the first problem.
    fn reload(&self) -> Result<()> {
        let mut state = self.reloading.lock();
        let (old, contents, crl) = (self.current(), self.files.read(), self.files.crl.read());
        let changed = contents.map(|it| Some(it).filter(|it| *it != old.loaded.contents));
        let same_crl = crl.as_ref().is_ok_and(|crl| *crl == state.crl);
        if same_crl && matches!(changed, Ok(None)) && !self.reload_failed() {
            return Ok(());
        }

        let mut installed = old.revocations.installed.clone();
        let listed = crl.and_then(|crl| {
            if !same_crl {
                installed = self.files.lists(crl.as_deref())?;
                state.crl = crl;
            }
            Ok(())
        });
        let remembered = old.revocations.remembered.clone();
        let revocations = Revocations::new(&old.loaded.authorities, installed, remembered);
        let mut new = Current { loaded: old.loaded.clone(), revocations: Arc::new(revocations) };

        let replaced = changed.and_then(|changed| {
            let Some(contents) = changed else { return Ok(()) };
            let lists = &new.revocations;
            let parsed =
                self.files.parse(contents, lists.installed.clone(), lists.remembered.clone())?;
            if self.check_own_chain {
                parsed.identify(&parsed.loaded.chain)?;
            }
            new = parsed;
            Ok(())
        });
        if !Arc::ptr_eq(&new.loaded, &old.loaded) || new.revocations != old.revocations {
            self.current.send_replace(new);
            tracing::info!("reloaded the TLS files");
        }
        let checked = self.save_and_check(&mut state);
        replaced.and(listed).and(checked)
    }

    /// Saves the CRLs in force, and reports problems that need repair but do not block a reload.
    fn save_and_check(&self, state: &mut ReloadState) -> Result<()> {
        let Current { loaded, revocations } = self.current();
        state.remembered.iter_mut().try_for_each(|file| file.save(&revocations.remembered))?;
        if let Some((cert_file, _)) = &self.files.own {
            revocations
                .check(&loaded.chain)
                .map_err(invalid_because(cert_file, "peers refuse this certificate"))?;
        }
        revocations.check_installed(&self.files.crl.path)
    }
}

impl Files {
    fn of(config: TlsConfig, host: Option<ServerName<'static>>) -> Result<Files> {
        let in_dir = |name| config.dir.as_ref().map(|dir| dir.join(name));
        let incomplete = |what| {
            Error::invalid_argument(format!(
                "the TLS settings are incomplete; set tls_dir, or {what}"
            ))
        };
        let ca = config.ca.or(in_dir("ca.crt")).ok_or_else(|| incomplete("tls_ca"))?;
        let optional = host.is_none() && config.cert.is_none() && config.key.is_none();
        let own = config.cert.or(in_dir("tls.crt")).zip(config.key.or(in_dir("tls.key")));
        let own = match optional {
            true => own.filter(|(cert, key)| as_process(|| cert.exists() || key.exists())),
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
            Error::invalid_argument(message)
        })?;
        Ok(Files { ca, own, host, server_name, crl, identities })
    }

    fn read(&self) -> Result<Contents> {
        let ca = read(&self.ca)?;
        let (cert, key) = match &self.own {
            Some((cert, key)) => (read(cert)?, read(key)?),
            None => Default::default(),
        };
        Ok(Contents { ca, cert, key, identities: self.identities.read()? })
    }

    fn lists(&self, crl: Option<&[u8]>) -> Result<Vec<Arc<Crl>>> {
        crl.map_or(Ok(Vec::new()), |contents| Crl::parse_all(&self.crl.path, contents))
    }

    fn parse(
        &self,
        contents: Contents,
        installed: Vec<Arc<Crl>>,
        remembered: Vec<Arc<Crl>>,
    ) -> Result<Current> {
        let Contents { ca: ca_pem, cert: cert_pem, key: key_pem, identities } = &contents;
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; docs/security.md states that limit"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let (authorities, mut roots) = (certificates(&self.ca, ca_pem)?, RootCertStore::empty());
        let revocations = Arc::new(Revocations::new(&authorities, installed, remembered));
        let identities = Identities::parse(&self.identities.path, identities.as_deref())?;
        const BAD_CA: &str = "the CA bundle holds an unusable certificate";
        authorities
            .iter()
            .try_for_each(|ca| roots.add(ca.clone()))
            .map_err(invalid_because(&self.ca, BAD_CA))?;
        let roots = Arc::new(roots);
        let chains = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(invalid_because(&self.ca, BAD_CA))?;
        let verifier = Arc::new(Verifier { chains, identities });
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider.clone())
            .build()
            .map_err(invalid_because(&self.ca, BAD_CA))?;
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
                let key = PrivateKeyDer::from_pem_slice(&separate_sections(key_pem)).map_err(|_| invalid(key_file, "the file holds no unencrypted PEM private key; convert it with `openssl pkey`"))?;
                const BAD_PAIR: &str = "the certificate must be X.509 v3 and match its key (RSA of 2048 bits or more, P-256, P-384 or Ed25519)";
                if let Some((host, (leaf, rest))) = self.host.as_ref().zip(chain.split_first()) {
                    let verify =
                        |name| servers.verify_server_cert(leaf, rest, name, &[], UnixTime::now());
                    let verified = verify(host)
                        .or_else(|error| self.server_name.as_ref().map_or(Err(error), verify));
                    verified.map_err(invalid_because(cert_file, "a node's certificate must be current, come from a CA in the bundle and name the advertised host or tls_server_name; see `distkv certs node`"))?;
                    if verifier
                        .identify(&chain, &revocations)
                        .map_err(invalid_because(cert_file, "peers would refuse this node"))?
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
                        .map_err(invalid_because(cert_file, BAD_PAIR))?;
                    config.alpn_protocols = vec![b"h2".to_vec()];
                    // A resumed session would keep a certificate that has been replaced.
                    config.session_storage = Arc::new(NoServerSessionStorage {});
                    server = Some(Arc::new(config));
                }
                client
                    .with_client_auth_cert(chain.clone(), key)
                    .map_err(invalid_because(cert_file, BAD_PAIR))?
            }
        };
        client.alpn_protocols = vec![b"h2".to_vec()];
        client.resumption = Resumption::disabled();
        let client = Arc::new(client);
        let loaded = Arc::new(Loaded { client, server, verifier, contents, chain, authorities });
        Ok(Current { loaded, revocations })
    }
}

#[cfg(test)]
#[path = "certificates_test.rs"]
mod tests;
