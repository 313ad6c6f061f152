//! `distkv certs`: creates a CA and issues node and client certificates, all with P-256 keys.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use kvcore::api::{Error, Kind, NODE_USER, Result, check_name};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, KeyUsagePurpose, SanType};
use time::{Duration, OffsetDateTime};

use super::authority::Authority;
use super::pem_files::{self, CA_CERT, CA_KEY, CERT, CRL, KEY};
use crate::args::confirm::Confirm;
use crate::args::path;
use crate::errors::bad_file;
use crate::output::report;

/// Certificates are backdated, so that a host whose clock is behind accepts them.
const CLOCK_SKEW: Duration = Duration::hours(1);
const MAX_DAYS: i64 = 36_500;

#[derive(Subcommand)]
pub enum Certs {
    /// Create a certificate authority: ca.crt and ca.key.
    Ca {
        /// Directory for the CA; its key gives full access to the cluster
        #[arg(value_parser = path::directory())]
        dir: PathBuf,
        /// Days until the CA expires
        #[arg(long, value_name = "N", default_value_t = 3650, value_parser = clap::value_parser!(u16).range(1..=MAX_DAYS))]
        days: u16,
        /// Replace a ca.crt that has no ca.key; a CA's key is never overwritten
        #[arg(long)]
        force: bool,
    },
    /// Issue a node certificate.
    Node {
        /// Every DNS name and IP address by which the node is reached, without a port
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        issue: Issue,
    },
    /// Issue a client certificate.
    Client {
        /// The user that it identifies; root is the administrator
        user: String,
        #[command(flatten)]
        issue: Issue,
    },
    /// Add a certificate to the CA's revocation list, ca.crl.
    ///
    /// Then copy ca.crl into the TLS directory of every node. Each closes the certificate's connections within 2 seconds.
    Revoke(super::revoke::Revoke),
    /// Write the CA's revocation list, ca.crl, without revoking anything.
    ///
    /// The list keeps its entries and gets the next number. A CA that has revoked nothing gets an empty list, as --tls-crl needs.
    Crl {
        /// Directory with ca.crt and ca.key
        #[arg(long, value_name = "DIR", value_parser = path::parser())]
        ca: PathBuf,
    },
}

#[derive(Args)]
pub struct Issue {
    /// Directory with ca.crt, which may be a bundle, and ca.key
    #[arg(long, value_name = "DIR", value_parser = path::parser())]
    ca: PathBuf,
    /// Directory for ca.crt, tls.crt and tls.key; pass it to --tls-dir
    #[arg(long, value_name = "DIR", value_parser = path::directory())]
    out: PathBuf,
    /// Days until the certificate expires, at the latest with its CA
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=MAX_DAYS))]
    days: u16,
    /// Replace existing files
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl Certs {
    pub fn run(self) -> Result<ExitCode> {
        match self {
            Certs::Ca { dir, days, force } => create_ca(&dir, days, force),
            Certs::Revoke(revoke) => revoke.run(),
            Certs::Crl { ca } => super::revoke::write_list(&ca, None),
            Certs::Node { hosts, issue } => {
                let mut params = parameters(NODE_USER, issue.days);
                params.subject_alt_names =
                    hosts.iter().map(|host| alternative_name(host)).collect::<Result<_>>()?;
                params.extended_key_usages = vec![ServerAuth, ClientAuth];
                issue.run(NODE_USER, params)
            }
            Certs::Client { user, issue } => {
                check_name(&user)?;
                if user == NODE_USER {
                    let message =
                        "the name `node` is reserved; choose another, or use `distkv certs node`";
                    return Err(Error::new(Kind::InvalidArgument, message));
                }
                let mut params = parameters(&user, issue.days);
                params.extended_key_usages = vec![ClientAuth];
                issue.run(&user, params)
            }
        }
    }
}

impl Issue {
    fn run(self, name: &str, mut params: CertificateParams) -> Result<ExitCode> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let authority = Authority::read(&self.ca)?;
        let key = new_key()?;
        let certificate = authority.sign(params, &key)?;
        // A running node reloads these files, so reissuing must not change which CAs it trusts.
        let path = self.out.join(CA_CERT);
        let mut bundle = authority.bundle;
        if self.force && path.is_file() {
            bundle = pem_files::read(&path)?;
            if !certificate.is_trusted_by(&bundle) {
                let problem = "the file lacks the signing CA; check --ca, or add the new CA to the file first";
                return Err(bad_file(&path, problem));
            }
        }
        let mut files =
            vec![(CA_CERT, bundle), (KEY, key.serialize_pem()), (CERT, certificate.pem)];
        // A new node must not accept what the others refuse.
        if self.ca.join(CRL).exists() && !self.out.join(CRL).exists() {
            files.push((CRL, pem_files::read(&self.ca.join(CRL))?));
        }
        if self.force && self.out.join(KEY).exists() {
            self.confirm_replacement(name)?;
        }
        save(&self.out, &files, self.force)
    }

    /// Renewal is routine, but another name suggests the wrong `--out`.
    fn confirm_replacement(&self, name: &str) -> Result<()> {
        let effect = format!("replaces the certificate and private key in {}", self.out.display());
        match common_name(&self.out.join(CERT)).filter(|old| old != name) {
            Some(old) => self.confirm.ask(None, || {
                Ok(format!("{effect}, which are for `{old}`, with ones for `{name}`"))
            }),
            None => self.confirm.ask(None, || Ok(effect)),
        }
    }
}

fn common_name(path: &Path) -> Option<String> {
    let blocks = super::revoke::blocks(path)?;
    let certificate = blocks.first()?.parse_x509().ok()?;
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

fn create_ca(dir: &Path, days: u16, force: bool) -> Result<ExitCode> {
    let key = new_key()?;
    // Verifiers look an issuer up by subject, so the CAs in a bundle need different ones.
    let id = key.public_key_raw().last_chunk::<8>().copied().map_or(0, u64::from_be_bytes);
    let mut params = parameters(&format!("distkv CA {id:016x}"), days);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params
        .self_signed(&key)
        .map_err(|cause| Error::internal("cannot sign the CA certificate").because(cause))?;
    save(dir, &[(CA_KEY, key.serialize_pem()), (CA_CERT, certificate.pem())], force)
}

/// Writes the files and prints their paths.
fn save(dir: &Path, files: &[(&str, String)], force: bool) -> Result<ExitCode> {
    pem_files::write(dir, files, force)?;
    for (name, _) in files {
        report::print(format!("{}\n", dir.join(name).display()).as_bytes())?;
    }
    Ok(ExitCode::SUCCESS)
}

fn new_key() -> Result<KeyPair> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(|cause| Error::internal("cannot generate a key").because(cause))
}

fn parameters(common_name: &str, days: u16) -> CertificateParams {
    let now = OffsetDateTime::now_utc();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = now - CLOCK_SKEW;
    params.not_after = now + Duration::days(days.into());
    params.use_authority_key_identifier_extension = true;
    params
}

fn alternative_name(host: &str) -> Result<SanType> {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    if let Ok(address) = bare.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let name = host.strip_suffix('.').unwrap_or(host);
    match name.try_into() {
        Ok(encoded) if is_dns_name(name) => Ok(SanType::DnsName(encoded)),
        _ => {
            let message = "a host must be one IP address or ASCII DNS name, without a port";
            Err(Error::new(Kind::InvalidArgument, message).with("host", host.escape_debug()))
        }
    }
}

/// Whether this is a DNS name, possibly with a leading wildcard, and not a mistyped IP address.
fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    name.len() <= 253
        && name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label)
        && name
            .rsplit('.')
            .next()
            .is_some_and(|last| last.bytes().any(|byte| !byte.is_ascii_digit()))
}
