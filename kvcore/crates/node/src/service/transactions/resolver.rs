//! Sends the steps that complete transactions, in batches, and recovers transactions whose steps were lost.
//!
//! A participant never releases its locks by itself. It queries the home partition, which aborts the attempt unless it has
//! committed or its coordinator is still running.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvcore_rpc::convert;
use kvcore_types::transaction::{Part, Step};
use kvcore_types::{Mutation, Outcome, PartitionId};

use super::participant;
use crate::context::KvService;
use crate::host::Host;
use crate::outbox::Outbox;
use crate::service::kv;

/// The sweep recovers transactions that have been unfinished for a whole period.
const SWEEP_PERIOD: Duration = Duration::from_millis(250);
/// The timeout of one batch.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Releases of reservations in flight.
const MAX_CONCURRENT_RELEASES: usize = 256;

/// Runs until it is dropped. One batch per partition is in flight at a time.
pub(crate) async fn run(service: &KvService) {
    service.outbox.reset();
    let mut sending = FuturesUnordered::new();
    let mut releasing = FuturesUnordered::new();
    let mut pause = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        tokio::select! {
            biased;
            () = &mut pause => {
                pause.set(service.host.pause(SWEEP_PERIOD));
                sweep(&service.host, &service.outbox);
            }
            Some(partition) = sending.next() => service.outbox.sent(partition),
            Some(_) = releasing.next() => {}
            () = service.outbox.due.notified() => {}
        }
        for (partition, steps) in service.outbox.take() {
            sending.push(send(service, partition, steps));
        }
        while releasing.len() < MAX_CONCURRENT_RELEASES
            && let Some((to, priority)) = service.outbox.take_release()
        {
            let release = convert::reserve(to, &Part::default(), priority, Duration::ZERO);
            releasing.push(kv::send(service, release, TIMEOUT));
        }
    }
}

fn sweep(host: &Host, outbox: &Outbox) {
    for replica in host.replicas().iter().filter(|replica| replica.group().leads()) {
        let overdue = replica.overdue_transactions();
        let count = overdue.prepared.len() + overdue.committed.len();
        outbox.recoveries.fetch_add(count as u64, Ordering::Relaxed);
        for attempt in overdue.prepared {
            outbox.push(attempt.home, Step::Inquire(attempt, replica.partition()));
        }
        for (attempt, participant) in overdue.committed {
            outbox.push(participant, Step::Resolve { attempt, commit: true });
        }
    }
    outbox.flush();
}

/// Sends one batch, and queues the steps that follow from it.
async fn send(service: &KvService, to: PartitionId, steps: Vec<Step>) -> PartitionId {
    let complete = Mutation::Complete { steps: steps.clone() };
    let timeout = service.cluster.timers.for_network(TIMEOUT);
    match participant::send_step(service, to, &complete, None, timeout).await {
        Ok(Outcome::Decisions { decisions }) => {
            for (attempt, participant, commit) in decisions {
                service.outbox.push(participant, Step::Resolve { attempt, commit });
            }
            for step in steps {
                if let Step::Resolve { attempt, commit: true } = step {
                    service.outbox.push(attempt.home, Step::Forget(attempt, to));
                }
            }
        }
        failure => {
            let failure =
                failure.map_or_else(|error| error.to_string(), |_| "unexpected outcome".into());
            tracing::debug!(partition = %to, %failure, "transaction steps failed; the sweep retries them");
        }
    }
    to
}
