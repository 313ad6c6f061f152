//! Reads TLS files, and builds the errors about them and about certificates.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use kvcore_runtime::os::as_process;
use kvcore_types::{Error, Kind, Result};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

const MAX_FILE_BYTES: u64 = 1024 * 1024;

pub(super) fn read(path: &Path) -> Result<Vec<u8>> {
    // The text is not repeated: it may be a private key, as PEM or in base64.
    if ["-----BEGIN", "LS0tLS1CRUdJT"].iter().any(|start| path.to_string_lossy().contains(start)) {
        return Err(Error::invalid_argument(
            "a TLS option holds the contents of a file; give the file's path",
        ));
    }
    read_file(path).map_err(invalid_because(path, "cannot read the TLS file"))
}

pub(super) fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    as_process(|| {
        path.metadata().and_then(|found| match found.is_file() && found.len() <= MAX_FILE_BYTES {
            true => File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes),
            false => Err(io::Error::other("it must be a regular file of at most 1 MiB")),
        })
    })?;
    Ok(bytes)
}

/// Starts each section on a line of its own. The parser skips one that follows a byte order mark, or a file without
/// a final newline.
pub(super) fn separate_sections(pem: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(pem).replace("-----BEGIN", "\n-----BEGIN").into_bytes()
}

pub(super) fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let parsed: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(&separate_sections(pem)).collect();
    parsed.ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        invalid(path, "the file must hold complete PEM certificates in UTF-8; convert DER with `openssl x509 -inform der`")
    })
}

pub(super) fn invalid(path: &Path, problem: &str) -> Error {
    Error::invalid_argument(problem).with("file", path.display())
}

/// The refusal of a peer's certificate.
pub(super) fn rejected(remedy: &str) -> Error {
    Error::new(Kind::Unauthenticated, format!("the certificate was rejected; {remedy}"))
}

pub(super) fn invalid_because<E: std::error::Error + Send + Sync + 'static>(
    path: &Path,
    problem: &str,
) -> impl FnOnce(E) -> Error {
    move |cause| invalid(path, problem).because(cause)
}
