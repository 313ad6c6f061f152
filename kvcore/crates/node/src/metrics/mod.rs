//! Prometheus metrics. Each node has its own registry; nothing is global to the process.
//!
//! - `requests` counts and times client requests, and logs slow ones.
//! - `state` samples the node at each scrape, and `queues` its queues.
//!
//! Label values come from fixed lists, except for a limited number of queue names.

mod queues;
mod requests;
mod state;

use std::sync::Arc;

use kvcore_types::{Error, Kind, Result};
use prometheus::{IntCounter, IntCounterVec, Opts, Registry, TextEncoder};

pub(crate) use self::requests::{BUCKETS, InFlight, Requests};
use super::context::Core;

/// The metrics of one node.
#[derive(Clone)]
pub(crate) struct Metrics {
    registry: Registry,
    denials: IntCounterVec,
    pub(crate) rejections: IntCounter,
    pub(crate) quota_refusals: IntCounter,
    pub(crate) requests: Arc<Requests>,
}

impl Metrics {
    pub(crate) fn new() -> Result<Metrics> {
        let build = || {
            let registry = Registry::new();
            let denials = IntCounterVec::new(
                Opts::new(
                    "distkv_access_denied_total",
                    "Requests and connections refused by access control.",
                ),
                &["kind"],
            )?;
            for kind in [Kind::Unauthenticated, Kind::PermissionDenied] {
                denials.get_metric_with_label_values(&[kind.name()])?;
            }
            registry.register(Box::new(denials.clone()))?;
            let rejections = IntCounter::new(
                "distkv_requests_rejected_total",
                "Requests rejected by admission control, and gRPC calls that ended with RESOURCE_EXHAUSTED.",
            )?;
            registry.register(Box::new(rejections.clone()))?;
            let quota_refusals = IntCounter::new(
                "distkv_quota_refusals_total",
                "Requests refused by a rate or size quota.",
            )?;
            registry.register(Box::new(quota_refusals.clone()))?;
            Ok(Metrics {
                requests: Arc::new(Requests::new(&registry)?),
                registry,
                denials,
                rejections,
                quota_refusals,
            })
        };
        build().map_err(failed)
    }

    pub(crate) fn count_denial(&self, kind: Kind) {
        self.denials
            .get_metric_with_label_values(&[kind.name()])
            .iter()
            .for_each(|counter| counter.inc());
    }

    /// Renders the text format. `core` is `None` while the node is not running. Blocks.
    pub(crate) fn render(&self, core: Option<&Core>, ready: bool) -> Result<String> {
        let mut families = self.registry.gather();
        families.extend(state::sample(core, ready).map_err(failed)?.gather());
        TextEncoder::new().encode_to_string(&families).map_err(failed)
    }
}

fn failed(error: prometheus::Error) -> Error {
    Error::internal("cannot collect metrics").because(error)
}
