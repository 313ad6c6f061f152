//! Derives certificates from a secret: an Ed25519 CA that all its holders share, and a P-256 key for this process.
//!
//! The derivation and the CA's subject are part of the wire protocol (`docs/wire.md`). No certificate expires, so
//! the clocks do not matter.

use std::path::{Path, PathBuf};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::hkdf::{HKDF_SHA256, Salt};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use x509_parser::parse_x509_certificate;
use xxhash_rust::xxh3::xxh3_64;

use super::pem::{invalid_because, read_file};
use crate::types::access::{NODE_USER, hex};
use crate::types::config::{Secrets, TlsConfig, may_be_secret};
use crate::types::os::as_process;
use crate::types::{Error, Result};

/// The name in every certificate from a secret.
pub(super) const SERVER_NAME: &str = "distkv";
/// Followed by a part of the key, because verifiers look an issuer up by its subject.
const CA_NAME: &str = "distkv secret CA ";
const SALT: &[u8] = b"distkv secret 1";
const INFO: &[u8] = b"Ed25519 CA key";
/// The PKCS#8 encoding of an Ed25519 key, up to its seed (RFC 8410, section 7).
const PKCS8_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Where a process gets its secrets.
pub(super) enum Source {
    Text(Secrets),
    File(PathBuf),
}

/// The credentials of one process.
pub(super) struct Issued {
    /// The CA of each secret.
    pub(super) authorities: Vec<CertificateDer<'static>>,
    /// A hash of their public keys.
    pub(super) hash: u64,
    /// A node certificate from the first one.
    pub(super) certificate: CertificateDer<'static>,
    pub(super) key: PrivateKeyDer<'static>,
}

impl Source {
    /// `None` if the settings have no secret. Blocks.
    pub(super) fn of(config: &TlsConfig) -> Result<Option<Source>> {
        // A secret in base64 may have slashes too, but names no directory.
        let names_file = |it: &Secrets| {
            let path = Path::new(it.0.trim());
            let parent = path.parent().filter(|it| it.file_name().is_some());
            as_process(|| path.is_file() || parent.is_some_and(Path::is_dir))
        };
        Err(Error::invalid_argument(match (&config.secret, &config.secret_file) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => "both secret and secret_file are set; keep one",
            _ if config.dir.is_some() || config.cert.is_some() || config.key.is_some() => {
                "a secret (also from DISTKV_SECRET or DISTKV_SECRET_FILE) replaces tls_dir, tls_cert and tls_key; remove it or them. To trust a CA beside a secret, set tls_ca"
            }
            (Some(text), None) if names_file(text) => {
                "secret is the path of a file; set secret_file instead"
            }
            (Some(text), None) => return Ok(Some(Source::Text(text.clone()))),
            (None, Some(path)) => return Ok(Some(Source::File(path.clone()))),
        }))
    }

    /// The current secrets, which are valid. Blocks.
    pub(super) fn read(&self) -> Result<Secrets> {
        let path = match self {
            Source::Text(secrets) => return secrets.list().map(|_| secrets.clone()),
            Source::File(path) => path,
        };
        let bytes = read_file(path).map_err(|cause| match as_process(|| may_be_secret(path)) {
            true => Error::invalid_argument(
                "cannot read secret_file, whose value is not shown in case it is the secret; give the path of a file",
            )
            .because(cause),
            false => invalid_because(path, "cannot read secret_file")(cause),
        })?;
        let secrets = Secrets(String::from_utf8_lossy(&bytes).into_owned());
        secrets.list().map_err(|error| error.with("file", path.display()))?;
        Ok(secrets)
    }
}

/// Issues a certificate for [`SERVER_NAME`], and for other names that gRPC clients may dial.
pub(super) fn issue<'a>(
    secrets: &Secrets,
    other_names: impl Iterator<Item = &'a ServerName<'static>>,
) -> Result<Issued> {
    let authorities = authorities(secrets)?;
    let issuer = authorities.first().ok_or_else(|| Error::internal("there is no secret"))?;
    let mut names = vec![SERVER_NAME.to_owned()];
    names.extend(other_names.map(|it| it.to_str().trim_end_matches('.').to_owned()));
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, NODE_USER);
    (params.is_ca, params.key_usages) = (IsCa::ExplicitNoCa, vec![DigitalSignature]);
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let keys = Vec::from_iter(authorities.iter().map(|it| it.key().public_key_raw()));
    Ok(Issued {
        hash: xxh3_64(&keys.concat()),
        certificate: params.signed_by(&key, issuer).map_err(failed)?.into(),
        authorities: authorities.iter().map(|it| it.der().clone()).collect(),
        key: PrivateKeyDer::Pkcs8(key.serialize_der().into()),
    })
}

/// The CA certificates of the secrets in these settings, as PEM. Blocks.
///
/// # Errors
/// `InvalidArgument` without a usable secret.
pub(crate) fn secret_ca_bundle(config: &TlsConfig) -> Result<String> {
    let source = Source::of(config)?.ok_or_else(|| {
        Error::invalid_argument("there is no secret; set secret_file (--secret-file)")
    })?;
    Ok(authorities(&source.read()?)?.iter().map(CertifiedIssuer::pem).collect())
}

/// Whether a certificate names the CA of a secret as its issuer. This is no proof of that.
pub(super) fn is_from_secret(certificate: &CertificateDer<'_>) -> bool {
    parse_x509_certificate(certificate).is_ok_and(|(_, it)| {
        let mut names = it.issuer().iter_common_name();
        names.any(|name| name.as_str().is_ok_and(|name| name.starts_with(CA_NAME)))
    })
}

fn authorities(secrets: &Secrets) -> Result<Vec<CertifiedIssuer<'static, KeyPair>>> {
    secrets.list()?.into_iter().map(authority).collect()
}

fn authority(secret: &str) -> Result<CertifiedIssuer<'static, KeyPair>> {
    let (extracted, mut seed) = (Salt::new(HKDF_SHA256, SALT).extract(secret.as_bytes()), [0; 32]);
    (extracted.expand(&[INFO], HKDF_SHA256).and_then(|it| it.fill(&mut seed)))
        .map_err(|_| Error::internal("cannot derive a key from the secret"))?;
    let encoded = [PKCS8_HEADER, &seed].concat().into();
    let key =
        KeyPair::from_pkcs8_der_and_sign_algo(&encoded, &rcgen::PKCS_ED25519).map_err(failed)?;
    let id = hex(key.public_key_raw().get(..8).unwrap_or_default());
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, format!("{CA_NAME}{id}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign];
    CertifiedIssuer::self_signed(params, key).map_err(failed)
}

fn failed(cause: rcgen::Error) -> Error {
    Error::internal("cannot issue a certificate from the secret").because(cause)
}
