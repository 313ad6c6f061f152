//! Test fixtures: a TLS cluster, and a raw protocol client with arbitrary credentials.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::mpsc;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use kvcore::api::{
    AccessChange, Client, ClientOptions, Kind, Node, NodeConfig, Permission, TlsConfig,
};
use kvcore_rpc::message::peer_client::PeerClient;
use kvcore_rpc::message::{self, Frame, Hello, Packet, frame, reply};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::hkdf::{HKDF_SHA256, Salt};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};
use tokio_rustls::{TlsAcceptor, TlsConnector, client::TlsStream};
use tonic::codegen::Service;
use tonic::transport::{Channel, Uri};
use tonic::{Request, Streaming};

use crate::cluster::{TIMEOUT, long_timeout};

pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub dir: TempDir,
    /// For the CA of a secret: the file from which nodes read that.
    pub secret_file: Option<PathBuf>,
}

impl TestCa {
    pub fn new() -> TestCa {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        TestCa {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
            dir: tempfile::tempdir().unwrap(),
            secret_file: None,
        }
    }

    /// The CA of a new secret, derived as `docs/internals/wire.md` specifies and with none of the library's code.
    pub fn of_secret() -> TestCa {
        let secret = kvcore::api::new_secret().unwrap();
        let mut seed = [0; 32];
        let extracted = Salt::new(HKDF_SHA256, b"distkv secret 1").extract(secret.as_bytes());
        extracted.expand(&[b"Ed25519 CA key"], HKDF_SHA256).unwrap().fill(&mut seed).unwrap();
        let header = [0x30, 46, 2, 1, 0, 0x30, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];
        let key = KeyPair::try_from([&header[..], &seed].concat()).unwrap();
        let id = u64::from_be_bytes(*key.public_key_raw().first_chunk().unwrap());
        let mut params = CertificateParams::default();
        let dir = tempfile::tempdir().unwrap();
        params.distinguished_name.push(DnType::CommonName, format!("distkv secret CA {id:016x}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let file = dir.path().join("secret");
        std::fs::write(&file, secret).unwrap();
        let issuer = CertifiedIssuer::self_signed(params, key).unwrap();
        TestCa { issuer, dir, secret_file: Some(file) }
    }

    pub fn secret(&self) -> String {
        std::fs::read_to_string(self.secret_file.as_ref().unwrap()).unwrap()
    }

    /// Creates a TLS directory. User certificates also have the nodes' names, which must not grant node access.
    pub fn issue(&self, name: &str, valid_seconds: i64) -> PathBuf {
        self.issue_in_unit("staff", name, valid_seconds)
    }

    pub fn issue_in_unit(&self, unit: &str, name: &str, valid_seconds: i64) -> PathBuf {
        let mut params = CertificateParams::new(["127.0.0.1".into(), "distkv".into()]).unwrap();
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        params.distinguished_name.push(DnType::CommonName, name);
        let until =
            std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_add_signed(valid_seconds);
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(until);
        let key = KeyPair::generate().unwrap();
        let dir = tempfile::tempdir_in(&self.dir).unwrap().keep();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        for (file, pem) in [
            ("ca.crt", self.issuer.pem()),
            ("tls.crt", certificate.pem()),
            ("tls.key", key.serialize_pem()),
        ] {
            std::fs::write(dir.join(file), pem).unwrap();
        }
        dir
    }

    /// A bare TLS server that presents a certificate for this name.
    pub fn server(&self, name: &str) -> TlsAcceptor {
        #[expect(deprecated, reason = "ring is the only provider")]
        let config = ServerConfig::builder().with_no_client_auth();
        Arc::new(config.with_cert_resolver(identity(&self.issue(name, 3600)))).into()
    }

    pub fn node_options(&self) -> NodeConfig {
        let mut options = NodeConfig::default();
        match &self.secret_file {
            None => options.tls = TlsConfig::in_dir(self.issue("node", 3600)),
            file => options.tls.secret_file = file.clone(),
        }
        options.founding.partitions = Some(1);
        options
    }

    pub fn login(&self, user: &str) -> Login {
        Login::Certificate(self.issue(user, 3600))
    }
}

/// The certificate and key of a TLS directory, not checked against each other.
fn identity(dir: &Path) -> Arc<SingleCertAndKey> {
    let chain = vec![CertificateDer::from_pem_file(dir.join("tls.crt")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(dir.join("tls.key")).unwrap();
    Arc::new(CertifiedKey::new(chain, crypto::ring::sign::any_supported_type(&key).unwrap()).into())
}

#[derive(Clone)]
pub enum Login {
    Plaintext(Option<String>),
    NoCertificate,
    Certificate(PathBuf),
    Token(String),
}

/// Nodes with one partition, so that all but one of them forward.
pub struct TlsCluster {
    pub nodes: Vec<Node>,
    pub ca: TestCa,
}

impl TlsCluster {
    pub fn start(count: usize) -> TlsCluster {
        TlsCluster::start_with(TestCa::new(), count)
    }

    /// A cluster with certificate files, and then one with a secret.
    pub fn both(count: usize) -> impl Iterator<Item = TlsCluster> {
        [TestCa::new(), TestCa::of_secret()].into_iter().map(move |ca| Self::start_with(ca, count))
    }

    pub fn start_with(ca: TestCa, count: usize) -> TlsCluster {
        let mut nodes = Vec::<Node>::new();
        for _ in 0..count {
            let mut options = ca.node_options();
            options.in_memory = true;
            options.join = nodes.iter().map(Node::address).collect();
            nodes.push(Node::start(options).wait().unwrap());
        }
        TlsCluster { nodes, ca }
    }

    pub fn admin(&self) -> Client {
        self.nodes[0].client().unwrap()
    }

    pub async fn change(&self, change: AccessChange) {
        self.admin().change_access(change, long_timeout()).await.unwrap();
    }

    /// Creates a user with a role of the same name.
    pub async fn user(&self, name: &str, permission: Permission, prefix: &str) -> Login {
        self.change(AccessChange::AddUser { user: name.into() }).await;
        self.change(AccessChange::AddRole { role: name.into() }).await;
        self.change(AccessChange::GrantPrefix {
            role: name.into(),
            prefix: prefix.into(),
            permission,
        })
        .await;
        self.change(AccessChange::GrantRole { user: name.into(), role: name.into() }).await;
        self.ca.login(name)
    }

    pub async fn client(&self, address: &str, user: &str) -> kvcore::api::Result<Client> {
        let tls = TlsConfig::in_dir(self.ca.issue(user, 3600));
        let options = ClientOptions { tls, connect_timeout: TIMEOUT, ..ClientOptions::default() };
        Client::connect(address, options).await
    }

    /// A new connection, made on first use.
    pub fn connect(&self, node: usize, login: &Login) -> Connection {
        let endpoint =
            Channel::from_shared(format!("http://{}", self.nodes[node].address())).unwrap();
        let endpoint = endpoint.initial_stream_window_size(64 * 1024);
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.issuer.der().clone()).unwrap();
        #[expect(deprecated, reason = "ring is the only provider")]
        let config = ClientConfig::builder().with_root_certificates(roots);
        let (config, token) = match login {
            Login::Plaintext(token) => {
                return Connection { channel: endpoint.connect_lazy(), token: token.clone() };
            }
            Login::NoCertificate => (config.with_no_client_auth(), None),
            Login::Token(token) => (config.with_no_client_auth(), Some(token.clone())),
            Login::Certificate(dir) => (config.with_client_cert_resolver(identity(dir)), None),
        };
        Connection {
            channel: endpoint.connect_with_connector_lazy(Connector(Arc::new(config).into())),
            token,
        }
    }
}

struct Connector(TlsConnector);

impl Service<Uri> for Connector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = std::io::Error;
    type Future = BoxFuture<'static, std::io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.0.clone();
        Box::pin(async move {
            let tcp = TcpStream::connect(uri.authority().unwrap().as_str()).await?;
            tcp.set_nodelay(true)?;
            Ok(TokioIo::new(tls.connect("127.0.0.1".try_into().unwrap(), tcp).await?))
        })
    }
}

pub struct Connection {
    pub channel: Channel,
    token: Option<String>,
}

impl Connection {
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request
                .metadata_mut()
                .insert("authorization", format!("Bearer {token}").parse().unwrap());
        }
        request
    }

    pub async fn link(self, hello: Hello) -> Result<Link, Kind> {
        let (outgoing, packets) = mpsc::unbounded();
        let incoming = PeerClient::new(self.channel.clone()).link(self.request(packets)).await;
        let mut link =
            Link { outgoing, incoming: incoming.map_err(|_| Kind::Closed)?.into_inner(), calls: 0 };
        link.exchange(frame::Body::Hello(Hello { protocol: 1, ..hello })).await?;
        Ok(link)
    }
}

pub struct Link {
    outgoing: mpsc::UnboundedSender<Packet>,
    pub incoming: Streaming<Packet>,
    calls: u64,
}

impl Link {
    pub async fn call(&mut self, request: message::Request) -> Result<reply::Body, Kind> {
        self.calls += 1;
        match self
            .exchange(frame::Body::Request(message::Request { timeout_ms: 30_000, ..request }))
            .await?
        {
            frame::Body::Reply(reply) => Ok(reply.body.unwrap()),
            other => panic!("{other:?}"),
        }
    }

    async fn exchange(&mut self, body: frame::Body) -> Result<frame::Body, Kind> {
        let packet =
            Packet { frames: vec![Frame { call: self.calls, body: Some(body) }], log_sequence: 0 };
        self.outgoing.unbounded_send(packet).map_err(|_| Kind::Closed)?;
        loop {
            for frame in self.incoming.message().await.ok().flatten().ok_or(Kind::Closed)?.frames {
                match frame.body.unwrap() {
                    frame::Body::Request(_) | frame::Body::Cancel(_) => {}
                    frame::Body::Failure(failure) => {
                        return Err(Kind::from_code(failure.code).unwrap());
                    }
                    response => return Ok(response),
                }
            }
        }
    }
}
