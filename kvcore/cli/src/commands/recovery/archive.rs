//! `distkv archive`: prepares the bucket or directory to which a cluster copies its data.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use kvcore::api::{self, Result};

use crate::args::path;
use crate::logging;
use crate::output::report;

#[derive(Subcommand)]
pub enum Archive {
    /// Make a location the archive of a cluster, once before its first start.
    ///
    /// A new cluster refuses any other location, so that a mistyped one is never taken for an empty archive. The command
    /// checks that the store supports conditional writes, listing and deletes, and only warns if deletes are refused.
    /// Repeating it changes no data. Do not run it in each deploy or at each start of an instance, where it would also accept a wrong location.
    Create {
        /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory; the bucket, or the directory above, must exist
        #[arg(value_parser = path::parser())]
        location: PathBuf,
        /// The cluster_name of the nodes that will use it
        #[arg(long, value_name = "NAME")]
        cluster_name: String,
    },
}

impl Archive {
    pub fn run(self) -> Result<ExitCode> {
        logging::init("off")?;
        let Archive::Create { location, cluster_name } = self;
        let created = api::create_archive(location, &cluster_name).wait()?;
        if let Some(warning) = &created.warning {
            report::warn(warning);
        }
        report::print_result(&match created.existed {
            true => format!("the archive of {cluster_name} exists already\n"),
            false => format!("created the archive of {cluster_name}\n"),
        })
    }
}
