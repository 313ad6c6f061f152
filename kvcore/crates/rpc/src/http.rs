//! The HTTP/1 listener for the status page, `/metrics` and the probes. Connections are bounded in number, time and memory.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS,
};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use kvcore_runtime::os::{NotInherited, poll_as_process};
use kvcore_types::{Error, Kind, Result};
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};

/// Beyond this many connections the oldest is closed, so idle ones cannot block a probe.
const CONNECTIONS: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(10);
const BUFFER_BYTES: usize = 16 * 1024;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long a start goes without a listener before it gets a temporary one.
const BIND_PAUSE: Duration = Duration::from_secs(1);

const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
/// The files of the status page: path, type and contents.
const PAGE: [(&str, &str, &str); 3] = [
    ("/", "text/html; charset=utf-8", include_str!("status_page/index.html")),
    ("/status.css", "text/css; charset=utf-8", include_str!("status_page/status.css")),
    ("/status.js", "text/javascript; charset=utf-8", include_str!("status_page/status.js")),
];
/// The page may load only its own files, and no inline script.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'";

/// The source of the probes, metrics and status.
pub trait Monitored: Send + Sync + 'static {
    /// Whether the node is starting or running.
    fn is_live(&self) -> bool;
    /// Whether it has its replicas, and every partition serves through it.
    fn is_ready(&self) -> bool;
    /// Whether it should get traffic: some partition serves through it.
    fn can_serve(&self) -> bool {
        self.is_ready()
    }
    /// Notes that a readiness probe has arrived.
    fn probed(&self) {}
    /// Its metrics, in the Prometheus text format.
    fn metrics(&self) -> BoxFuture<'static, Result<String>>;
    /// The data of the status page, as JSON.
    fn overview(&self) -> BoxFuture<'static, Result<String>> {
        Box::pin(std::future::ready(Err(Error::new(Kind::Unsupported, "there is no status"))))
    }
}

/// A node that waits before it can open its ports.
struct Starting;

impl Monitored for Starting {
    fn is_live(&self) -> bool {
        true
    }

    fn is_ready(&self) -> bool {
        false
    }

    fn metrics(&self) -> BoxFuture<'static, Result<String>> {
        Box::pin(std::future::ready(Err(Error::still_starting(None))))
    }
}

/// Awaits a step of a start during which the node has no listener. If that takes long, `/livez` passes at `address`
/// meanwhile, so that the process is not restarted for waiting. The port is free again when this returns.
pub async fn answering_probes<T>(address: Option<SocketAddr>, step: impl Future<Output = T>) -> T {
    let Some(address) = address else { return step.await };
    let mut answering = Box::pin(async {
        loop {
            tokio::time::sleep(BIND_PAUSE).await;
            // If the address stays unusable, the node reports that when it opens its own listener.
            if let Ok(listener) = poll_as_process(TcpListener::bind(address)).await {
                serve(&listener, Arc::new(Starting)).await;
            }
        }
    });
    tokio::select! {
        biased;
        result = step => result,
        never = &mut answering => never,
    }
}

/// Serves until it is dropped.
pub(super) async fn serve(listener: &TcpListener, node: Arc<dyn Monitored>) {
    let _registration = NotInherited::new(listener);
    let mut tasks = JoinSet::new();
    let mut open = VecDeque::<AbortHandle>::new();
    loop {
        let Ok((tcp, _)) = poll_as_process(listener.accept()).await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        open.retain(|task| !task.is_finished());
        if open.len() >= CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
            tokio::task::yield_now().await;
        }
        let node = node.clone();
        let service = service_fn(move |request| {
            let node = node.clone();
            let (head, _) = request.into_parts();
            async move {
                Ok::<_, Infallible>(respond(node.as_ref(), &head.method, head.uri.path()).await)
            }
        });
        let connection = Builder::new()
            .keep_alive(false)
            .max_buf_size(BUFFER_BYTES)
            .serve_connection(TokioIo::new(tcp), service);
        open.push_back(tasks.spawn(tokio::time::timeout(TIMEOUT, connection)));
    }
}

async fn respond(node: &dyn Monitored, method: &Method, path: &str) -> Response<String> {
    let probe = |passed, problem: &str| match passed {
        true => (StatusCode::OK, "ok\n".into()),
        false => (StatusCode::SERVICE_UNAVAILABLE, problem.into()),
    };
    if ["/readyz", "/servez"].contains(&path) {
        node.probed();
    }
    let mut content_type = TEXT;
    let (status, body) = match path {
        _ if ![Method::GET, Method::HEAD].contains(method) => {
            (StatusCode::METHOD_NOT_ALLOWED, "use GET\n".into())
        }
        "/livez" => probe(node.is_live(), "the node has stopped; see its log\n"),
        "/readyz" => probe(node.is_ready(), "the node is not ready; run `distkv health`\n"),
        "/servez" => probe(node.can_serve(), "the node cannot serve; run `distkv health`\n"),
        "/metrics" => match node.metrics().await {
            Ok(text) => (StatusCode::OK, text),
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        },
        "/status.json" => match node.overview().await {
            Ok(json) => {
                content_type = "application/json";
                (StatusCode::OK, json)
            }
            Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
        },
        _ => match PAGE.iter().find(|file| file.0 == path) {
            Some(&(_, of_file, contents)) => {
                content_type = of_file;
                (StatusCode::OK, contents.into())
            }
            None => (
                StatusCode::NOT_FOUND,
                "the paths are /, /metrics, /livez, /readyz and /servez\n".into(),
            ),
        },
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = [
        (CONTENT_TYPE, content_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CACHE_CONTROL, "no-store"),
    ];
    response
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    /// Waits for the port to open.
    async fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = loop {
            match TcpStream::connect(address).await {
                Ok(stream) => break stream,
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        };
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn a_waiting_start_is_live_but_not_ready_and_then_frees_the_port() {
        let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        let probing = answering_probes(Some(address), async {
            for (path, status) in [("/livez", " 200 "), ("/servez", " 503 "), ("/readyz", " 503 ")]
            {
                let response = get(address, path).await;
                assert!(response.lines().next().unwrap().contains(status), "{path}: {response}");
            }
        });
        tokio::time::timeout(Duration::from_secs(60), probing).await.unwrap();
        TcpListener::bind(address).await.unwrap();
    }
}
