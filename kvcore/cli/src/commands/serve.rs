//! `distkv serve`: runs a node until it is signalled to stop, leaves the cluster or fails.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use clap::Args;
use kvcore::api::{Kind, Node, NodeConfig, Op, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::args::{environment, path};
use crate::config::Settings;
use crate::output::report;
use crate::signals::Listener;
use crate::{logging, malloc};

/// How often freed memory is returned to the operating system.
const TRIM_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct Serve {
    #[command(flatten)]
    settings: Settings,
    /// TOML configuration file; keys are the flag names with `_` for `-`. Flags override the environment, which
    /// overrides the file [env: DISTKV_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Wakes the main thread.
enum Event {
    /// Startup has succeeded or failed.
    Started,
    ShutdownRequested,
    /// The node has left the cluster or failed, or its membership cannot be determined.
    Departed,
}

impl Serve {
    /// Serves until SIGTERM or SIGINT, or until the node leaves the cluster or fails. A second signal exits at once.
    ///
    /// # Errors
    /// Those of the settings, [`Node::start`], [`Node::departed`] and closing the node.
    pub fn run(self) -> Result<ExitCode> {
        let read = || -> Result<Settings> {
            let path = match &self.config {
                Some(path) => Some(path.clone()),
                None => environment::get("config")?.map(PathBuf::from),
            };
            let path = path.map(path::expand);
            let file = path.as_deref().map(Settings::read).transpose()?.unwrap_or_default();
            let variables = environment::of_node()?;
            Ok(Settings::from_environment(|name| variables.get(name).cloned())?.over(file))
        };
        // An error in the settings is logged in the requested format too.
        let lower = read();
        let fallback = || Settings::log_format_of(environment::preference);
        let settings = self.settings.over(lower.as_ref().map_or_else(|_| fallback(), Clone::clone));
        logging::init_queued(
            // `raft_inner` logs each call to a stopped replica, which is normal after a split or a move.
            "warn,kvcore=info,distkv=info,openraft=error,openraft::raft::raft_inner=off",
            settings.log_format(),
        )?;
        environment::warn_of_unknown();
        lower?;
        let config = settings.node_config()?;

        raise_descriptor_limit();
        let (sender, events) = sync_channel(4);
        let _signals = listen(sender.clone())?;
        serve(config, sender, &events).map(|()| ExitCode::SUCCESS)
    }
}

/// Raises the soft limit on open files to the hard one. Only the program does so: a host process owns its limits.
fn raise_descriptor_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    // The hard limit is infinite on macOS, which may refuse a soft limit above OPEN_MAX.
    let fallback = getrlimit(Resource::Nofile).current.map(|current| current.max(10_240));
    if let Err(error) = set(maximum).or_else(|_| set(fallback)) {
        tracing::warn!(%error, "the limit on open files was not raised");
    }
}

fn serve(config: NodeConfig, sender: SyncSender<Event>, events: &Receiver<Event>) -> Result<()> {
    let start = Node::start(config);
    // Sending cannot fail: the receiver lives until exit, and the capacity covers all events.
    let started = sender.clone();
    start.on_ready(move || drop(started.try_send(Event::Started)));
    if let Ok(Event::ShutdownRequested) = events.recv() {
        return cancel_startup(start);
    }
    let node = start.wait()?;

    let id = node.id();
    let listen = node.listen_address();
    let cluster = node.cluster();
    let http = node.http_address().map(|address| format!(" http={address}")).unwrap_or_default();
    let ready = format!("ready node={id} listen={listen} cluster={cluster}{http}\n");
    // A reader of the ready line can rely on the startup warnings being in the log.
    logging::flush();
    if let Err(error) = report::print(ready.as_bytes()) {
        // Keep serving clients even if stdout is closed.
        tracing::warn!(%error, "the ready line could not be printed");
    }
    let departed = node.departed();
    departed.on_ready(move || drop(sender.try_send(Event::Departed)));
    loop {
        match events.recv_timeout(TRIM_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => malloc::trim(),
            Ok(Event::Started) => {}
            Ok(Event::ShutdownRequested) | Err(RecvTimeoutError::Disconnected) => break,
            Ok(Event::Departed) => match departed.take() {
                Some(Err(error)) if error.kind() == Kind::Corruption => {
                    // Report the corruption rather than a secondary error from closing.
                    drop(node.close());
                    return Err(error);
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "cannot determine whether the node has left")
                }
                _ => {
                    tracing::info!(node = %id, "the node has left the cluster; shutting down");
                    break;
                }
            },
        }
    }
    node.close()
}

/// Cancels startup. An incomplete startup is then not an error, but a failure to stop is.
fn cancel_startup(start: Op<Node>) -> Result<()> {
    start.cancel();
    match start.wait() {
        Ok(node) => node.close(),
        Err(error) if error.kind() == Kind::Cancelled => {
            tracing::info!(%error, "shutdown requested during startup");
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Requests a shutdown at the first SIGTERM or SIGINT, and exits at the second.
fn listen(sender: SyncSender<Event>) -> Result<Listener> {
    let mut requested = false;
    Listener::start(&[SIGTERM, SIGINT, SIGHUP], move |signal| {
        if signal.number == SIGHUP {
            tracing::info!(
                "ignoring SIGHUP: TLS files reload by themselves, and other settings need a restart"
            );
        } else if std::mem::replace(&mut requested, true) {
            // Every acknowledged write is already on disk.
            signal_hook::low_level::exit(1);
        } else {
            drop(sender.try_send(Event::ShutdownRequested));
        }
    })
}
