//! Replaces a client that a forked child has inherited.
//!
//! Threads that the child does not have may hold any lock of the inherited client, so the new one shares nothing with it.

use super::client::{Client, Origin, Target};
use super::execution::runtime::{Runtime, enter};
use super::process::system;
use super::shared;
use crate::node::{SharedFile, with_recorded_settings};
use crate::rpc::{Certificates, Identity, Pool, Security};
use crate::types::config::NodeOptions;
use crate::types::{Error, Kind, Result};

impl Target {
    fn security(&self) -> Result<Security> {
        let recorded;
        let (tls, token, store) = match self {
            Target::Cluster(credentials) => (&credentials.tls, credentials.token.as_ref(), None),
            Target::SharedStore(options) => {
                recorded = with_recorded_settings(NodeOptions::clone(options))?;
                (&recorded.tls, None, Some(&recorded))
            }
        };
        Ok(Security {
            tls: tls.is_enabled().then(|| Certificates::read(tls.clone(), None)).transpose()?,
            token: token.map(|token| token.trim().into()),
            allow_plaintext: store.is_some_and(|it| it.allow_plaintext),
            same_user_server: store.is_some_and(|it| it.same_user_only),
            host_keys: store.and_then(|it| it.data_dir.as_deref()).map(SharedFile::keys),
            ..Security::default()
        })
    }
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
        let Some(Origin { target, options, routes }) = self.origin() else {
            return Err(Error::new(
                Kind::Forked,
                "the client was opened before a fork, and its node runs only in the parent; open the store as shared, or connect to the node's address",
            ));
        };
        let (security, runtime) = (target.security()?, Runtime::shared()?);
        let _entered = enter(runtime.handle()).ok_or_else(|| {
            Error::new(
                Kind::Forked,
                "an inherited client cannot reconnect in an exit handler; open a new one",
            )
        })?;
        let identity = Identity { cluster: Some(routes.cluster), ..Identity::default() };
        let pool =
            Pool::with_security(identity, None, &options.limits, system::environment(), security);
        pool.set_cluster_name(match target {
            Target::Cluster(credentials) => credentials.cluster_name.clone(),
            Target::SharedStore(options) => options.cluster_name.clone(),
        });
        let router = routes.start(&pool)?;
        let participant = match target {
            Target::Cluster(_) => None,
            Target::SharedStore(options) => Some(shared::rejoin(options, &router)?),
        };
        Ok(Client::routed(
            pool,
            router,
            target.clone(),
            options.clone(),
            runtime.clone(),
            participant,
        ))
    }
}
