//! The `--limit` flag of reports.

use clap::Args;

/// The number of rows.
#[derive(Args)]
pub struct Rows {
    /// Maximum number of rows, up to 1000
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub limit: u32,
}
