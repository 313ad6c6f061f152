//! Opens a store or connects to one.

use std::fmt;
use std::path::Path;

use kvcore::api::{Client, Node, Result, Scoped, SettingScope, SettingValue, Settings};

use crate::call::Pending;
use crate::db::Db;
use crate::lazy::{Lazy, run};

/// Opens the store in a directory, which is created if needed. One process at a time can open it this way; see
/// [`Builder::open_shared`] for several.
pub fn open(directory: impl AsRef<Path>) -> Pending<Db> {
    builder().data_dir(directory).open()
}

/// Connects a thin client, which stores no data, to a location:
///
/// - any members of a cluster, as in `"a:7400,b:7400"` or `"distkv://a:7400?tls_dir=client"`;
/// - a directory that starts with `/` or `./`, which is opened as by [`Builder::open_shared`].
pub fn connect(location: impl AsRef<str>) -> Pending<Db> {
    builder().connect(location)
}

/// Starts with the default settings: a single node in memory.
pub fn builder() -> Builder {
    Builder::default()
}

/// The settings of a cluster member or a client. They are validated when it opens.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// let first = distkv::builder().open().await?;
/// let address = first.node().unwrap().address();
///
/// let second = distkv::builder().join([address]).set("in_memory", true).open().await?;
/// first.put("city", "Vienna").await?;
/// assert_eq!(second.get("city").await?.unwrap(), "Vienna");
/// # Ok(()) }
/// ```
///
/// The instances of a service all get the same settings:
///
/// ```no_run
/// # async fn start() -> distkv::Result<()> {
/// let db = distkv::builder()
///     .data_dir("/var/lib/shop")
///     .set("cluster_name", "shop")
///     .set("peers", "shop-peers:7400")
///     .set("secret_file", "/run/secrets/shop")
///     .set("archive", "s3://bucket/shop")
///     .open()
///     .await?;
/// // Serve until SIGTERM, for which distkv installs no handler. Then:
/// db.close().await
/// # }
/// ```
#[derive(Clone, Default)]
#[must_use = "a builder does nothing until you call `open` or `connect`"]
pub struct Builder(Vec<(String, SettingValue)>);

impl Builder {
    /// Keeps the data in this directory. Default: in memory, which a cluster member must confirm with `in_memory`.
    pub fn data_dir(self, directory: impl AsRef<Path>) -> Builder {
        self.set("data_dir", directory.as_ref().to_owned())
    }

    /// Listens for members and clients on `IP:PORT`. Beyond loopback, it needs TLS or `allow_plaintext`. Default: a free
    /// loopback port.
    pub fn listen(self, address: impl ToString) -> Builder {
        self.set("listen", address.to_string())
    }

    /// Advertises this `HOST:PORT` to members and clients. Default: the listen address.
    pub fn advertise(self, address: impl ToString) -> Builder {
        self.set("advertise", address.to_string())
    }

    /// Joins the cluster of any of these `HOST:PORT`. A name stands for all its addresses.
    pub fn join(self, addresses: impl IntoIterator<Item = impl ToString>) -> Builder {
        self.set("join", Vec::from_iter(addresses.into_iter().map(|address| address.to_string())))
    }

    /// Creates the cluster once this many nodes at the `join` addresses are up, unless one of them belongs to a cluster.
    pub fn bootstrap_expect(self, nodes: u32) -> Builder {
        self.set("bootstrap_expect", nodes)
    }

    /// Declares that the disk does not outlive the instance. Closing then moves the node's replicas to other members.
    pub fn ephemeral(self, ephemeral: bool) -> Builder {
        self.set("ephemeral", ephemeral)
    }

    /// Serves lease reads from this node's replicas, also as a follower. Writes then wait for this node.
    pub fn local_reads(self, local_reads: bool) -> Builder {
        self.set("local_reads", local_reads)
    }

    /// Enables TLS and access control, with a directory that `distkv certs` has written.
    pub fn tls_dir(self, directory: impl AsRef<Path>) -> Builder {
        self.set("tls_dir", directory.as_ref().to_owned())
    }

    /// Sets any other option by name, from a typed value or from text such as `"64MiB"`. Nodes have `zone`,
    /// `memory_limit`, `http_listen`, `backup_dir` and the other flags of `distkv serve`. Thin clients have `timeout` and
    /// `token`. The error for an unknown name lists them all.
    pub fn set(mut self, name: &str, value: impl Into<SettingValue>) -> Builder {
        self.0.push((name.to_owned(), value.into()));
        self
    }

    /// Starts a node in this process, and completes when it can serve. Dropping the future blocks until the node has
    /// stopped, as dropping a [`Db`] does.
    pub fn open(self) -> Pending<Db> {
        Pending(Lazy::new(async move |()| {
            let options = self.settings(SettingScope::Node)?.store_config()?;
            let into_db = |node: Node| Ok(Db::new(node.client()?, Some(node), None));
            Starting { op: run(Node::start(options)), into_db }.finish().await
        }))
    }

    /// Opens a directory together with other processes of this machine. One of them runs the node, and another takes
    /// over when it exits.
    pub fn open_shared(self) -> Pending<Db> {
        Pending(Lazy::new(async move |()| {
            let op = self.settings(SettingScope::Node)?.open_shared();
            Starting { op: run(op), into_db: db_from_client }.finish().await
        }))
    }

    /// As [`connect`], with these settings. Those in the location take precedence.
    pub fn connect(self, location: impl AsRef<str>) -> Pending<Db> {
        let location = location.as_ref().to_owned();
        Pending(Lazy::new(async move |()| {
            let op = self.settings(SettingScope::Client)?.connect(&location);
            Starting { op: run(op), into_db: db_from_client }.finish().await
        }))
    }

    fn settings(self, scope: SettingScope) -> Result<Settings> {
        let mut settings = Settings::new(scope);
        self.0.into_iter().try_for_each(|(name, value)| settings.set(&name, value))?;
        Ok(settings)
    }
}

fn db_from_client(client: Client) -> Result<Db> {
    Ok(Db::new(client, None, None))
}

/// An open in progress. Dropping it waits until it is undone, so that its directory is free, and an ephemeral node has
/// returned its replicas before the process exits.
struct Starting<T: Send + 'static> {
    op: Scoped<T>,
    into_db: fn(T) -> Result<Db>,
}

impl<T: Send + 'static> Starting<T> {
    async fn finish(mut self) -> Result<Db> {
        (&mut self.op).await.and_then(self.into_db)
    }
}

impl<T: Send + 'static> Drop for Starting<T> {
    fn drop(&mut self) {
        drop(self.op.stop().map(self.into_db));
    }
}

/// Shows only the names, because a value may be a token.
impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Builder")
            .field(&Vec::from_iter(self.0.iter().map(|setting| &setting.0)))
            .finish()
    }
}
