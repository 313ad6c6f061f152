//! The jobs whose claims have expired since this replica started. Their next consumers are told, as a hint.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvcore_types::queue::JobId;
use parking_lot::Mutex;

/// Beyond this many, the oldest jobs are forgotten. Most of those are done.
const JOBS: usize = 4096;

/// By job, the attempt that has expired and whether a consumer was told. Clones share them.
#[derive(Clone, Default)]
pub(in crate::partition) struct ExpiredClaims(Arc<Mutex<BTreeMap<JobId, (u32, bool)>>>);

impl ExpiredClaims {
    pub(super) fn record(&self, job: JobId, attempt: u32) {
        let mut all = self.0.lock();
        if all.len() >= JOBS {
            all.pop_first();
        }
        all.insert(job, (attempt, false));
    }

    /// If the claim before this attempt of a job has expired: whether this is the first call that says so.
    pub(super) fn report(&self, job: JobId, attempt: u32) -> Option<bool> {
        let mut all = self.0.lock();
        let (_, reported) =
            all.get_mut(&job).filter(|report| Some(report.0) == attempt.checked_sub(1))?;
        Some(!std::mem::replace(reported, true))
    }
}
