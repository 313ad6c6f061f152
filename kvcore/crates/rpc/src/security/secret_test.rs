//! Secrets in files and directories, and the certificates from them.

use std::os::unix::fs::symlink;
use std::sync::Arc;

use kvcore_types::config::new_secret;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, SignatureScheme};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;
use crate::Certificates;

/// Publishes a version of a Secret with one key, the way that the kubelet does.
fn mount(dir: &Path, version: &str, key: &str, text: &str) {
    fs::create_dir(dir.join(version)).unwrap();
    fs::write(dir.join(version).join(key), text).unwrap();
    symlink(version, dir.join("..data_tmp")).unwrap();
    fs::rename(dir.join("..data_tmp"), dir.join("..data")).unwrap();
    if !dir.join(key).is_symlink() {
        symlink(Path::new("..data").join(key), dir.join(key)).unwrap();
    }
}

#[test]
fn a_directory_stands_for_its_only_visible_file() {
    let dir = tempfile::tempdir().unwrap();
    let source = Source::File(dir.path().into());
    let failure = || source.read().unwrap_err().to_string();
    assert!(failure().contains("without a regular file"), "{}", failure());

    // The last version leaves the link of the former key dangling.
    for (version, key) in [("..1", "shop"), ("..2", "shop"), ("..3", "renamed")] {
        let secret = new_secret().unwrap();
        mount(dir.path(), version, key, &secret);
        assert_eq!(source.read().unwrap().0, secret);
    }

    fs::write(dir.path().join(".editor-backup"), "").unwrap();
    fs::create_dir(dir.path().join("lost+found")).unwrap();
    source.read().unwrap();
    fs::write(dir.path().join("password"), "").unwrap();
    assert!(failure().contains("2 regular files"), "{}", failure());
}

fn fixed_secret() -> TlsConfig {
    let mut tls = TlsConfig::default();
    tls.secret = Some(Secrets("a-secret-only-for-this-test-number-2".into()));
    tls
}

/// The CA and its intermediate.
fn exported() -> [CertificateDer<'static>; 2] {
    let bundle = secret_ca_bundle(&fixed_secret()).unwrap();
    let certificates = CertificateDer::pem_slice_iter(bundle.as_bytes()).map(|pem| pem.unwrap());
    Vec::from_iter(certificates).try_into().unwrap()
}

/// The expected values were computed with OpenSSL from `docs/internals/wire.md`.
#[test]
fn the_exported_certificates_depend_only_on_the_secret() {
    let certificates = exported();
    assert_eq!(certificates, exported());
    let [ca, intermediate] =
        certificates.each_ref().map(|der| parse_x509_certificate(der).unwrap().1);
    assert_eq!(ca.subject().to_string(), "CN=distkv secret CA 0289afb33303bd4b");
    assert_eq!(intermediate.subject().to_string(), "CN=distkv secret CA  0289afb33303bd4b");
    let key = hex(&intermediate.public_key().subject_public_key.data);
    assert!(key.starts_with("046e1c9c66dbd1873cdfbdfa73ead649"), "{key}");
    intermediate.verify_signature(Some(ca.public_key())).unwrap();
}

/// Connects to a node as a client that trusts one certificate. Returns the length of the node's chain.
async fn handshake(trusted: &CertificateDer<'static>, offered: SignatureScheme) -> usize {
    #[expect(deprecated, reason = "ring is the only provider")]
    let complete = crypto::ring::default_provider();
    let supported = complete.signature_verification_algorithms;
    let schemes = [offered, SignatureScheme::ECDSA_NISTP256_SHA256];
    let mapping = supported.mapping.iter().copied().filter(|(scheme, _)| schemes.contains(scheme));
    let algorithms =
        WebPkiSupportedAlgorithms { mapping: Vec::from_iter(mapping).leak(), ..supported };
    let provider =
        Arc::new(CryptoProvider { signature_verification_algorithms: algorithms, ..complete });
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_webpki_verifier(verifier.build().unwrap())
        .with_no_client_auth();

    let node = Certificates::read(&fixed_secret(), Some("127.0.0.1:1")).unwrap().unwrap();
    let server = node.current().loaded.server.clone().unwrap();
    let (near, far) = tokio::io::duplex(1 << 16);
    let (connected, _accepted) = tokio::join!(
        TlsConnector::from(Arc::new(client)).connect(SERVER_NAME.try_into().unwrap(), near),
        TlsAcceptor::from(server).accept(far),
    );
    connected.unwrap().get_ref().1.peer_certificates().unwrap().len()
}

#[tokio::test]
async fn only_a_client_that_does_not_offer_ed25519_gets_the_intermediate() {
    let [ca, intermediate] = exported();
    assert_eq!(handshake(&ca, SignatureScheme::ED25519).await, 1);
    for trusted in [&ca, &intermediate] {
        assert_eq!(handshake(trusted, SignatureScheme::RSA_PSS_SHA256).await, 2);
    }
}
