//! Opens a node's ports and loads its certificates. Until the node has started, only probes are answered.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use kvcore_rpc::{Certificates, Pool, Security};
use kvcore_runtime::os::poll_as_process;
use kvcore_runtime::{Restarts, blocking};
use kvcore_types::config::{NodeConfig, listen_address};
use kvcore_types::{Environment, Error, Result};
use tokio::net::TcpListener;

use crate::service::dispatch::Handlers;
use crate::service::gateway::Gateway;
use crate::storage::directory::revocations_file;
use crate::storage::identity::Identity;
use crate::storage::sharing::SharedFile;

/// A node's open ports.
pub(super) struct Listening {
    pub(super) bound: SocketAddr,
    pub(super) http: Option<SocketAddr>,
    /// The advertised address.
    pub(super) address: String,
    pub(super) pool: Pool,
    pub(super) handlers: Arc<Handlers>,
}

pub(super) async fn listen(
    config: &NodeConfig,
    identity: &Identity,
    env: &Environment,
    restarts: &Restarts,
) -> Result<Listening> {
    let (listener, bound) = bind("listen", &config.listen).await?;
    let (http_listener, http) = match &config.http_listen {
        Some(address) => Some(bind("http_listen", address).await?).unzip(),
        None => (None, None),
    };
    let address = config.advertise.clone().unwrap_or_else(|| bound.to_string());
    let revocations = match config.data_dir.clone().filter(|_| config.tls.is_enabled()) {
        Some(dir) => Some(blocking(move || revocations_file(&dir)).await?),
        None => None,
    };
    let security = Security {
        tls: Certificates::load_remembering(&config.tls, Some(&address), revocations).await?,
        allow_plaintext: config.allow_plaintext,
        same_user_only: config.checks_os_user(),
        host_keys: config
            .data_dir
            .as_deref()
            .filter(|_| config.checks_os_user())
            .map(SharedFile::keys),
        ..Security::default()
    };
    if config.tls.is_enabled() && config.allow_plaintext {
        let warning = "allow_plaintext gives full access without authentication; remove it once all nodes and clients use TLS";
        tracing::warn!(listen = %bound, "{warning}");
        // Also warn programs that have not enabled logging.
        if !tracing::dispatcher::has_been_set() {
            let line = format!("distkv: {warning} listen={bound}\n");
            drop(blocking(move || Ok(io::stderr().write_all(line.as_bytes())?)).await);
        }
    }
    let handlers = Arc::new(Handlers::new(config.limits.inflight_bytes)?);
    let rpc_identity = kvcore_rpc::Identity {
        node: Some(identity.node),
        cluster: identity.membership.as_ref().map(|membership| membership.cluster),
        address: address.clone(),
    };
    let pool = Pool::with_restarts(
        rpc_identity,
        Some(handlers.clone()),
        &config.limits,
        env.clone(),
        security,
        restarts.clone(),
    );
    pool.set_cluster_name(config.cluster_name.clone());
    pool.set_joins(!config.join.is_empty());
    if identity.membership.as_ref().is_some_and(|membership| membership.excludes_previous_release())
    {
        pool.refuse_previous_release();
    }
    if config.data_dir.is_some() {
        pool.incarnations().await_log();
    }
    let gateway = Gateway::new(handlers.clone(), config.limits.clone(), env.clone());
    let serving = pool.serve(listener, Some(Arc::new(gateway))).and_then(|()| {
        http_listener.map_or(Ok(()), |listener| pool.serve_http(listener, handlers.clone()))
    });
    if let Err(error) = serving {
        pool.close().await;
        return Err(error);
    }
    Ok(Listening { bound, http, address, pool, handlers })
}

async fn bind(option: &str, address: &str) -> Result<(TcpListener, SocketAddr)> {
    let unusable = |error: std::io::Error| {
        Error::invalid_argument("cannot listen on the address").with(option, address).because(error)
    };
    let binding = TcpListener::bind(listen_address(option, address)?);
    let listener = poll_as_process(binding).await.map_err(unusable)?;
    let bound = listener.local_addr().map_err(unusable)?;
    Ok((listener, bound))
}
