//! The HTTP client for object stores. It has its own TLS provider, because the process's default one is the host's to choose.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kvcore_types::{Error, Result};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than the default interval, so that a connection serves the next increment, and shorter than S3 keeps one open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Google Cloud Storage and R2 answer 429 to a second write of an object within a second, which the library's own
/// retries are too quick for. All pauses together are shorter than the deadline of a request.
const THROTTLED_PAUSE_MS: std::ops::Range<u64> = 1000..1250;
const THROTTLED_RETRIES: usize = 6;

#[derive(Clone, Debug)]
pub(super) struct Http {
    client: legacy::Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>,
    has_certificates: bool,
}

/// Why no repetition of a request can succeed.
#[derive(Debug)]
pub(super) enum Unusable {
    NoCertificates,
    /// With the bucket's region, if the store has named it.
    WrongRegion(Option<String>),
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unusable::NoCertificates => "no CA certificates",
            Unusable::WrongRegion(_) => "wrong region",
        })
    }
}

impl std::error::Error for Unusable {}

impl Http {
    /// Reads the system's CA certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Blocks.
    pub(super) fn new() -> Result<Http> {
        let found = openssl_probe::probe();
        let mut roots = RootCertStore::empty();
        let listed = found.cert_dir.iter().filter_map(|dir| dir.read_dir().ok()).flatten();
        let files = found.cert_file.into_iter().chain(listed.flatten().map(|entry| entry.path()));
        for file in files.filter(|file| file.is_file()) {
            let certificates = CertificateDer::pem_file_iter(file).into_iter().flatten();
            roots.add_parsable_certificates(certificates.flatten());
        }
        roots.roots.sort_by(|one, other| one.subject.cmp(&other.subject));
        roots.roots.dedup();
        let has_certificates = !roots.is_empty();
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; docs/reference/security.md states that limit"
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
        Ok(Http { client, has_certificates })
    }

    async fn send(&self, request: HttpRequest) -> std::result::Result<HttpResponse, HttpError> {
        let unusable = |cause: Unusable| HttpError::new(HttpErrorKind::InvalidRequest, cause);
        if !self.has_certificates && request.uri().scheme_str() == Some("https") {
            return Err(unusable(Unusable::NoCertificates));
        }
        let response = self.client.request(request.clone()).await.map_err(|error| {
            // Both kinds are retried. A conditional write that was repeated is read back.
            let connecting = error.is_connect();
            HttpError::new(
                if connecting { HttpErrorKind::Connect } else { HttpErrorKind::Request },
                error,
            )
        })?;
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        let response = response.map(|body| HttpResponseBody::new(body.map_err(interrupted)));
        match wrong_region(&request, &response) {
            Some(cause) => Err(unusable(cause)),
            None => Ok(response),
        }
    }
}

/// The library drops the headers of a refusal, where S3 names the bucket's region.
fn wrong_region(request: &HttpRequest, response: &HttpResponse) -> Option<Unusable> {
    let signature = request.headers().get("authorization")?.to_str().ok()?;
    let (scope, _) = signature.split_once("/s3/aws4_request")?;
    let signed = scope.rsplit('/').next();
    let named = response.headers().get("x-amz-bucket-region").and_then(|name| name.to_str().ok());
    let is_wrong = match response.status().as_u16() {
        301 => named != signed,
        400 => named.is_some() && named != signed,
        _ => false,
    };
    is_wrong.then(|| Unusable::WrongRegion(named.map(String::from)))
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
            for _ in 0..THROTTLED_RETRIES {
                let response = self.send(request.clone()).await?;
                if response.status().as_u16() != 429 {
                    return Ok(response);
                }
                drop(response);
                let pause = Duration::from_millis(rand::random_range(THROTTLED_PAUSE_MS));
                tokio::time::sleep(pause).await;
            }
            self.send(request).await
        })
    }
}
