//! Derives certificates from a secret: an Ed25519 CA that all its holders share, and a P-256 key for this process.
//! For clients that lack Ed25519, the CA has an intermediate with a P-256 key.
//!
//! The derivations and the subjects are part of the wire protocol (`docs/internals/wire.md`). No certificate expires, so
//! the clocks do not matter.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kvcore_runtime::os::as_process;
use kvcore_types::access::{NODE_USER, hex};
use kvcore_types::config::{Secrets, TlsConfig, may_be_secret};
use kvcore_types::{Error, Result};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use x509_parser::parse_x509_certificate;
use xxhash_rust::xxh3::xxh3_64;

use super::pem::{invalid_because, read_file};

/// The name in every certificate from a secret.
pub(super) const SERVER_NAME: &str = "distkv";
/// Followed by a part of the key, because verifiers look an issuer up by its subject.
const CA_NAME: &str = "distkv secret CA ";
const SALT: &[u8] = b"distkv secret 1";
const CA_INFO: &[u8] = b"Ed25519 CA key";
const INTERMEDIATE_INFO: &[u8] = b"P-256 CA key";
/// The PKCS#8 encoding of an Ed25519 key, up to its seed (RFC 8410, section 7).
const PKCS8_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

type Authority = CertifiedIssuer<'static, KeyPair>;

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
    /// The same from that CA's intermediate, followed by the intermediate.
    pub(super) p256_chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

impl Source {
    /// `None` if the settings have no secret. Blocks.
    pub(super) fn of(config: &TlsConfig) -> Result<Option<Source>> {
        // A secret in base64 may have slashes too, but names no directory.
        let names_file = |secrets: &Secrets| {
            let path = Path::new(secrets.0.trim());
            let parent = path.parent().filter(|parent| parent.file_name().is_some());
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
        let bytes = as_process(|| locate(path)).and_then(|file| read_file(&file));
        let bytes = bytes.map_err(|cause| match as_process(|| may_be_secret(path)) {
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

/// The file at `path`, or the only one in the directory there, as which Kubernetes mounts a Secret. It is looked up for
/// each read, since a new version may name it differently. Blocks.
fn locate(path: &Path) -> io::Result<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // The kubelet keeps the versions of a Secret under names that begin with dots.
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if !is_hidden && entry.path().is_file() {
            files.push(entry.path());
        }
    }
    match files.as_slice() {
        [file] => Ok(file.clone()),
        [] => Err(io::Error::other(
            "it is a directory without a regular file; put the secret's file in it",
        )),
        several => Err(io::Error::other(format!(
            "it is a directory with {} regular files; give the path of the one with the secret",
            several.len()
        ))),
    }
}

/// Issues a certificate for [`SERVER_NAME`], and for other names that gRPC clients may dial.
pub(super) fn issue<'a>(
    secrets: &Secrets,
    other_names: impl Iterator<Item = &'a ServerName<'static>>,
) -> Result<Issued> {
    let list = secrets.list()?;
    let authorities: Vec<_> = list.iter().copied().map(authority).collect::<Result<_>>()?;
    let first = list.first().zip(authorities.first());
    let (secret, issuer) = first.ok_or_else(|| Error::internal("there is no secret"))?;
    let intermediate = intermediate(secret, issuer)?;
    let mut names = vec![SERVER_NAME.to_owned()];
    names.extend(other_names.map(|name| name.to_str().trim_end_matches('.').to_owned()));
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, NODE_USER);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![DigitalSignature];
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let keys = Vec::from_iter(authorities.iter().map(|authority| authority.key().public_key_raw()));
    Ok(Issued {
        hash: xxh3_64(&keys.concat()),
        certificate: params.signed_by(&key, issuer).map_err(failed)?.into(),
        p256_chain: vec![
            params.signed_by(&key, &intermediate).map_err(failed)?.into(),
            intermediate.der().clone(),
        ],
        authorities: authorities.iter().map(|authority| authority.der().clone()).collect(),
        key: PrivateKeyDer::Pkcs8(key.serialize_der().into()),
    })
}

/// The CA certificate and the intermediate of each secret in these settings, as PEM. Blocks.
///
/// # Errors
/// `InvalidArgument` without a usable secret.
pub fn secret_ca_bundle(config: &TlsConfig) -> Result<String> {
    let source = Source::of(config)?.ok_or_else(|| {
        Error::invalid_argument("there is no secret; set secret_file (--secret-file)")
    })?;
    let secrets = source.read()?;
    let mut bundle = String::new();
    for secret in secrets.list()? {
        let authority = authority(secret)?;
        bundle.push_str(&authority.pem());
        bundle.push_str(&intermediate(secret, &authority)?.pem());
    }
    Ok(bundle)
}

/// Whether a certificate names the CA of a secret as its issuer. This is no proof of that.
pub(super) fn is_from_secret(certificate: &CertificateDer<'_>) -> bool {
    parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| {
        let mut names = parsed.issuer().iter_common_name();
        names.any(|name| name.as_str().is_ok_and(|name| name.starts_with(CA_NAME)))
    })
}

fn authority(secret: &str) -> Result<Authority> {
    let encoded = [PKCS8_HEADER, &derive(secret, CA_INFO)?].concat().into();
    let key =
        KeyPair::from_pkcs8_der_and_sign_algo(&encoded, &rcgen::PKCS_ED25519).map_err(failed)?;
    let params = authority_params(format!("{CA_NAME}{}", key_id(&key)));
    CertifiedIssuer::self_signed(params, key).map_err(failed)
}

/// A CA with a P-256 key, signed by the secret's `authority`. A client may trust either of the two.
///
/// The authority allows no intermediates, except for those with its own name (RFC 5280, section 4.2.1.9). But gRPC for
/// Java keeps only one trusted certificate for each spelling of a name. So this name has a second space, which X.509
/// ignores when it compares names (section 7.1).
fn intermediate(secret: &str, authority: &Authority) -> Result<Authority> {
    let mut params = authority_params(format!("{CA_NAME} {}", key_id(authority.key())));
    // Without it the certificate would pass for a self-signed one.
    params.use_authority_key_identifier_extension = true;
    CertifiedIssuer::signed_by(params, p256_key(secret)?, authority).map_err(failed)
}

fn authority_params(name: String) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign];
    params
}

fn key_id(key: &KeyPair) -> String {
    hex(key.public_key_raw().get(..8).unwrap_or_default())
}

fn p256_key(secret: &str) -> Result<KeyPair> {
    let mut scalar = derive(secret, INTERMEDIATE_INFO)?;
    // This keeps it below the order of the curve.
    let [highest, ..] = &mut scalar;
    *highest &= 0x7f;
    // Only the key comes from these bytes. Signatures get their nonces from the system.
    #[expect(deprecated, reason = "ring has no other way to compute the public key of a scalar")]
    let source = ring::test::rand::FixedSliceRandom { bytes: &scalar };
    let encoded = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &source)
        .map_err(|_| cannot_derive())?;
    KeyPair::from_pkcs8_der_and_sign_algo(&encoded.as_ref().into(), &rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(failed)
}

fn derive(secret: &str, info: &[u8]) -> Result<[u8; 32]> {
    let extracted = Salt::new(HKDF_SHA256, SALT).extract(secret.as_bytes());
    let mut bytes = [0; 32];
    (extracted.expand(&[info], HKDF_SHA256).and_then(|output| output.fill(&mut bytes)))
        .map_err(|_| cannot_derive())?;
    Ok(bytes)
}

fn cannot_derive() -> Error {
    Error::internal("cannot derive a key from the secret")
}

fn failed(cause: rcgen::Error) -> Error {
    Error::internal("cannot issue a certificate from the secret").because(cause)
}

#[cfg(test)]
#[path = "secret_test.rs"]
mod tests;
