//! Chooses the certificate chain that a node presents to a client.
//!
//! A client that does not offer Ed25519 may still accept it in a chain, as gRPC for C++ and Python does, or refuse it,
//! as gRPC for Java does. The chain through the P-256 intermediate suits both, because it leads to either certificate
//! of a secret. The others get the direct chain: Go would refuse the intermediate if it trusts only the CA.

use std::sync::Arc;

use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;

#[derive(Debug)]
pub(super) struct ServerChains {
    direct: Arc<CertifiedKey>,
    /// Only a node with a secret has one.
    p256: Option<Arc<CertifiedKey>>,
}

impl ServerChains {
    /// `p256_chain` is for the same key as `direct`.
    pub(super) fn new(
        direct: CertifiedKey,
        p256_chain: Option<Vec<CertificateDer<'static>>>,
    ) -> ServerChains {
        let p256 = p256_chain.map(|chain| Arc::new(CertifiedKey::new(chain, direct.key.clone())));
        ServerChains { direct: Arc::new(direct), p256 }
    }
}

impl ResolvesServerCert for ServerChains {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let offers_ed25519 = hello.signature_schemes().contains(&SignatureScheme::ED25519);
        Some(match &self.p256 {
            Some(p256) if !offers_ed25519 => p256.clone(),
            _ => self.direct.clone(),
        })
    }
}
