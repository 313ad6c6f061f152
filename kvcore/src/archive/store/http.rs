//! The HTTP client for object stores. It has its own TLS provider, because the process's default one is the host's to choose.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use crate::types::{Error, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than the default interval, so that a connection serves the next increment, and shorter than S3 keeps one open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(super) struct Http(legacy::Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

impl Http {
    /// Reads the system's CA certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Blocks.
    pub(super) fn new() -> Result<Http> {
        let (found, mut roots) = (openssl_probe::probe(), RootCertStore::empty());
        let listed = found.cert_dir.iter().filter_map(|dir| dir.read_dir().ok()).flatten();
        let files = found.cert_file.into_iter().chain(listed.flatten().map(|entry| entry.path()));
        for file in files.filter(|file| file.is_file()) {
            let certificates = CertificateDer::pem_file_iter(file).into_iter().flatten();
            roots.add_parsable_certificates(certificates.flatten());
        }
        roots.roots.sort_by(|one, other| one.subject.cmp(&other.subject));
        roots.roots.dedup();
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; docs/security.md states that limit"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::internal("cannot configure TLS").because(error))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let client = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(connector.enable_http1().wrap_connector(tcp));
        Ok(Http(client))
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Http {
    fn call<'this, 'future>(
        &'this self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = std::result::Result<HttpResponse, HttpError>> + Send + 'future>>
    where
        'this: 'future,
        Self: 'future,
    {
        Box::pin(async move {
            let response = self.0.request(request).await.map_err(|error| {
                // Both kinds are retried. A conditional write that was repeated is read back.
                let connecting = error.is_connect();
                HttpError::new(
                    if connecting { HttpErrorKind::Connect } else { HttpErrorKind::Request },
                    error,
                )
            })?;
            let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
            Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
        })
    }
}
