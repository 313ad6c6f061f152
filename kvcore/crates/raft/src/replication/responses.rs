//! Reports the results of pipelined appends to openraft in request order, up to the first failure.

use futures::{Stream, StreamExt};
use kvcore_types::{Error, Kind};
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendError, AppendResult};

use crate::types::Consensus;

pub(crate) type Rpc<T> = Result<T, RPCError<Consensus>>;

/// The responses up to and including the first failure.
///
/// A link preserves call order, but a call that waits for a dial can be overtaken if the peer dials in meanwhile.
/// The later append then conflicts on entries that the earlier one acknowledges. openraft would conclude that the
/// replica lost them, so such a conflict is reported as a network error.
pub(crate) fn until_failure(
    responses: impl Stream<Item = Rpc<AppendResult<Consensus>>>,
) -> impl Stream<Item = Rpc<AppendResult<Consensus>>> {
    responses.scan((false, None), |(failed, acked), response| {
        if *failed {
            return std::future::ready(None);
        }
        let response = match response {
            Ok(Err(AppendError::Conflict { log_id: at, .. })) if *acked >= Some(at) => {
                Err(RPCError::Network(NetworkError::new(&overtaken())))
            }
            response => response,
        };
        match &response {
            Ok(Ok(matched)) => *acked = (*acked).max(*matched),
            _ => *failed = true,
        }
        std::future::ready(Some(response))
    })
}

fn overtaken() -> Error {
    Error::new(Kind::Unavailable, "pipelined appends were processed out of order")
}
