//! Revocation across reloads and restarts, with real files.

use std::fs;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    CrlDistributionPoint, CrlIssuingDistributionPoint, DnType, IsCa, KeyIdMethod, KeyPair,
    RevokedCertParams, date_time_ymd,
};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::CertificateRevocationListDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::*;

const NODE_SERIAL: u64 = 1000;

struct Ca(CertifiedIssuer<'static, KeyPair>);

fn params(name: &str, serial: u64) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".into()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial.into());
    params
}

fn ca_params(name: &str, serial: u64) -> CertificateParams {
    let mut params = params(name, serial);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

impl Ca {
    /// A root. Its serial number is 1, like that of most certificates that the tests revoke.
    fn new(name: &str) -> Ca {
        Ca(CertifiedIssuer::self_signed(ca_params(name, 1), KeyPair::generate().unwrap()).unwrap())
    }

    fn intermediate(&self, name: &str, serial: u64) -> Ca {
        let key = KeyPair::generate().unwrap();
        Ca(CertifiedIssuer::signed_by(ca_params(name, serial), key, &self.0).unwrap())
    }

    fn pem(&self) -> String {
        self.0.pem()
    }

    /// The chain of a user, followed by these CAs.
    fn user(&self, serial: u64, issuers: &[&Ca]) -> Vec<CertificateDer<'static>> {
        let mut params = params("shop", serial);
        params.crl_distribution_points = vec![point("http://ca.invalid/1.crl")];
        let leaf = params.signed_by(&KeyPair::generate().unwrap(), &self.0).unwrap();
        [leaf.der()].into_iter().chain(issuers.iter().map(|ca| ca.0.der())).cloned().collect()
    }

    fn list(&self, number: u8, serials: &[u64]) -> String {
        self.list_on(number, number, serials)
    }

    /// A list that has expired, and whose distribution point is not that of the certificates.
    fn list_on(&self, day: u8, number: u8, serials: &[u64]) -> String {
        let entry = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, day),
            next_update: date_time_ymd(2020, 2, 1),
            crl_number: u64::from(number).into(),
            issuing_distribution_point: Some(CrlIssuingDistributionPoint {
                distribution_point: point("https://ca.invalid/moved.crl"),
                scope: None,
            }),
            revoked_certs: serials.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.0).unwrap().pem().unwrap()
    }
}

fn point(uri: &str) -> CrlDistributionPoint {
    CrlDistributionPoint { uris: vec![uri.into()] }
}

/// The files of a node.
struct NodeFiles {
    dir: TempDir,
    config: TlsConfig,
}

impl NodeFiles {
    fn new(ca: &Ca) -> NodeFiles {
        let dir = tempfile::tempdir().unwrap();
        let files = NodeFiles { config: TlsConfig::in_dir(dir.path()), dir };
        fs::create_dir(files.path("data")).unwrap();
        files.write("ca.crt", ca.pem());
        files.issue(ca, NODE_SERIAL);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.path(name), contents).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    fn issue(&self, ca: &Ca, serial: u64) {
        let key = KeyPair::generate().unwrap();
        self.write("tls.crt", params("node", serial).signed_by(&key, &ca.0).unwrap().pem());
        self.write("tls.key", key.serialize_pem());
    }

    fn start(&self) -> Result<Arc<Certificates>> {
        Certificates::open(self.config.clone(), Some("127.0.0.1:1"), Some(self.path("data/saved")))
    }

    fn start_in_memory(&self) -> Result<Arc<Certificates>> {
        Certificates::read(&self.config, Some("127.0.0.1:1")).map(Option::unwrap)
    }
}

/// Reloads, and returns the problem or an empty string.
fn poll(tls: &Certificates) -> String {
    tls.report(tls.reload());
    tls.rejection().unwrap_or_default()
}

/// Whether a chain is revoked. Any other refusal fails the test.
fn revoked(tls: &Certificates, chain: &[CertificateDer<'_>]) -> bool {
    let refusal = tls.current().identify(chain).err();
    refusal.inspect(|error| assert!(error.message().contains("is revoked"), "{error}")).is_some()
}

fn failure(started: Result<Arc<Certificates>>) -> String {
    started.err().unwrap().to_string()
}

#[test]
fn restart_with_an_older_or_missing_crl_keeps_revocations() {
    let ca = Ca::new("ca");
    for stale in [None, Some(ca.list(1, &[1])), Some(ca.list(2, &[1, 3]))] {
        for at_start in [false, true] {
            let files = NodeFiles::new(&ca);
            let running = (!at_start).then(|| files.start().unwrap());
            files.write("ca.crl", ca.list(2, &[1, 2]));
            match running {
                Some(tls) => assert_eq!(poll(&tls), ""),
                None => drop(files.start().unwrap()),
            }
            match &stale {
                Some(list) => files.write("ca.crl", list),
                None => files.remove("ca.crl"),
            }
            for _ in 0..2 {
                let tls = files.start().unwrap();
                assert!(revoked(&tls, &ca.user(2, &[])) && !revoked(&tls, &ca.user(4, &[])));
                assert!(tls.rejection().unwrap().contains("missing or older"));
            }
            let tls = files.start().unwrap();
            files.write("ca.crl", ca.list(3, &[1, 2, 3]));
            assert_eq!(poll(&tls), "");
        }
    }
}

#[test]
fn the_entries_of_a_ca_that_lost_its_list_add_to_the_earlier_ones() {
    let ca = Ca::new("ca");
    let files = NodeFiles::new(&ca);
    let earlier = ca.list(5, &[1]);
    files.write("ca.crl", &earlier);
    let tls = files.start().unwrap();
    for list in [ca.list_on(6, 1, &[2]), earlier] {
        files.write("ca.crl", list);
        assert!(poll(&tls).contains("lacks its entries"));
        for tls in [&tls, &files.start().unwrap()] {
            assert!(revoked(tls, &ca.user(1, &[])) && revoked(tls, &ca.user(2, &[])));
        }
    }
    files.write("ca.crl", ca.list(6, &[1, 2]));
    assert_eq!(poll(&tls), "");
}

#[test]
fn a_higher_number_or_deleting_the_saved_file_withdraws_a_wrong_list() {
    let ca = Ca::new("ca");
    let files = NodeFiles::new(&ca);
    files.write("ca.crl", ca.list(7, &[1, 2]));
    let tls = files.start().unwrap();
    files.write("ca.crl", ca.list(8, &[1]));
    assert_eq!(poll(&tls), "");
    assert!(
        !revoked(&tls, &ca.user(2, &[])) && !revoked(&files.start().unwrap(), &ca.user(2, &[]))
    );

    files.write("ca.crl", ca.list(1, &[]));
    assert!(revoked(&files.start().unwrap(), &ca.user(1, &[])));
    files.remove("data/saved");
    let tls = files.start().unwrap();
    assert!(!revoked(&tls, &ca.user(1, &[])) && !tls.reload_failed());
}

#[test]
fn a_list_that_cannot_be_saved_applies_and_is_saved_later() {
    let ca = Ca::new("ca");
    let files = NodeFiles::new(&ca);
    fs::create_dir(files.path("data/saved.new")).unwrap();
    files.write("ca.crl", ca.list(1, &[1]));
    let tls = files.start().unwrap();
    assert!(poll(&tls).contains("cannot be saved") && revoked(&tls, &ca.user(1, &[])));
    fs::remove_dir(files.path("data/saved.new")).unwrap();
    assert_eq!(poll(&tls), "");
    files.remove("ca.crl");
    assert!(revoked(&files.start().unwrap(), &ca.user(1, &[])));

    files.write("data/saved", "-----BEGIN X509 CRL-----\n");
    assert!(failure(files.start()).contains("delete this file"));
}

#[test]
fn a_revoked_intermediate_is_refused_wherever_it_is() {
    let root = Ca::new("root");
    let upper = root.intermediate("upper", 2);
    let other = root.intermediate("other", 3);
    let lower = upper.intermediate("lower", 4);
    let setups: [(&[&Ca], &[&Ca]); 5] = [
        (&[], &[&lower, &upper]),
        (&[&upper], &[&lower]),
        (&[&upper], &[&lower, &upper]),
        (&[&lower, &upper], &[]),
        (&[&lower, &upper], &[&lower, &upper]),
    ];
    for (trusted, sent) in setups {
        let files = NodeFiles::new(&root);
        files.write("ca.crt", root.pem() + &String::from_iter(trusted.iter().map(|ca| ca.pem())));
        let tls = files.start().unwrap();
        let chain = lower.user(9, sent);
        assert!(!revoked(&tls, &chain));
        files.write("ca.crl", root.list(1, &[2]));
        assert_eq!(poll(&tls), "");
        assert!(revoked(&tls, &chain) && !revoked(&tls, &other.user(2, &[&other])));
    }
}

#[test]
fn the_list_of_an_intermediate_applies_while_it_is_not_in_the_bundle() {
    let root = Ca::new("root");
    let issuing = root.intermediate("issuing", 2);
    let files = NodeFiles::new(&root);
    let chain = issuing.user(1, &[&issuing]);
    let tls = files.start().unwrap();
    files.write("ca.crl", issuing.list(1, &[1]));
    assert!(poll(&tls).contains("not signed by a CA") && revoked(&tls, &chain));
    assert!(failure(files.start()).contains("not signed by a CA"));

    files.write("ca.crt", root.pem() + &issuing.pem());
    assert_eq!(poll(&tls), "");
    files.write("ca.crt", root.pem());
    files.remove("ca.crl");
    assert_eq!(poll(&tls), "");
    assert!(revoked(&tls, &chain) && revoked(&files.start().unwrap(), &chain));
}

#[test]
fn error_in_another_file_does_not_delay_a_crl() {
    let ca = Ca::new("ca");
    for name in ["ca.crt", "tls.crt", "tls.key", "identities.json"] {
        let files = NodeFiles::new(&ca);
        let tls = files.start().unwrap();
        files.write(name, "wrong");
        files.write("ca.crl", ca.list(1, &[1]));
        assert!(poll(&tls).contains(name) && revoked(&tls, &ca.user(1, &[])));
        files.remove(name);
        files.write("ca.crl", ca.list(2, &[1, 2]));
        poll(&tls);
        assert!(revoked(&tls, &ca.user(2, &[])));
        let [saved, installed] =
            ["data/saved", "ca.crl"].map(|name| fs::read(files.path(name)).unwrap());
        assert_eq!(saved, installed);
    }
}

#[test]
fn crl_that_revokes_the_nodes_own_certificate_applies() {
    let ca = Ca::new("ca");
    let files = NodeFiles::new(&ca);
    let tls = files.start().unwrap();
    let own = tls.current().loaded.chain.clone();
    files.write("ca.crl", ca.list(1, &[1, NODE_SERIAL]));
    assert!(poll(&tls).contains("peers refuse this certificate"));
    assert!(revoked(&tls, &own) && revoked(&tls, &ca.user(1, &[])));
    assert!(failure(files.start()).contains("is revoked"));
    files.issue(&ca, NODE_SERIAL + 1);
    assert_eq!(poll(&tls), "");
}

#[test]
fn ca_can_be_replaced_in_any_crl_state() {
    let old = Ca::new("ca");
    for (new, named) in
        ["ca", "new"].into_iter().flat_map(|authority| [(authority, false), (authority, true)])
    {
        let new = Ca::new(new);
        let mut files = NodeFiles::new(&old);
        files.config.crl = named.then(|| files.path("ca.crl"));
        let old_list = old.list(9, &[1, NODE_SERIAL + 1]);
        files.write("ca.crl", &old_list);
        let tls = files.start().unwrap();
        files.write("ca.crt", old.pem() + &new.pem());
        files.issue(&new, NODE_SERIAL + 1);
        assert_eq!(poll(&tls), "");
        assert!(revoked(&tls, &old.user(1, &[])) && !revoked(&tls, &new.user(1, &[])));

        files.write("ca.crt", new.pem());
        assert!(poll(&tls).contains("not signed by a CA"));
        for tls in [&tls, &files.start().unwrap()] {
            assert!(tls.current().identify(&old.user(2, &[])).is_err());
            assert!(!revoked(tls, &new.user(1, &[])));
        }
        let client = Certificates::read(&files.config, None).unwrap().unwrap();
        assert!(!revoked(&client, &new.user(1, &[])));

        files.write("ca.crl", new.list(1, &[2]));
        assert_eq!(poll(&tls), "");
        assert!(!files.start_in_memory().unwrap().reload_failed());

        // The old CA returns while the CRL file is malformed.
        files.write("ca.crt", old.pem() + &new.pem());
        files.write("ca.crl", "");
        assert!(poll(&tls).contains("complete CRLs"));
        for (ca, serial) in [(&old, 1), (&new, 2)] {
            assert!(revoked(&tls, &ca.user(serial, &[])));
            assert!(!revoked(&tls, &ca.user(3 - serial, &[])));
        }
    }
}

#[test]
#[ignore = "long: make test-full"]
fn a_changed_byte_in_a_list_undoes_no_revocation() {
    let ca = Ca::new("ca");
    let files = NodeFiles::new(&ca);
    let list = ca.list(1, &[1]);
    let chain = ca.user(1, &[]);
    files.write("ca.crl", &list);
    let tls = files.start_in_memory().unwrap();
    let der = CertificateRevocationListDer::from_pem_slice(list.as_bytes()).unwrap();
    for index in 0..der.len() {
        for mask in [0x01, 0x82] {
            let mut changed = der.to_vec();
            changed[index] ^= mask;
            files.write("ca.crl", changed);
            poll(&tls);
            assert!(revoked(&tls, &chain), "byte {index}");
        }
    }
}
