//! Connects a thin client to a location.

use kvcore_client::Router;
use kvcore_rpc::{Certificates, Identity, Pool, Security};
use kvcore_types::{Error, Result};

use super::client::{Client, Target};
use super::config::client_options::ClientOptions;
use super::config::input;
use super::config::location::{Address, Location};
use super::config::settings::Settings;
use super::execution::op::Op;
use super::execution::runtime::Runtime;
use super::process::system;
use super::shared::{self, Opener};

impl Client {
    /// Connects a thin client to a [`Location`], whose settings override `options`. A cluster is reached through any of the
    /// given members; the client discovers the others and stays bound to that cluster. A directory is opened as a
    /// [shared store](Client::open_shared) for this OS user.
    ///
    /// # Errors
    /// `InvalidArgument` for a location that does not parse; `Unavailable` if no member answers within the connect
    /// timeout; `WrongCluster` if those that answer have another `cluster_name`. With TLS: `InvalidArgument` for unusable files;
    /// `Unauthenticated` if either side rejects the other; `PermissionDenied` for an unknown user.
    pub fn connect(location: &str, options: ClientOptions) -> Op<Client> {
        let mut settings = Settings::default();
        settings.client = options;
        start(location, settings, Opener::Program).unwrap_or_else(|error| Op::ready(Err(error)))
    }
}

impl Settings {
    /// Opens `data_dir` as a shared store, with the configuration of [`store_config`](Settings::store_config).
    ///
    /// # Errors
    /// As [`Client::open_shared`].
    pub fn open_shared(&self) -> Op<Client> {
        self.store_config().map_or_else(|error| Op::ready(Err(error)), Client::open_shared)
    }

    /// Connects a client with these settings. For a directory they may include those of a node.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub fn connect(&self, endpoints: &str) -> Op<Client> {
        self.connect_as(endpoints, Opener::Program)
    }

    /// As [`connect`](Settings::connect), in the worker of a process pool that was handed its parent's client.
    #[doc(hidden)]
    pub fn connect_child(&self, endpoints: &str) -> Op<Client> {
        self.connect_as(endpoints, Opener::Child)
    }

    fn connect_as(&self, endpoints: &str, opener: Opener) -> Op<Client> {
        start(endpoints, self.for_both_scopes(), opener)
            .unwrap_or_else(|error| Op::ready(Err(error)))
    }
}

fn start(location: &str, mut settings: Settings, opener: Opener) -> Result<Op<Client>> {
    let location = Location::parse(location)?;
    location.apply(&mut settings)?;
    settings.client.limits.validate()?;
    match location.address {
        Address::Endpoints(list) => to_cluster(&list, settings.client),
        Address::Directory(_) if settings.client.token.is_some() => Err(Error::invalid_argument(
            "a directory is opened with full access and takes no token; remove it, or connect to an address",
        )),
        Address::Directory(_) => {
            Ok(shared::open(settings.store_config()?, settings.client, opener))
        }
    }
}

fn to_cluster(endpoints: &str, mut options: ClientOptions) -> Result<Op<Client>> {
    options.tls.paths().for_each(input::make_absolute);
    let tls = options.tls.is_enabled();
    let parsed = endpoints.split(',').map(|endpoint| input::endpoint(endpoint, tls));
    let endpoints =
        parsed.collect::<Result<Vec<_>>>().map_err(|error| match endpoints.contains(':') {
            true => error,
            false => error.with("hint", "a directory starts with / or ./"),
        })?;
    options.validate_credentials()?;
    let runtime = Runtime::shared()?;
    Ok(Op::spawn(&runtime.handle().clone(), async move {
        let security = Security {
            tls: Certificates::load(&options.tls, None).await?,
            token: options.token.as_ref().map(|token| token.trim().into()),
            ..Security::default()
        };
        let pool = Pool::with_security(
            Identity::default(),
            None,
            &options.limits,
            system::environment(),
            security,
        );
        pool.set_cluster_name(options.cluster_name.clone());
        let connected = Router::connect(pool.clone(), endpoints, options.connect_timeout).await;
        let router = match connected {
            Ok(router) => router,
            Err(error) => {
                pool.close().await;
                return Err(error);
            }
        };
        Ok(Client::routed(pool, router, Target::Cluster, options, runtime, None))
    }))
}
