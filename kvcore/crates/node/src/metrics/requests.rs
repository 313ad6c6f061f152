//! Rate, errors and latency of client requests, counted once, at the node that the client contacts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvcore_rpc::operation::{Description, LABELS};
use kvcore_rpc::waits::Wait;
use kvcore_rpc::{Caller, message};
use kvcore_types::Kind;
use kvcore_types::log_limit::LogLimit;
use prometheus::core::Metric;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts, Registry,
};
use tokio::time::Instant;

/// The upper bounds of the latency histogram, in seconds.
pub(crate) const BUCKETS: [f64; 16] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];
/// A request that takes this long is logged.
const SLOW_THRESHOLD: Duration = Duration::from_millis(500);

/// The request metrics of one node.
pub(crate) struct Requests {
    series: Vec<Series>,
    errors: IntCounterVec,
    /// The errors that are not the caller's fault.
    failures: AtomicU64,
    created: Instant,
    slow: LogLimit<1>,
}

/// The series of one operation, looked up in advance.
struct Series {
    operation: &'static str,
    requests: IntCounter,
    keys: IntCounter,
    seconds: Histogram,
}

/// A request in flight. It is recorded when dropped.
pub(crate) struct InFlight {
    requests: Arc<Requests>,
    caller: Arc<Caller>,
    series: usize,
    keys: usize,
    started: Instant,
    timeout: Duration,
    error: Option<Kind>,
}

impl Requests {
    pub(super) fn new(registry: &Registry) -> prometheus::Result<Requests> {
        let counter = |name: &str, help: &str, labels: &[&str]| {
            let counter = IntCounterVec::new(Opts::new(name, help), labels)?;
            registry.register(Box::new(counter.clone())).map(|()| counter)
        };
        let requests = counter(
            "distkv_requests_total",
            "Client requests. Clients send concurrent puts as one batch, and concurrent gets as one get_many.",
            &["operation"],
        )?;
        let keys =
            counter("distkv_request_keys_total", "Keys named in client requests.", &["operation"])?;
        let errors = counter(
            "distkv_request_errors_total",
            "Client requests that failed, retried ones included.",
            &["operation", "kind"],
        )?;
        let options = HistogramOpts::new(
            "distkv_request_duration_seconds",
            "Time from receiving a client request to its result.",
        );
        let seconds = HistogramVec::new(options.buckets(BUCKETS.into()), &["operation"])?;
        registry.register(Box::new(seconds.clone()))?;
        let series = LABELS.iter().map(|&operation| {
            // A series that exists from the start lets `rate` see its first increase.
            for kind in [Kind::Unavailable, Kind::Timeout, Kind::Overloaded] {
                errors.get_metric_with_label_values(&[operation, kind.name()])?;
            }
            Ok(Series {
                operation,
                requests: requests.get_metric_with_label_values(&[operation])?,
                keys: keys.get_metric_with_label_values(&[operation])?,
                seconds: seconds.get_metric_with_label_values(&[operation])?,
            })
        });
        Ok(Requests {
            series: series.collect::<prometheus::Result<_>>()?,
            errors,
            failures: AtomicU64::default(),
            created: Instant::now(),
            slow: LogLimit::default(),
        })
    }

    /// The totals of the requests on keys.
    pub(crate) fn totals(&self) -> message::RequestTotals {
        let failures = self.failures.load(Ordering::Relaxed);
        let buckets = vec![0; BUCKETS.len() + 1];
        let mut totals = message::RequestTotals { failures, buckets, ..Default::default() };
        for series in self
            .series
            .iter()
            .filter(|series| !matches!(series.operation, "routes" | "status" | "admin"))
        {
            totals.requests += series.requests.get();
            totals.keys += series.keys.get();
            if !series.is_long_poll() {
                let metric = series.seconds.metric();
                let histogram = metric.get_histogram();
                let counts = histogram.get_bucket().iter().map(|bucket| bucket.cumulative_count());
                for (sum, count) in
                    totals.buckets.iter_mut().zip(counts.chain([histogram.get_sample_count()]))
                {
                    *sum += count;
                }
            }
        }
        totals
    }

    /// Starts to time a request, if it is a client's.
    pub(crate) fn begin(
        self: &Arc<Self>,
        caller: &Arc<Caller>,
        request: &Description<'_>,
        timeout: Duration,
    ) -> Option<InFlight> {
        let series = request.name.label?;
        let keys = request.permission.keys();
        // If dropped without a result, the request timed out or was cancelled.
        Some(InFlight {
            requests: self.clone(),
            caller: caller.clone(),
            series,
            keys,
            started: Instant::now(),
            timeout,
            error: Some(Kind::Cancelled),
        })
    }
}

impl Series {
    fn is_long_poll(&self) -> bool {
        matches!(self.operation, "lock" | "claim")
    }
}

impl InFlight {
    pub(crate) fn finish(mut self, error: Option<Kind>) {
        self.error = error;
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let all = &self.requests;
        let took = self.started.elapsed();
        let Some(series) = all.series.get(self.series) else { return };
        // The caller's timeout started slightly earlier.
        if self.error == Some(Kind::Cancelled) && took >= self.timeout.mul_f32(0.9) {
            self.error = Some(Kind::Timeout);
        }
        series.requests.inc();
        series.keys.inc_by(self.keys as u64);
        series.seconds.observe(took.as_secs_f64());
        if let Some(kind) = self.error
            && let Ok(errors) =
                all.errors.get_metric_with_label_values(&[series.operation, kind.name()])
        {
            errors.inc();
            all.failures
                .fetch_add((kind.retryable() || kind == Kind::Internal).into(), Ordering::Relaxed);
        }
        if took >= SLOW_THRESHOLD
            && !series.is_long_poll()
            && let Some(suppressed) = all.slow.admit(all.created.elapsed())
        {
            let duration_ms = took.as_millis() as u64;
            let outcome = self.error.map_or("ok", Kind::name);
            tracing::warn!(
                operation = series.operation,
                keys = self.keys,
                user = self.caller.origin.user.as_deref(),
                client = self.caller.origin.client_name(),
                duration_ms,
                forward_ms = Wait::Forward.spent_ms(),
                locks_ms = Wait::Locks.spent_ms(),
                read_index_ms = Wait::ReadIndex.spent_ms(),
                log_ms = Wait::Log.spent_ms(),
                disk_ms = Wait::Disk.spent_ms(),
                outcome,
                suppressed,
                "slow request"
            );
        }
    }
}
