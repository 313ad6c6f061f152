//! Warns of a secret or certificate that does not work, also in a program that has not set up logging.

use std::time::Duration;

use super::waiting::warn;
use crate::context::ClusterView;
use crate::host::Host;

const PERIOD: Duration = Duration::from_secs(1);

/// Runs until it is dropped, on a node with TLS. Each problem is reported when it begins.
pub(super) async fn run(cluster: &ClusterView, host: &Host) {
    let Some(tls) = &cluster.pool.security().tls else { return };
    let mut reported = [false; 2];
    loop {
        host.pause(PERIOD).await;
        let unusable = tls.rejection().map(|cause| {
            format!("a file for TLS needs repair, and new processes may not start: {cause}")
        });
        let linked = cluster.reachable();
        let denied = cluster.state().members.values().find_map(|member| {
            let denial = cluster.pool.denial(member.node).filter(|error| error.kind().is_denial());
            let cause = denial.filter(|_| !linked.contains(&member.node))?;
            Some(format!("cannot authenticate with the member at {}: {cause}", member.address))
        });
        for (problem, reported) in [unusable, denied].into_iter().zip(&mut reported) {
            let was_reported = std::mem::replace(reported, problem.is_some());
            if let Some(problem) = problem.filter(|_| !was_reported)
                && !warn(problem).await
            {
                return;
            }
        }
    }
}
