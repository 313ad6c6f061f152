//! Decides which lease reads a node with `local_reads` serves from its own replicas.

use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::{self, executed};
use kvcore_state::partition::Replica;
use kvcore_types::Consistency;
use kvcore_types::config::NodeConfig;

/// Whether the setting applies to reads of this consistency.
pub(super) fn applies(options: &NodeConfig, consistency: Consistency) -> bool {
    options.local_reads && consistency == Consistency::Lease
}

/// A forwarded read is meant for the leader, and only the leader knows the exact remaining TTL.
pub(super) fn is_eligible(execute: &message::Execute) -> bool {
    execute.hops == 0
        && matches!(
            execute.operation,
            Some(Operation::Get(_) | Operation::GetMany(_) | Operation::Scan(_))
        )
}

/// Whether a replica can serve a local read now. If not, a follower requests a lease for later reads.
pub(super) fn can_serve(replica: &Replica) -> bool {
    replica.group().leads() || replica.local_reads.request()
}

/// Whether a follower serves a tentative read. It asks for no lease for that, because the transaction's write would wait for it.
pub(super) fn serves_tentatively(replica: &Replica, execute: &message::Execute) -> bool {
    execute.tentative && is_eligible(execute) && replica.local_reads.has_lease()
}

/// Whether this node's replica served the read without a ReadIndex round.
pub(super) fn was_local(answer: &message::Executed) -> bool {
    let consistency = match &answer.result {
        Some(executed::Result::Value(value)) => Some(value.consistency),
        Some(executed::Result::Values(all)) => all.values.first().map(|value| value.consistency),
        Some(executed::Result::Page(page)) => page.consistency,
        _ => None,
    };
    consistency == Some(Consistency::Lease.number())
}
