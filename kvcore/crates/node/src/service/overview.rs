//! The data of the status page. It is public, so it has no keys, values, user names or clients.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_rpc::{convert, message};
use kvcore_types::Result;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::admin::checks::{self, HealthReport};
use crate::admin::ring_status::parse;
use crate::context::Core;
use crate::metrics::{BUCKETS, Requests};
use crate::{Report, admin};

/// How long a result is reused, so that the number of readers does not affect the cost.
const MAX_AGE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);

/// The latest result.
#[derive(Default)]
pub(super) struct Overview(Mutex<Option<(Instant, String)>>);

impl Overview {
    pub(super) async fn json(&self, core: &Core, requests: &Requests) -> Result<String> {
        let mut latest = self.0.lock().await;
        if let Some((_, json)) = latest.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return Ok(json.clone());
        }
        let json = collect(core, requests).await?.to_string();
        *latest = Some((Instant::now(), json.clone()));
        Ok(json)
    }
}

/// Needs no quorum: it uses the local metadata and the members that answer.
async fn collect(core: &Core, requests: &Requests) -> Result<Value> {
    let Core { cluster, host, disk, .. } = core;
    let time_ms = core.env.clock.wall_ms();
    let own = requests.totals();
    let uptime_ms = convert::millis(cluster.process.started.elapsed());
    let (described, health, pongs) = tokio::join!(
        admin::describe(cluster, host, disk, message::Describe { ring: true, scaling: true }),
        checks::check(core, None, TIMEOUT),
        cluster.ping_all(message::Ping { requests: true, ..message::Ping::default() }),
    );
    let described = described?;
    let health = health?;
    let Report { status, ring, .. } = parse(&described.json)?;
    let others =
        pongs.into_iter().filter_map(|(node, pong)| Some((node, pong.requests?, pong.uptime_ms)));
    let totals = others.chain([(cluster.node, own, Some(uptime_ms))]).map(|(node, totals, uptime_ms)| {
        (node.to_string(), json!({ "requests": totals.requests, "keys": totals.keys, "failures": totals.failures, "buckets": totals.buckets, "uptime_ms": uptime_ms }))
    });
    Ok(json!({
        "time_ms": time_ms,
        "health": HealthReport::from(health),
        "status": status,
        "ring": ring,
        "scaling": parse::<Value>(&described.scaling)?,
        "totals": BTreeMap::from_iter(totals),
        "bucket_seconds": BUCKETS,
    }))
}
