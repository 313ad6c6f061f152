//! Serves a request for a partition that has split by fanning it out to its leaves, the descendants that now hold its keys.
//!
//! A client may address a root or a former leaf. Only watches must follow splits; for
//! other requests, knowing the leaves just saves a hop. The same applies to keys whose group the client does not know.
//!
//! - This file routes writes, and the requests between partitions.
//! - `keys` reads keys of several leaves.
//! - `scan` merges their pages.

mod keys;
mod scan;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use kvcore_archive::backup::Record;
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::lease_call::Action;
use kvcore_rpc::message::{self, executed, restore};
use kvcore_rpc::operation::Route;
use kvcore_types::expiry::LeaseId;
use kvcore_types::{Error, Kind, Layout, MemoryPermit, PartitionId, Result, Token};

use super::kv;
use crate::context::KvService;

/// Concurrent requests to leaves.
const MAX_CONCURRENCY: usize = 64;

/// The context of one fanned-out request.
#[derive(Clone, Copy)]
struct FanOut<'a> {
    service: &'a KvService,
    layout: &'a Layout,
    partition: PartitionId,
    timeout: Duration,
}

/// Whether a valid request cannot run at the partition that it addresses.
pub(super) fn is_needed(layout: &Layout, partition: PartitionId, route: Route<'_>) -> bool {
    let keys = match route {
        _ if layout.rules.is_empty() => &[],
        Route::Keys(many) => many.keys.as_slice(),
        Route::Coordination(Step::ReadTtls(read)) => &read.keys,
        _ => &[],
    };
    layout.has_split(partition) || !keys.iter().all(|key| layout.holds(partition, key))
}

/// Serves a valid request. The response lists the leaves, so that the caller can address them.
pub(super) async fn run(
    service: &KvService,
    layout: &Layout,
    partition: PartitionId,
    execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    let fan_out = FanOut { service, layout, partition, timeout };
    let leaf = match &execute.operation {
        // A retry, even with fewer keys, must reach the leaf that stored the first result.
        Some(Operation::Batch(_) | Operation::BatchExpiring(_)) => {
            let command = [execute.session, execute.sequence].map(u64::to_le_bytes);
            Some(layout.descend(partition, Token::of(command.as_flattened())))
        }
        // No lock outlasts a seal, and the first leaf has the commit records. It refuses a `Prepare`.
        Some(Operation::Participate(_)) => Some(layout.descend(partition, Token(0))),
        _ => None,
    };
    let result = match (leaf, execute.operation) {
        (Some(leaf), operation) => {
            let execute = message::Execute { operation, ..execute };
            kv::run_at_leaf(service, layout, leaf, execute, permit, timeout).boxed().await?.result
        }
        (None, Some(operation)) => fan_out.serve(operation, &permit).await?,
        (None, None) => None,
    };
    let leaves = layout.leaves_of(partition).map(|leaf| leaf.0.into()).collect();
    Ok(message::Executed { leaves, ..service.cluster.executed(result) })
}

/// Turns a batch into a transaction if some of its keys belong to other leaves than the one that executes it.
pub(super) fn commit_if_multi_partition(
    layout: &Layout,
    leaf: PartitionId,
    execute: &mut message::Execute,
) {
    if let Some(Operation::Batch(batch)) = &mut execute.operation
        && (batch.partition != u32::from(leaf.0) || !layout.rules.is_empty())
        && !batch.changes.iter().all(|change| layout.holds(leaf, &change.key))
    {
        let writes = std::mem::take(&mut batch.changes);
        execute.operation =
            Some(Operation::Commit(message::Commit { writes, ..Default::default() }));
    }
}

impl<'a> FanOut<'a> {
    async fn serve(
        self,
        operation: Operation,
        permit: &MemoryPermit,
    ) -> Result<Option<executed::Result>> {
        Ok(Some(match operation {
            Operation::Scan(scan) => executed::Result::Page(self.page(scan, permit).await?),
            Operation::GetMany(many) => executed::Result::Values(self.values(many).await?),
            Operation::Restore(step) => executed::Result::Found(self.restore(step).await?),
            // Reservations only affect fairness, and the caller's next one names the leaves.
            Operation::Reserve(_) => executed::Result::Granted(true),
            // Deletion counts are per leaf.
            Operation::Validate(_) => executed::Result::Validated(false),
            Operation::Coordinate(message::Coordinate { step: Some(step) }) => match step {
                Step::ReadTtls(read) => executed::Result::Ttls(self.ttls(read).await?),
                Step::Lease(message::LeaseCall { lease, action: Some(Action::Release(_)) }) => {
                    let release = |leaf| convert::lease_call(LeaseId(lease), Action::Release(leaf));
                    self.broadcast(&|leaf| convert::coordinate(release(leaf))).await?;
                    executed::Result::Found(true)
                }
                Step::Declare(_) | Step::Recall(_) => return Err(Error::sealed()),
                // Journal positions and cache leases are per leaf.
                Step::Subscribe(_) | Step::Poll(_) | Step::RenewCacheLease(_) => return Ok(None),
                _ => return Err(unexpected()),
            },
            _ => return Err(unexpected()),
        }))
    }

    /// Runs operations concurrently, and returns their results in order.
    fn send(self, operations: Vec<Operation>) -> BoxFuture<'a, Result<Vec<executed::Result>>> {
        let sent = stream::iter(operations).map(move |operation| {
            kv::send(self.service, operation, self.timeout)
                .map(|executed| executed?.result.ok_or_else(unexpected))
        });
        sent.buffered(MAX_CONCURRENCY).try_collect().boxed()
    }

    /// Runs an operation at every leaf.
    fn broadcast(
        self,
        operation: &dyn Fn(u32) -> Operation,
    ) -> BoxFuture<'a, Result<Vec<executed::Result>>> {
        let leaves = self.layout.leaves_of(self.partition);
        self.send(leaves.map(|leaf| operation(leaf.0.into())).collect())
    }

    /// Runs a step of a restore. True if any leaf still accepts the backup's keys.
    async fn restore(self, request: message::Restore) -> Result<bool> {
        let message::Restore { backup, step, .. } = request;
        let at = |partition, step| Operation::Restore(message::Restore { partition, backup, step });
        let sent = match &step {
            Some(restore::Step::Records(encoded)) => {
                let mut chunks = BTreeMap::<u32, Vec<u8>>::new();
                let invalid = |error: Error| error.into_kind(Kind::InvalidArgument);
                for record in Record::decode_all(encoded).map_err(invalid)? {
                    record.encode(
                        chunks.entry(self.layout.leaf_of(record.key).0.into()).or_default(),
                    )?;
                }
                let records = |chunk: Vec<u8>| Some(restore::Step::Records(chunk.into()));
                self.send(
                    chunks.into_iter().map(|(leaf, chunk)| at(leaf, records(chunk))).collect(),
                )
            }
            _ => self.broadcast(&|leaf| at(leaf, step.clone())),
        };
        Ok(sent.await?.contains(&executed::Result::Found(true)))
    }
}

fn unexpected() -> Error {
    Error::internal("unexpected request or reply for a partition that has split")
}
