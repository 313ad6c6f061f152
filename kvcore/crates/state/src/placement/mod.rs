//! Placement of replicas and leaders on nodes.
//!
//! The token space is divided into Q partitions, each with replicas on distinct nodes. This layer
//! uses no I/O, clocks or randomness, so the same input gives the same result on every node.
//!
//! [`Table`] (`table`) is the current placement at one epoch. The metadata group owns it; this
//! layer does not change it.
//!
//! `target` computes the desired placement from the current one and the members:
//!
//! 1. A replica whose node is still a member stays, to avoid moving data (`replicas`).
//! 2. A missing replica goes to the first node with spare capacity, in the partition's order on the
//!    ring (`ring`). Capacity is 1.05 times the fair share (`load`): consistent hashing with
//!    bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2016). A partition's replicas go to distinct
//!    failure zones while unused zones remain, and then to distinct machines, even if that exceeds the bound.
//! 3. While a node is below 0.95 times its share or above its bound, the least loaded node takes a
//!    replica from the most loaded (`balance`). A new node gets its data in this step, and no more
//!    than it needs.
//!
//! A node's fair share (`share`) is proportional to its weight, but capped at one replica of each
//! partition; the others share the excess. The same applies to zones. Each partition also has a
//! preferred leader (`leaders`). Changing it moves no data, so leaders are spread as evenly as
//! possible when there are few partitions, and within the same bounds otherwise.
//!
//! The target is a fixed point: once it is reached, recomputing it changes nothing.
//!
//! `plan` lists the steps to the target. Each adds, removes or replaces one replica.
//! Under-replicated partitions come first.
//!
//! All of this counts partitions. `skew` proposes exchanges where their bytes or requests are uneven.

mod balance;
mod leaders;
mod load;
mod plan;
mod replicas;
mod ring;
mod share;
mod skew;
mod table;
mod target;

pub use plan::{Step, plan};
pub use ring::Weighted;
pub use skew::{Shift, rebalance_candidates};
pub use table::{Assignment, Replica, Table};
pub use target::target_on_machines;
pub use target::{Target, target};
