//! Reports the results of pipelined appends to openraft in request order, up to the first failure.

use futures::{Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendError, AppendResult};

use super::network::Rpc;
use crate::raft::types::Consensus;
use crate::types::{Error, Kind};

/// The answers up to the first that is no success.
///
/// A link keeps the order of calls, but a call that waits for a link that is being dialed can be overtaken by the next one,
/// if the other side dials meanwhile. That one is refused then, since the entries in front of it are missing, and
/// openraft, which hears that they were taken, would conclude that the replica has lost them.
pub(crate) fn until_failure(
    answers: impl Stream<Item = Rpc<AppendResult<Consensus>>>,
) -> impl Stream<Item = Rpc<AppendResult<Consensus>>> {
    answers.scan((false, None), |(failed, taken), answer| {
        if *failed {
            return std::future::ready(None);
        }
        let answer = match answer {
            Ok(Err(AppendError::Conflict { log_id: at, .. })) if *taken >= Some(at) => {
                Err(RPCError::Network(NetworkError::new(&overtaken())))
            }
            answer => answer,
        };
        match &answer {
            Ok(Ok(matched)) => *taken = (*taken).max(*matched),
            _ => *failed = true,
        }
        std::future::ready(Some(answer))
    })
}

fn overtaken() -> Error {
    Error::new(Kind::Unavailable, "pipelined appends were processed out of order")
}
