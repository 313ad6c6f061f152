//! What the steps of a start share while the node looks for its cluster. `bootstrap` and `full_stop` have those steps.

use kvcore_rpc::Pool;
use kvcore_types::config::NodeConfig;
use kvcore_types::{Environment, NodeId};

use super::waiting::Waiting;

/// A node that is looking for its cluster.
pub(crate) struct Joiner<'a> {
    pub(crate) node: NodeId,
    pub(crate) address: &'a str,
    pub(crate) config: &'a NodeConfig,
    pub(crate) pool: &'a Pool,
    pub(crate) env: &'a Environment,
    pub(crate) waiting: &'a Waiting,
}
