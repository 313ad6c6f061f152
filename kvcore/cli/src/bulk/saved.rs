//! The flags with which `get`, `scan` and `dump` read saved data instead of a cluster: a backup, an archive or a stopped directory.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use kvcore::api::{self, Error, Excerpt, Kind, Pair, Result, SavedPair, ScanOptions, Source};

use super::ttls::PairWithTtl;
use crate::args::endpoints::Target;
use crate::args::{path, time};
use crate::logging;
use crate::output::progress_bar;

#[derive(Args)]
pub struct Saved {
    /// Read a backup or its URL, an archive or a stopped node's directory instead of a cluster, without changing it. Locks and leased keys are left out
    #[arg(long, value_name = "SOURCE", value_parser = path::parser())]
    from: Option<PathBuf>,
    /// For an archive: read its last state before this time, such as 2030-01-31T09:30:00Z or "15m ago"
    #[arg(long, value_name = "TIME", value_parser = time::parse, requires = "from")]
    at: Option<SystemTime>,
}

impl Saved {
    /// Reads the range of `options`. `None` if the command is to read a cluster.
    ///
    /// # Errors
    /// As [`api::read_backup`], and for a directory as a salvage.
    pub fn read(&self, target: &Target, options: ScanOptions) -> Result<Option<Excerpt>> {
        let Some(path) = self.from.clone().or_else(|| target.stopped_directory()) else {
            return Ok(None);
        };
        logging::init("off,distkv::usage=warn")?;
        let source = match path.is_dir() && !api::is_archived(&path) && self.at.is_none() {
            true => copy_of_directory(&path)?,
            false => path.into(),
        };
        let (bar, progress) = progress_bar::reported("reading")?;
        let excerpt = api::read_backup(source, self.at, options, Some(progress)).wait();
        bar.finish_and_clear();
        excerpt.map(Some)
    }
}

/// The next pairs; none at the end.
pub fn next_page(excerpt: &mut Excerpt) -> Result<Vec<PairWithTtl>> {
    let pair = |SavedPair { key, value, revision, ttl, .. }| (Pair { key, value, revision }, ttl);
    Ok(excerpt.next_page()?.into_iter().map(pair).collect())
}

/// A backup of the directory, in a file without a name.
#[cfg(feature = "rocksdb")]
fn copy_of_directory(dir: &Path) -> Result<Source> {
    use std::io::Seek;

    use kvcore::api::{Destination, Survival};

    let salvage = api::salvage(&[dir.to_owned()])?;
    let partitions = || salvage.report().groups.iter().filter(|group| group.group != "metadata");
    if partitions().any(|group| matches!(group.survival, Survival::Missing | Survival::Partial)) {
        let message = "the directory has only a part of its cluster's data; make a backup with `distkv salvage`, and read that";
        return Err(Error::new(Kind::InvalidArgument, message).with("directory", dir.display()));
    }
    if partitions().any(|group| group.survival == Survival::MayLackWrites) {
        crate::output::report::eprint_line(
            "The directory is that of one member of a cluster, so it may lack the last writes, and hold parts of transactions.",
        );
    }
    let mut file = tempfile::tempfile()?;
    salvage.write(Destination::Stream(Box::new(file.try_clone()?)), &|_| ())?;
    file.rewind()?;
    Ok(Source::Stream(Box::new(file)))
}

#[cfg(not(feature = "rocksdb"))]
fn copy_of_directory(_: &Path) -> Result<Source> {
    Err(Error::new(Kind::Unsupported, "this build cannot read a data directory"))
}
