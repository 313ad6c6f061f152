//! Decides which certificates are revoked, so that no wrong file can undo a revocation.
//!
//! Two sets of lists apply: those in the CRL file, and the newest that each trusted CA was ever seen to have. The second
//! set outlives a CA's place in the bundle, because the CA may return, or stay trusted as an intermediate.
//!
//! webpki's check is not used. It takes the first list with the issuer's name, even if another CA of that name signed it,
//! skips a list whose distribution point differs from the certificate's, and never checks a CA in the bundle.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use kvcore_types::Result;
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;

use super::crl::Crl;
use super::pem::{invalid, rejected};

/// Bounds the signatures that one peer can have checked. webpki accepts no path of more than 7 certificates.
const MAX_CHAIN: usize = 16;

/// The lists in force under one CA bundle.
#[derive(PartialEq)]
pub(super) struct Revocations {
    authorities: Vec<CertificateDer<'static>>,
    /// The lists in the last readable version of the CRL file.
    pub(super) installed: Vec<Arc<Crl>>,
    /// The newest lists of all CAs that are or were in the bundle.
    pub(super) remembered: Vec<Arc<Crl>>,
    /// The CAs in the bundle that are revoked, or descend from one that is.
    revoked_cas: Vec<CertificateDer<'static>>,
    /// How many certificates the lists revoke, without the remembered ones of CAs that have left the bundle.
    pub(super) count: u64,
}

impl Revocations {
    /// Adds the `installed` lists of the CAs in the bundle to those `remembered` so far.
    pub(super) fn new(
        authorities: &[CertificateDer<'static>],
        installed: Vec<Arc<Crl>>,
        mut remembered: Vec<Arc<Crl>>,
    ) -> Revocations {
        let cas = parse(authorities);
        for list in &installed {
            if let Some(ca) = cas.iter().find(|ca| list.is_signed_by(ca))
                && !remembered.iter().any(|old| old.is_signed_by(ca) && old.replaces(list))
            {
                remembered.retain(|old| !(old.is_signed_by(ca) && list.replaces(old)));
                remembered.push(list.clone());
            }
        }
        let trusted = remembered.iter().filter(|list| cas.iter().any(|ca| list.is_signed_by(ca)));
        let entries = installed.iter().chain(trusted).flat_map(|list| list.entries());
        let authorities = authorities.to_vec();
        let count = BTreeSet::from_iter(entries).len() as u64;
        let mut this =
            Revocations { authorities, installed, remembered, revoked_cas: Vec::new(), count };
        this.revoked_cas = this.find_revoked(&cas);
        this
    }

    /// A CA that has several certificates in the bundle is revoked once all of them are.
    fn find_revoked(&self, cas: &[X509Certificate<'_>]) -> Vec<CertificateDer<'static>> {
        let mut revoked: Vec<&X509Certificate<'_>> = Vec::new();
        while let Some(next) = cas.iter().find(|ca| {
            !revoked.iter().any(|known| is_same_ca(known, ca))
                && cas.iter().filter(|other| is_same_ca(other, ca)).all(|other| {
                    self.is_listed(other, cas)
                        || revoked.iter().any(|issuer| has_issued(issuer, other))
                })
        }) {
            revoked.push(next);
        }
        revoked.iter().map(|ca| ca.as_raw().to_vec().into()).collect()
    }

    /// Refuses a chain in which a certificate is revoked, or comes from a revoked CA.
    pub(super) fn check(&self, chain: &[CertificateDer<'_>]) -> Result<()> {
        if self.installed.is_empty() && self.remembered.is_empty() {
            return Ok(());
        }
        let links = parse(chain);
        if links.len() != chain.len() || links.len() > MAX_CHAIN {
            return Err(rejected("its chain is malformed or too long; send only its issuers"));
        }
        let mut known = parse(&self.authorities);
        let revoked_cas = parse(&self.revoked_cas);
        known.extend(links.iter().cloned());
        for (depth, link) in links.iter().enumerate() {
            let listed = self.is_listed(link, &known);
            if listed && depth == 0 {
                return Err(rejected("it is revoked, so issue a new one"));
            }
            if listed || revoked_cas.iter().any(|ca| has_issued(ca, link)) {
                return Err(rejected("its CA is revoked, so issue a new one from another CA"));
            }
        }
        Ok(())
    }

    /// Whether a list of its issuer has this certificate. Without the issuer among `known`, only its name is matched.
    fn is_listed(&self, certificate: &X509Certificate<'_>, known: &[X509Certificate<'_>]) -> bool {
        let all = self.installed.iter().chain(&self.remembered);
        let lists = Vec::from_iter(all.filter(|list| list.matches(certificate)));
        // A root's serial number may be that of a certificate which it has issued.
        if lists.is_empty() || has_issued(certificate, certificate) {
            return false;
        }
        let issuers = Vec::from_iter(known.iter().filter(|ca| has_issued(ca, certificate)));
        issuers.is_empty()
            || issuers.iter().any(|ca| lists.iter().any(|list| list.is_signed_by(ca)))
    }

    /// Fails if the file has a list that no CA in the bundle has signed, other than those in `exempt`.
    pub(super) fn check_signers(&self, path: &Path, exempt: &[Arc<Crl>]) -> Result<()> {
        let cas = parse(&self.authorities);
        let is_known =
            |list: &Arc<Crl>| exempt.contains(list) || cas.iter().any(|ca| list.is_signed_by(ca));
        if self.installed.iter().all(is_known) {
            return Ok(());
        }
        let problem = "a CRL is not signed by a CA in the bundle; add its CA to the bundle, remove it, \
                       or replace it with the current CA's from `distkv certs crl`";
        Err(invalid(path, problem))
    }

    /// Fails unless the file has exactly the newest list of each CA in the bundle, as a new node would need.
    pub(super) fn check_installed(&self, path: &Path) -> Result<()> {
        self.check_signers(path, &[])?;
        for ca in parse(&self.authorities) {
            let installed =
                Vec::from_iter(self.installed.iter().filter(|list| list.is_signed_by(&ca)));
            if installed.iter().any(|list| Some(list) != installed.first()) {
                return Err(invalid(path, "the file has two CRLs of one CA; keep only the newer"));
            }
            let mut remembered = self.remembered.iter().filter(|list| list.is_signed_by(&ca));
            if !remembered.all(|old| installed.iter().any(|list| list.replaces(old))) {
                let problem = "a CRL is missing or older than the one in use, or lacks its entries; \
                               install the CA's latest, or see docs/reference/security.md#missing-older-and-wrong-lists if the one in use is wrong";
                return Err(invalid(path, problem));
            }
        }
        Ok(())
    }
}

/// Omits malformed certificates.
fn parse<'a>(certificates: &'a [CertificateDer<'_>]) -> Vec<X509Certificate<'a>> {
    certificates.iter().filter_map(|der| Some(parse_x509_certificate(der).ok()?.1)).collect()
}

fn has_issued(ca: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    ca.subject().as_raw() == certificate.issuer().as_raw()
        && certificate.verify_signature(Some(ca.public_key())).is_ok()
}

fn is_same_ca(a: &X509Certificate<'_>, b: &X509Certificate<'_>) -> bool {
    a.subject().as_raw() == b.subject().as_raw() && a.public_key().raw == b.public_key().raw
}
