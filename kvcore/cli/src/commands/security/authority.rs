//! Loads a CA, made by `distkv certs ca` or another tool, and signs certificates with it.

use std::path::{Path, PathBuf};

use kvcore::api::Result;
use rcgen::{CertificateParams, Issuer, KeyPair};
use x509_parser::certificate::X509Certificate;
use x509_parser::pem::Pem;

use super::pem_files::{self, CA_CERT, CA_KEY};
use crate::errors::bad_file;
use crate::output::report;

const MALFORMED: &str = "the file must hold only complete PEM certificates";

/// The contents of a CA directory.
pub struct Authority {
    /// The text of `ca.crt`, which holds several certificates during a rotation.
    pub bundle: String,
    bundle_file: PathBuf,
    key: Vec<u8>,
}

/// A new certificate.
pub struct Signed {
    pub pem: String,
    /// The certificate of the CA that signed it, in DER.
    issuer: Vec<u8>,
}

impl Signed {
    /// Whether a PEM bundle holds the CA that signed it.
    pub fn is_trusted_by(&self, bundle: &str) -> bool {
        // A block may follow a byte order mark, or the end of another on the same line.
        bundle.split("-----BEGIN ").skip(1).any(|block| {
            x509_parser::pem::parse_x509_pem(format!("-----BEGIN {block}").as_bytes())
                .is_ok_and(|(_, block)| block.contents == self.issuer)
        })
    }
}

impl Authority {
    pub fn read(dir: &Path) -> Result<Authority> {
        let bundle_file = dir.join(CA_CERT);
        let key_file = dir.join(CA_KEY);
        let bundle = pem_files::read(&bundle_file)?;
        if bundle.contains("PRIVATE KEY") {
            return Err(bad_file(
                &bundle_file,
                "the CA bundle is copied to every node and client; remove the private key from it",
            ));
        }
        let text = pem_files::read(&key_file)?;
        let key = Pem::iter_from_buffer(text.as_bytes())
            .map_while(|block| block.ok())
            .find(|block| {
                block.label.ends_with("PRIVATE KEY") && !block.label.contains("ENCRYPTED")
            })
            .ok_or_else(|| {
                bad_file(
                    &key_file,
                    "the file holds no unencrypted PEM private key; convert it with `openssl pkey`",
                )
            })?;
        Ok(Authority { bundle, bundle_file, key: key.contents })
    }

    /// Issues a PEM certificate for `subject_key`, under the certificate in the bundle that matches the CA's key.
    pub fn sign(&self, mut params: CertificateParams, subject_key: &KeyPair) -> Result<Signed> {
        let refused = |problem: &str| bad_file(&self.bundle_file, problem);
        let (block, key) = self.signer()?;
        let der = block.contents.as_slice();
        let ca = block.parse_x509().map_err(|_| refused(MALFORMED))?;
        if !ca.is_ca() {
            return Err(refused(
                "the certificate lacks CA:TRUE; create a CA with `distkv certs ca`",
            ));
        }
        if !ca.validity().is_valid() {
            return Err(refused(
                "the CA has expired or is not valid yet; check the clock, or create a new CA",
            ));
        }
        let expiry = ca.validity().not_after.to_datetime();
        if params.not_after > expiry {
            report::warn(&format!("the certificate expires with its CA, on {}", expiry.date()));
            params.not_after = expiry;
        }
        let certificate = Issuer::from_ca_cert_der(&der.into(), key)
            .and_then(|issuer| params.signed_by(subject_key, &issuer))
            .map_err(|cause| refused("cannot sign with this CA; use openssl").because(cause))?;
        // rcgen keeps one attribute of each type, and a changed issuer name would break the chain.
        let chains = x509_parser::parse_x509_certificate(certificate.der())
            .is_ok_and(|(_, issued)| issued.issuer().as_raw() == ca.subject().as_raw());
        if !chains {
            return Err(refused(
                "cannot sign with a CA whose subject repeats an attribute; use openssl",
            ));
        }
        Ok(Signed { pem: certificate.pem(), issuer: der.to_vec() })
    }

    /// The certificate in the bundle that matches the CA's key, and that key.
    pub fn signer(&self) -> Result<(Pem, KeyPair)> {
        let refused = |problem: &str| bad_file(&self.bundle_file, problem);
        let malformed = || refused(MALFORMED);
        let blocks: Option<Vec<Pem>> =
            Pem::iter_from_buffer(self.bundle.as_bytes()).map(|block| block.ok()).collect();
        let blocks = blocks.filter(|blocks| !blocks.is_empty()).ok_or_else(malformed)?;
        let mut matching = Vec::new();
        for block in &blocks {
            let ca = block.parse_x509().map_err(|_| malformed())?;
            if let Some(key) = self.key_of(&ca) {
                matching.push((block, ca, key));
            }
        }
        let (block, _, key) = matching
            .into_iter()
            .max_by_key(|(_, ca, _)| (ca.validity().is_valid(), ca.validity().not_after.timestamp()))
            .ok_or_else(|| refused("no certificate matches ca.key; supply the CA's own key (P-256, P-384, Ed25519, or RSA of 2048 to 4096 bits)"))?;
        Ok((block.clone(), key))
    }

    /// The CA's key, if it belongs to this certificate.
    fn key_of(&self, ca: &X509Certificate<'_>) -> Option<KeyPair> {
        let public = ca.public_key();
        let key = KeyPair::try_from(self.key.as_slice())
            .ok()
            .or_else(|| KeyPair::try_from(to_pkcs8(&self.key, public.raw)?.as_slice()).ok())?;
        (*key.public_key_raw() == *public.subject_public_key.data).then_some(key)
    }
}

/// Wraps a SEC1 or PKCS#1 key, such as that of `openssl ecparam -genkey`, in the PKCS#8 that rcgen needs.
fn to_pkcs8(key: &[u8], public_key_info: &[u8]) -> Option<Vec<u8>> {
    let (algorithm, _public_key) = yasna::parse_der(public_key_info, |reader| {
        reader.read_sequence(|fields| Ok((fields.next().read_der()?, fields.next().read_der()?)))
    })
    .ok()?;
    Some(yasna::construct_der(|writer| {
        writer.write_sequence(|fields| {
            fields.next().write_u8(0);
            fields.next().write_der(&algorithm);
            fields.next().write_bytes(key);
        });
    }))
}
