//! Starts the background tasks, and gives each the parts of the node that it uses.

use std::sync::Arc;

use futures::FutureExt;
use tokio::task::JoinSet;

use super::{backups, discovery, incarnation, removal, settings};
use crate::node::admin::access;
use crate::node::compaction;
use crate::node::context::Core;
use crate::node::health::{
    check_quorum, clocks, disk_monitor, disk_stall, failover, liveness, report,
};
use crate::node::rebalance::{catch_up, executor, scheduler};
use crate::node::replicas::{
    log_compaction, quiescence, reclaim, reconciler, scrub, splitter, usage,
};
use crate::node::service::coordination::sweeper;
use crate::node::service::dispatch::Handlers;
use crate::node::service::key_groups;
use crate::node::service::transactions::resolver;
use crate::node::storage::space::SpaceMonitor;

pub(super) fn spawn_all(
    tasks: &mut JoinSet<()>,
    core: &Arc<Core>,
    monitor: SpaceMonitor,
    handlers: Arc<Handlers>,
) {
    // Takes the function, the parts that it borrows, and any further argument.
    macro_rules! spawn {
        ($run:path, [$($($part:ident).+),+] $(, $more:ident)?) => {{
            let core = core.clone();
            tasks.spawn(async move { $run($(&core.$($part).+),+ $(, $more)?).await }.boxed());
        }};
    }
    spawn!(reconciler::run, [cluster, host, disk, backups, departed]);
    spawn!(disk_monitor::run, [host, disk, departed], monitor);
    spawn!(disk_stall::run, [host, disk, cluster.timers]);
    spawn!(log_compaction::run, [cluster, host, disk]);
    spawn!(reclaim::run, [host, disk]);
    spawn!(compaction::run, [compaction, disk.storage]);
    spawn!(usage::run, [cluster, host, quotas]);
    spawn!(liveness::run, [cluster, host, disk, departed]);
    spawn!(clocks::run, [cluster, host]);
    spawn!(executor::run, [cluster, host, disk]);
    spawn!(scheduler::run, [cluster, host, disk]);
    spawn!(splitter::run, [cluster, host, disk, counters]);
    spawn!(failover::run, [cluster, host]);
    spawn!(quiescence::run, [cluster, host]);
    spawn!(check_quorum::run, [cluster, host, counters]);
    spawn!(catch_up::run, [cluster, host, disk]);
    spawn!(access::run, [cluster, options]);
    spawn!(resolver::run, [service]);
    spawn!(key_groups::driver::run, [service]);
    spawn!(sweeper::run, [service]);
    spawn!(scrub::run, [cluster, host, disk, counters, options, env]);
    spawn!(report::run, [host, disk]);
    spawn!(discovery::run, [host, cluster, options]);
    spawn!(settings::run, [cluster, disk, options]);
    tasks.spawn(backups::run(core.clone(), handlers.clone()).boxed());
    spawn!(removal::run, [cluster, departed], handlers);
    spawn!(incarnation::run, [host, cluster, disk, departed]);
}
