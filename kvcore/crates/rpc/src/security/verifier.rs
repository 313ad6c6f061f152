//! Verifies a peer's certificate chain and reads its identity.
//!
//! The TLS handshake only proves that a client holds the key of its certificate. `identify` checks the chain right
//! afterwards, and is the only way from a certificate to a principal. A refused client thus gets an `Unauthenticated`
//! status with the reason instead of a reset connection, and the same check can be repeated on open connections.

use std::sync::Arc;

use kvcore_types::Result;
use kvcore_types::access::{NODE_USER, Principal, check_name};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{self, DigitallySignedStruct, DistinguishedName, SignatureScheme};
use x509_parser::parse_x509_certificate;

use super::identities::Identities;
use super::pem::rejected;
use super::revocation::Revocations;
use super::secret::is_from_secret;

/// Marks a node certificate whose common name has to be something else, such as a host name.
const NODE_UNIT: &str = "distkv-node";

/// Wraps rustls's verifier for one CA bundle.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) chains: Arc<dyn ClientCertVerifier>,
    pub(super) identities: Identities,
}

impl Verifier {
    /// The holder of a chain that is valid now, unless it is revoked; `Anonymous` for an empty one.
    pub(super) fn identify(
        &self,
        chain: &[CertificateDer<'_>],
        revocations: &Revocations,
    ) -> Result<Principal> {
        let Some((leaf, intermediates)) = chain.split_first() else {
            return Ok(Principal::Anonymous);
        };
        self.chains.verify_client_cert(leaf, intermediates, UnixTime::now()).map_err(|error| {
            rejected(match is_from_secret(leaf) {
                true => "it comes from a secret that the other side does not have. Only the first in a list identifies a process; put the current one first",
                false => "it must be a current X.509 v3 certificate from a trusted CA, and allow clientAuth",
            })
            .because(error)
        })?;
        revocations.check(chain)?;
        let (_, certificate) = parse_x509_certificate(leaf)
            .map_err(|error| rejected("issue a new one").because(error))?;
        match Vec::from_iter(self.identities.users(&certificate))[..] {
            [] => {}
            [NODE_USER] => return Ok(Principal::Node),
            [user] => return Ok(Principal::User(user.into())),
            _ => return Err(rejected("tls_identities maps it to several users; keep one")),
        }
        let subject = certificate.subject();
        let names: Vec<_> = subject.iter_common_name().map(|name| name.as_str().ok()).collect();
        match names.as_slice() {
            _ if subject
                .iter_organizational_unit()
                .any(|unit| unit.as_str().ok() == Some(NODE_UNIT)) =>
            {
                Ok(Principal::Node)
            }
            [Some(NODE_USER)] => Ok(Principal::Node),
            [Some(user)] if check_name(user).is_ok() => Ok(Principal::User((*user).into())),
            _ => Err(rejected(
                "its subject needs one common name (CN): `node` or a user name, unless tls_identities maps it to one",
            )),
        }
    }
}

/// When a certificate expires, in seconds since 1970.
pub(super) fn expiry(certificate: &CertificateDer<'_>) -> Option<u64> {
    parse_x509_certificate(certificate).ok()?.1.validity().not_after.timestamp().try_into().ok()
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        // Left to `identify`.
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
