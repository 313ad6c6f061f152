//! Measures how busy the node's worker threads and its machine are.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_rpc::message::CpuLoad;
use kvcore_runtime::os;
use tokio::runtime::Handle;

/// The cumulative times at the last measurement.
#[derive(Default)]
pub(super) struct CpuMeter {
    /// Busy time as measured by the runtime. It excludes the wait for a core after a wake-up.
    busy: Duration,
    /// Runnable time of each known worker thread, as measured by the OS.
    runnable: BTreeMap<i32, Option<Duration>>,
    idle: Option<Duration>,
}

impl CpuMeter {
    /// Registers the calling thread as a worker.
    pub(super) fn register_worker(&mut self) {
        if let Some(thread) = os::thread_id() {
            self.runnable.entry(thread).or_default();
        }
    }

    /// The load since the last call. May block.
    pub(super) fn measure(&mut self, runtime: &Handle, elapsed: Duration) -> CpuLoad {
        let metrics = runtime.metrics();
        let workers = metrics.num_workers();
        let total: Duration = (0..workers).map(|nth| metrics.worker_total_busy_duration(nth)).sum();
        let busy = total.saturating_sub(std::mem::replace(&mut self.busy, total));
        let mut runnable = Duration::ZERO;
        self.runnable.retain(|thread, last| {
            runnable += advance(last, os::runnable_time(*thread)).unwrap_or_default();
            last.is_some()
        });
        CpuLoad {
            busy_percent: percent(busy.max(runnable), elapsed * workers as u32),
            idle_core: advance(&mut self.idle, os::idle_time())
                .is_none_or(|idle| idle >= elapsed / 2),
        }
    }
}

/// Stores a cumulative time, and returns its increase.
fn advance(last: &mut Option<Duration>, now: Option<Duration>) -> Option<Duration> {
    let before = std::mem::replace(last, now)?;
    Some(now?.saturating_sub(before))
}

pub(super) fn percent(part: Duration, whole: Duration) -> u32 {
    ((100.0 * part.div_duration_f64(whole)) as u32).min(100)
}
