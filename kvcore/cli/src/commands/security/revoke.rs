//! `distkv certs revoke` and `distkv certs crl`: maintain a CA's certificate revocation list (CRL).

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{NODE_USER, Result};
use rcgen::{
    CertificateRevocationListParams, Issuer, KeyIdMethod, RevokedCertParams, SerialNumber,
};
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::num_bigint::BigUint;
use x509_parser::parse_x509_crl;
use x509_parser::pem::Pem;
use x509_parser::revocation_list::CertificateRevocationList;

use super::authority::Authority;
use super::pem_files::{self, CA_CERT, CERT, CRL};
use crate::args::confirm::Confirm;
use crate::args::path;
use crate::errors::bad_file;
use crate::output::report;

#[derive(Args)]
pub struct Revoke {
    /// The PEM certificate, or a directory with tls.crt
    #[arg(value_parser = path::parser())]
    certificate: PathBuf,
    /// Directory with ca.crt and ca.key
    #[arg(long, value_name = "DIR", value_parser = path::parser())]
    ca: PathBuf,
    #[command(flatten)]
    confirm: Confirm,
}

impl Revoke {
    pub fn run(self) -> Result<ExitCode> {
        let path = match self.certificate.is_dir() {
            true => self.certificate.join(CERT),
            false => self.certificate,
        };
        let is_first = !self.ca.join(CRL).exists();
        write_list(&self.ca, Some((&path, &self.confirm)))?;
        if is_first {
            report::eprint_line(
                "This is a new list. If the CA had one before, copy that back from a node and revoke again.",
            );
        }
        report::eprint_line(
            "The revocation takes effect when this file is in every node's TLS directory.",
        );
        Ok(ExitCode::SUCCESS)
    }
}

/// Writes the next list of the CA in `dir`, with the `revoked` certificate added.
pub fn write_list(dir: &Path, revoked: Option<(&Path, &Confirm)>) -> Result<ExitCode> {
    let (block, key) = Authority::read(dir)?.signer()?;
    let unusable = || bad_file(&dir.join(CA_CERT), "cannot sign a CRL with this CA; use openssl");
    let ca = block.parse_x509().map_err(|_| unusable())?;
    let added = revoked.map(|(path, confirm)| serial(path, &ca, confirm)).transpose()?;
    // Concurrent revocations must not lose each other's entries.
    let directory = File::open(dir)?;
    let path = dir.join(CRL);
    directory.lock()?;
    let mut old = match path.try_exists()? {
        false => Lists::default(),
        true => Lists::read(&path, &ca).ok_or_else(|| {
            let problem = "the file must hold a PEM CRL of this CA; copy it from a node, or delete it if it is a former CA's";
            bad_file(&path, problem)
        })?,
    };
    if let Some(serial) = added {
        old.entries.entry(serial).or_insert_with(OffsetDateTime::now_utc);
    }
    let key_id = ca.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    });
    let params = CertificateRevocationListParams {
        this_update: OffsetDateTime::now_utc(),
        next_update: ca.validity().not_after.to_datetime(),
        crl_number: (old.number + 1u8).to_bytes_be().into(),
        issuing_distribution_point: None,
        revoked_certs: old.entries.iter().map(|(serial, time)| entry(serial, *time)).collect(),
        key_identifier_method: key_id.map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified),
    };
    let list = Issuer::from_ca_cert_der(&block.contents.as_slice().into(), key)
        .and_then(|issuer| params.signed_by(&issuer))
        .map_err(|cause| unusable().because(cause))?;
    // rcgen keeps one attribute of each type, and a list with another issuer name would revoke nothing.
    if !parse_x509_crl(list.der()).is_ok_and(|(_, list)| is_signed_by(&list, &ca)) {
        return Err(unusable());
    }
    let pem = list.pem().map_err(|cause| unusable().because(cause))?;
    pem_files::install(dir, &[(CRL, pem)], true)
        .map_err(|cause| bad_file(&path, "cannot write the CRL").because(cause))?;
    if old.of_other_cas {
        report::warn("the lists of other CAs were removed from the file");
    }
    report::print_result(&format!("{}\n", path.display()))
}

/// The serial number of a certificate that is to be revoked.
fn serial(path: &Path, ca: &X509Certificate<'_>, confirm: &Confirm) -> Result<BigUint> {
    let blocks = blocks(path).unwrap_or_default();
    match blocks.iter().find_map(|block| block.parse_x509().ok()) {
        None => Err(bad_file(path, "cannot read a PEM certificate from the file")),
        Some(certificate) if certificate.public_key() == ca.public_key() => {
            Err(bad_file(path, "this is the CA itself; to stop trusting it, rotate the CA"))
        }
        Some(certificate) if certificate.verify_signature(Some(ca.public_key())).is_ok() => {
            if is_node_subject(&certificate) {
                let effect = "revokes a node certificate: once the list is installed, peers refuse every node that still uses it";
                confirm.ask(None, || Ok(effect.into()))?;
            }
            Ok(certificate.serial.clone())
        }
        Some(_) => Err(bad_file(path, "another CA issued the certificate; check --ca")),
    }
}

fn is_node_subject(certificate: &X509Certificate<'_>) -> bool {
    let subject = certificate.subject();
    subject.iter_common_name().any(|name| name.as_str().ok() == Some(NODE_USER))
        || subject.iter_organizational_unit().any(|unit| unit.as_str().ok() == Some("distkv-node"))
}

pub fn blocks(path: &Path) -> Option<Vec<Pem>> {
    Pem::iter_from_buffer(pem_files::read(path).ok()?.as_bytes()).map(|block| block.ok()).collect()
}

/// The contents of a CRL file. One that was copied from a node may have several lists.
#[derive(Default)]
struct Lists {
    /// The highest number among this CA's lists.
    number: BigUint,
    /// When each serial number in them was revoked.
    entries: BTreeMap<BigUint, OffsetDateTime>,
    /// Whether there are lists of other CAs too.
    of_other_cas: bool,
}

impl Lists {
    /// `None` if the file is malformed, or has no list of this CA.
    fn read(path: &Path, ca: &X509Certificate<'_>) -> Option<Lists> {
        let mut lists = Lists::default();
        let mut found = false;
        for block in blocks(path)? {
            let (_, list) = parse_x509_crl(&block.contents).ok()?;
            if !is_signed_by(&list, ca) {
                lists.of_other_cas = true;
                continue;
            }
            found = true;
            lists.number = lists.number.max(list.crl_number().cloned().unwrap_or_default());
            for revoked in list.iter_revoked_certificates() {
                lists
                    .entries
                    .insert(revoked.serial().clone(), revoked.revocation_date.to_datetime());
            }
        }
        found.then_some(lists)
    }
}

fn is_signed_by(list: &CertificateRevocationList<'_>, ca: &X509Certificate<'_>) -> bool {
    list.issuer().as_raw() == ca.subject().as_raw()
        && list.verify_signature(ca.public_key()).is_ok()
}

fn entry(serial: &BigUint, revocation_time: OffsetDateTime) -> RevokedCertParams {
    RevokedCertParams {
        serial_number: SerialNumber::from(serial.to_bytes_be()),
        revocation_time,
        reason_code: None,
        invalidity_date: None,
    }
}
