//! The flags for the replication factor and for splits, which `tune` applies and `plan` previews.

use bytesize::ByteSize;
use clap::Args;
use clap::builder::BoolishValueParser;
use kvcore::api::Rescale;

#[derive(Args)]
pub struct RescaleFlags {
    /// Replicas of each partition, 1 to 9
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    replication_factor: Option<u8>,
    /// Whether partitions split automatically, based on their size and the number of nodes; initially on, unless the cluster
    /// was created with a partition count
    #[arg(long, value_name = "on|off", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    auto_split: Option<bool>,
    /// The size above which a partition splits automatically, 1MiB to 1TiB; initially 1GiB
    #[arg(long, value_name = "BYTES")]
    split_size: Option<ByteSize>,
}

impl RescaleFlags {
    pub fn change(&self) -> Rescale {
        let mut change = Rescale::default();
        change.replication_factor = self.replication_factor;
        change.auto_split = self.auto_split;
        change.split_size = self.split_size.map(|size| size.as_u64());
        change
    }
}
