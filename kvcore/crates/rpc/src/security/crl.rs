//! One certificate revocation list (CRL), and the formats of a file of them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kvcore_types::Result;
use tokio_rustls::rustls::pki_types::CertificateRevocationListDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;
use x509_parser::parse_x509_crl;

use super::pem::{invalid, separate_sections};

const MALFORMED: &str =
    "the file must hold complete CRLs in PEM, or one in DER; `distkv certs crl` writes one";
/// The bytes that fill a line of PEM.
const LINE_BYTES: usize = 48;

/// A CRL. Every entry applies, whatever the list's next-update time and distribution point.
pub(super) struct Crl {
    der: Vec<u8>,
    issuer: Vec<u8>,
    number: Option<BigUint>,
    /// When it was issued, in seconds since 1970.
    issued: i64,
    serials: BTreeSet<BigUint>,
    /// A public key that is known to verify the list, which saves parsing it again.
    signer: OnceLock<Vec<u8>>,
}

impl PartialEq for Crl {
    fn eq(&self, other: &Crl) -> bool {
        self.der == other.der
    }
}

impl Crl {
    /// The lists in a file.
    pub(super) fn parse_all(path: &Path, contents: &[u8]) -> Result<Vec<Arc<Crl>>> {
        let sections: Vec<_> =
            CertificateRevocationListDer::pem_slice_iter(&separate_sections(contents))
                .collect::<Result<_, _>>()
                .map_err(|_| invalid(path, MALFORMED))?;
        if sections.is_empty() {
            return Ok(vec![Crl::parse(path, contents)?]);
        }
        sections.iter().map(|der| Crl::parse(path, der)).collect()
    }

    fn parse(path: &Path, der: &[u8]) -> Result<Arc<Crl>> {
        let Ok(([], list)) = parse_x509_crl(der) else { return Err(invalid(path, MALFORMED)) };
        // A delta list omits earlier entries, and the entries of an indirect one belong to other CAs.
        let unsupported =
            list.extensions().iter().any(|extension| match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(point) => point.indirect_crl,
                _ => extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR,
            });
        if unsupported {
            let problem = "delta and indirect CRLs are not supported; use the CA's complete list";
            return Err(invalid(path, problem));
        }
        Ok(Arc::new(Crl {
            der: der.to_vec(),
            issuer: list.issuer().as_raw().to_vec(),
            number: list.crl_number().cloned(),
            issued: list.last_update().timestamp(),
            serials: list
                .iter_revoked_certificates()
                .map(|revoked| revoked.serial().clone())
                .collect(),
            signer: OnceLock::new(),
        }))
    }

    pub(super) fn pem(&self) -> String {
        let lines: Vec<_> =
            self.der.chunks(LINE_BYTES).map(|chunk| STANDARD.encode(chunk)).collect();
        format!("-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\n", lines.join("\n"))
    }

    /// Whether the list has a certificate's issuer name and serial number. Another CA may have the same name.
    pub(super) fn matches(&self, certificate: &X509Certificate<'_>) -> bool {
        certificate.issuer().as_raw() == self.issuer && self.serials.contains(&certificate.serial)
    }

    /// The issuer name and serial number of each revoked certificate.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], &BigUint)> {
        self.serials.iter().map(|serial| (self.issuer.as_slice(), serial))
    }

    pub(super) fn is_signed_by(&self, ca: &X509Certificate<'_>) -> bool {
        let key = ca.public_key();
        if ca.subject().as_raw() != self.issuer {
            return false;
        }
        if self.signer.get().is_some_and(|known| known == key.raw) {
            return true;
        }
        let signed =
            parse_x509_crl(&self.der).is_ok_and(|(_, list)| list.verify_signature(key).is_ok());
        if signed {
            self.signer.get_or_init(|| key.raw.to_vec());
        }
        signed
    }

    /// Whether this makes another list of its CA unnecessary. To drop entries it needs both a higher number and a later
    /// date, since a CA that has lost its list, or a copy of the CA, uses numbers again.
    pub(super) fn replaces(&self, other: &Crl) -> bool {
        self.number > other.number && self.issued > other.issued
            || self.number >= other.number && self.serials.is_superset(&other.serials)
    }
}
