//! Reads one version of a process's secret or PEM files, and turns it into TLS configurations.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvcore_runtime::os::as_process;
use kvcore_types::access::Principal;
use kvcore_types::config::{Secrets, TlsConfig};
use kvcore_types::{Error, Result};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{Resumption, WebPkiServerVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};

use super::crl::Crl;
use super::identities::Identities;
use super::pem::{certificates, invalid, invalid_because, read, separate_sections};
use super::revocation::Revocations;
use super::secret::{self, Source, is_from_secret};
use super::server_chains::ServerChains;
use super::verifier::Verifier;

/// Stands for a file in errors about the certificates from a secret.
const DERIVED: &str = "(derived from the secret)";

pub(super) struct Files {
    pub(super) secret: Option<Source>,
    /// Optional only beside a secret.
    ca: Option<PathBuf>,
    /// The certificate and its key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
    /// A node's advertised host.
    pub(super) host: Option<ServerName<'static>>,
    pub(super) server_name: Option<ServerName<'static>>,
    pub(super) crl: OptionalFile,
    identities: OptionalFile,
}

/// A file that must exist only if its own setting names it.
pub(super) struct OptionalFile {
    pub(super) path: PathBuf,
    required: bool,
}

impl OptionalFile {
    pub(super) fn read(&self) -> Result<Option<Vec<u8>>> {
        let absent = !self.required && matches!(as_process(|| self.path.try_exists()), Ok(false));
        (!absent).then(|| read(&self.path)).transpose()
    }
}

#[derive(PartialEq)]
pub(super) struct Contents {
    secrets: Option<Secrets>,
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
    pub(super) contents: Contents,
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) authorities: Vec<CertificateDer<'static>>,
    /// Whether some of those CAs come from a secret, and whether some do not.
    pub(super) trusts_secret: bool,
    pub(super) trusts_files: bool,
    /// Identifies the list of secrets; 0 without one.
    pub(super) secrets_hash: u64,
}

/// The certificates and revocation lists in use.
#[derive(Clone)]
pub(super) struct Current {
    pub(super) loaded: Arc<Loaded>,
    pub(super) revocations: Arc<Revocations>,
}

impl Current {
    /// The holder of a chain that is valid now and not revoked.
    pub(super) fn identify(&self, chain: &[CertificateDer<'_>]) -> Result<Principal> {
        self.loaded.verifier.identify(chain, &self.revocations)
    }
}

impl Files {
    pub(super) fn of(config: TlsConfig, host: Option<ServerName<'static>>) -> Result<Files> {
        let secret = Source::of(&config)?;
        let in_dir = |name| config.dir.as_ref().map(|dir| dir.join(name));
        let incomplete = |what| {
            Error::invalid_argument(format!(
                "the TLS settings are incomplete; set tls_dir, or {what}"
            ))
        };
        let ca = config.ca.or(in_dir("ca.crt"));
        if ca.is_none() && secret.is_none() {
            return Err(incomplete("tls_ca"));
        }
        let optional =
            secret.is_some() || (host.is_none() && config.cert.is_none() && config.key.is_none());
        let own = config.cert.or(in_dir("tls.crt")).zip(config.key.or(in_dir("tls.key")));
        let own = match optional {
            true => own.filter(|(cert, key)| as_process(|| cert.exists() || key.exists())),
            false => Some(own.ok_or_else(|| incomplete("both tls_cert and tls_key"))?),
        };
        let file = |set: Option<PathBuf>, name| OptionalFile {
            required: set.is_some(),
            path: set.or(in_dir(name)).unwrap_or_default(),
        };
        let crl = file(config.crl, "ca.crl");
        let identities = file(config.identities, "identities.json");
        let server_name = config.server_name.map(ServerName::try_from);
        let server_name = server_name.transpose().map_err(|_| {
            let message = "tls_server_name must be a DNS name or an IP address, without a port";
            Error::invalid_argument(message)
        })?;
        Ok(Files { secret, ca, own, host, server_name, crl, identities })
    }

    pub(super) fn read(&self) -> Result<Contents> {
        let secrets = self.secret.as_ref().map(Source::read).transpose()?;
        let ca = self.ca.as_deref().map(read).transpose()?.unwrap_or_default();
        let (cert, key) = match &self.own {
            Some((cert, key)) => (read(cert)?, read(key)?),
            None => Default::default(),
        };
        Ok(Contents { secrets, ca, cert, key, identities: self.identities.read()? })
    }

    pub(super) fn lists(&self, crl: Option<&[u8]>) -> Result<Vec<Arc<Crl>>> {
        crl.map_or(Ok(Vec::new()), |contents| Crl::parse_all(&self.crl.path, contents))
    }

    pub(super) fn parse(
        &self,
        contents: Contents,
        installed: Vec<Arc<Crl>>,
        remembered: Vec<Arc<Crl>>,
    ) -> Result<Current> {
        let Contents { secrets, ca: ca_pem, cert: cert_pem, key: key_pem, identities } = &contents;
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; docs/reference/security.md states that limit"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let ca_file = self.ca.as_deref().unwrap_or(Path::new(DERIVED));
        let listed = self.ca.as_ref().map(|file| certificates(file, ca_pem)).transpose()?;
        let mut authorities = listed.unwrap_or_default();
        let mut roots = RootCertStore::empty();
        let mut secrets_hash = 0;
        let mut p256_chain = None;
        let own = match (secrets, &self.own) {
            (Some(secrets), _) => {
                let issued = secret::issue(secrets, self.host.iter().chain(&self.server_name))?;
                authorities.extend(issued.authorities);
                secrets_hash = issued.hash;
                p256_chain = Some(issued.p256_chain);
                Some((Path::new(DERIVED), vec![issued.certificate], issued.key))
            }
            (None, Some((cert_file, key_file))) => {
                let chain = certificates(cert_file, cert_pem)?;
                // Without the cause, which may quote the file.
                let key = PrivateKeyDer::from_pem_slice(&separate_sections(key_pem)).map_err(|_| invalid(key_file, "the file holds no unencrypted PEM private key; convert it with `openssl pkey`"))?;
                Some((cert_file.as_path(), chain, key))
            }
            (None, None) => None,
        };
        let revocations = Arc::new(Revocations::new(&authorities, installed, remembered));
        let identities = Identities::parse(&self.identities.path, identities.as_deref())?;
        const BAD_CA: &str = "the CA bundle holds an unusable certificate";
        authorities
            .iter()
            .try_for_each(|ca| roots.add(ca.clone()))
            .map_err(invalid_because(ca_file, BAD_CA))?;
        let roots = Arc::new(roots);
        let chains = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(invalid_because(ca_file, BAD_CA))?;
        let verifier = Arc::new(Verifier { chains, identities });
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider.clone())
            .build()
            .map_err(invalid_because(ca_file, BAD_CA))?;
        let unsupported = |error| Error::internal("TLS cannot be set up").because(error);
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(unsupported)?
            .with_webpki_verifier(servers.clone());

        let mut chain = Vec::new();
        let mut server = None;
        let mut client = match own {
            None => client.with_no_client_auth(),
            Some((cert_file, own_chain, key)) => {
                chain = own_chain;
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
                    let direct = CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider)
                        .map_err(invalid_because(cert_file, BAD_PAIR))?;
                    let builder = ServerConfig::builder_with_provider(provider)
                        .with_safe_default_protocol_versions()
                        .map_err(unsupported)?;
                    let mut config = builder
                        .with_client_cert_verifier(verifier.clone())
                        .with_cert_resolver(Arc::new(ServerChains::new(direct, p256_chain)));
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
        let loaded = Arc::new(Loaded {
            trusts_secret: authorities.iter().any(is_from_secret),
            trusts_files: !authorities.iter().all(is_from_secret),
            secrets_hash,
            client,
            server,
            verifier,
            contents,
            chain,
            authorities,
        });
        Ok(Current { loaded, revocations })
    }
}
