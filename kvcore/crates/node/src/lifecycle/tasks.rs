//! Starts the supervised background tasks, and gives each the parts of the node that it uses.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{
    archive, backups, credentials, discovery, full_stop, incarnation, peers, recover, removal,
    settings,
};
use crate::admin::access;
use crate::compaction;
use crate::context::Core;
use crate::health::{check_quorum, clocks, disk_monitor, disk_stall, failover, liveness, report};
use crate::rebalance::{catch_up, executor, scheduler};
use crate::replicas::{log_compaction, quiescence, reclaim, reconciler, scrub, splitter, usage};
use crate::service::coordination::sweeper;
use crate::service::dispatch::Handlers;
use crate::service::transactions::resolver;
use crate::service::{cache, key_groups};
use crate::storage::space::SpaceMonitor;

pub(super) fn spawn_all(
    tasks: &mut JoinSet<()>,
    core: &Arc<Core>,
    monitor: SpaceMonitor,
    handlers: Arc<Handlers>,
) {
    let restarts = core.cluster.pool.restarts();
    let monitor = Arc::new(Mutex::new(monitor));
    // Takes the name, the function, the parts that it borrows, and any further argument.
    macro_rules! spawn {
        ($name:literal, $run:path, [$($($part:ident).+),+] $(, $more:ident)?) => {
            let state = (core.clone(), $($more.clone())?);
            tasks.spawn(restarts.supervise($name, state, |(core, $($more)?)| {
                $run($(&core.$($part).+),+ $(, $more)?).boxed()
            }));
        };
    }
    tasks.spawn(until_halted(core, "reconciler", |core| {
        let Core { cluster, host, disk, backups, departed, .. } = &**core;
        reconciler::run(cluster, host, disk, backups, departed).boxed()
    }));
    tasks.spawn(until_halted(core, "splitter", |core| {
        splitter::run(&core.cluster, &core.host, &core.disk, &core.counters).boxed()
    }));
    spawn!("disk_monitor", disk_monitor::run, [host, disk, departed], monitor);
    spawn!("disk_stall", disk_stall::run, [host, disk, cluster.timers]);
    spawn!("log_compaction", log_compaction::run, [cluster, host, disk]);
    spawn!("reclaim", reclaim::run, [host, disk]);
    spawn!("compaction", compaction::run, [compaction, disk.storage]);
    spawn!("usage", usage::run, [cluster, host, quotas]);
    spawn!("liveness", liveness::run, [cluster, host, disk, departed]);
    spawn!("clocks", clocks::run, [cluster, host]);
    spawn!("executor", executor::run, [cluster, host, disk]);
    spawn!("scheduler", scheduler::run, [cluster, host, disk]);
    spawn!("failover", failover::run, [cluster, host]);
    spawn!("quiescence", quiescence::run, [cluster, host]);
    spawn!("check_quorum", check_quorum::run, [cluster, host, counters]);
    spawn!("catch_up", catch_up::run, [cluster, host, disk]);
    spawn!("access", access::run, [cluster, options]);
    spawn!("resolver", resolver::run, [service]);
    spawn!("key_groups", key_groups::driver::run, [service]);
    spawn!("sweeper", sweeper::run, [service]);
    spawn!("scrub", scrub::run, [cluster, host, disk, counters, options, env]);
    spawn!("report", report::run, [cluster, host, disk]);
    spawn!("discovery", discovery::run, [host, cluster, options]);
    spawn!("finalize", full_stop::finalize, [cluster]);
    spawn!("settings", settings::run, [cluster, disk, options]);
    tasks.spawn(restarts.supervise(
        "backups",
        (core.clone(), handlers.clone()),
        |(core, handlers)| backups::run(core.clone(), handlers.clone()).boxed(),
    ));
    if cfg!(feature = "archive") {
        tasks.spawn(until_halted(core, "archive", |core| archive::run(core.clone()).boxed()));
    }
    if core.options.recovers() {
        tasks.spawn(restarts.supervise("recover", core.clone(), |core| recover::run(core).boxed()));
    }
    if core.options.tls.is_enabled() {
        spawn!("credentials", credentials::run, [cluster, host]);
    }
    if core.options.local_reads {
        spawn!("cache", cache::run, [service]);
    }
    if core.options.has_peers {
        spawn!("peers", peers::warn_of_risks, [options], handlers);
    }
    spawn!("removal", removal::run, [cluster, departed], handlers);
    spawn!("incarnation", incarnation::run, [host, cluster, disk, departed]);
}

/// Supervises a task that must end before `distkv recover` stops the replicas.
fn until_halted(
    core: &Arc<Core>,
    name: &'static str,
    run: fn(&Arc<Core>) -> BoxFuture<'_, ()>,
) -> BoxFuture<'static, ()> {
    core.cluster.pool.restarts().supervise(name, core.clone(), move |core| {
        core.cluster.process.halt.unless_halted(run(core)).boxed()
    })
}
