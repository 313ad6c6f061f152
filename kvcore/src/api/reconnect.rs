//! Replaces a client that a forked child has inherited.
//!
//! Threads that the child does not have may hold any lock of the inherited client, so the new one shares nothing with it.

use kvcore_rpc::{Certificates, Identity, Pool, Security};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, Kind, Result};

use super::client::{Client, Origin, Target};
use super::config::client_options::ClientOptions;
use super::execution::runtime::{Runtime, enter};
use super::process::system;
use super::shared;

/// How a client of a cluster secures its links. Blocks on the file system.
fn cluster_security(options: &ClientOptions) -> Result<Security> {
    Ok(Security {
        tls: Certificates::read(&options.tls, None)?,
        token: options.token.as_ref().map(|token| token.trim().into()),
        ..Security::default()
    })
}

impl Client {
    /// In a forked child, returns a new client with the cluster and settings of this inherited one, and its own session.
    /// It reads the TLS files again, and connects in the background. In the process that opened this client, it returns a clone.
    ///
    /// # Errors
    /// `Forked` for a client of an in-process node; `InvalidArgument` for unusable TLS files.
    pub fn after_fork(&self) -> Result<Client> {
        if !self.is_forked() {
            return Ok(self.clone());
        }
        if self.is_snapshot() {
            return Err(Error::new(
                Kind::Forked,
                "the snapshot was taken before a fork; take a new one in the child",
            ));
        }
        let Some(Origin { target, options, connection }) = self.origin() else {
            return Err(Error::new(
                Kind::Forked,
                "the client was opened before a fork, and its node runs only in the parent; open the store as shared, or connect to the node's address",
            ));
        };
        let security = match target {
            Target::Cluster => cluster_security(options)?,
            Target::SharedStore(config) => shared::store_security(config)?,
        };
        let runtime = Runtime::shared()?;
        let _entered = enter(runtime.handle()).ok_or_else(|| {
            Error::new(
                Kind::Forked,
                "an inherited client cannot reconnect in an exit handler; open a new one",
            )
        })?;
        let routes = &connection.latest().routes;
        let identity = Identity { cluster: Some(routes.cluster), ..Identity::default() };
        let pool =
            Pool::with_security(identity, None, &options.limits, system::environment(), security);
        pool.set_cluster_name(match target {
            Target::Cluster => options.cluster_name.clone(),
            Target::SharedStore(options) => options.cluster_name.clone(),
        });
        let router = routes.start(&pool)?;
        let options = options.clone();
        let runtime = runtime.clone();
        Ok(match target {
            Target::Cluster => {
                Client::routed(pool, router, Target::Cluster, options, runtime, None)
            }
            Target::SharedStore(config) => {
                let participant = shared::rejoin(config, &router)?;
                shared::client_of_store(
                    pool,
                    router,
                    NodeConfig::clone(config),
                    options,
                    runtime,
                    participant,
                )
            }
        })
    }
}
