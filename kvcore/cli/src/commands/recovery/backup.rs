//! `distkv backup` and `restore`, and `verify` for a backup.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use bytesize::ByteSize;
use clap::{ArgGroup, Args};
use indicatif::ProgressBar;
use kvcore::api::{
    self, BackupInfo, BackupOptions, BackupOrigin, Bytes, Client, Destination, Error, Kind, Op,
    PrefixRestoreOptions, RestoreOptions, RestoredPrefix, Result, Source,
};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::args::{path, time};
use crate::output::{backup, findings, progress_bar, report};
use crate::signals::Listener;
use crate::{logging, malloc};

/// How soon a signal is noticed.
const POLL: Duration = Duration::from_millis(50);

#[derive(Args)]
pub struct Backup {
    /// The backup file, its s3://, gs:// or az:// URL, or - for stdout. A file is written as DEST.part and renamed when complete
    #[arg(value_parser = path::parser())]
    dest: PathBuf,
    /// Rate limit in uncompressed bytes per second; 0 for none
    #[arg(long, value_name = "BYTES", default_value = "100MiB")]
    rate: ByteSize,
    /// Print the summary as a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl Backup {
    pub fn run(self) -> Result<ExitCode> {
        let destination = destination(&self.dest)?;
        let (client, _) = self.target.connect()?;
        confirm_replacement(&self.confirm, Some(&client), &self.dest, |old| {
            Ok(old.cluster == client.status().wait()?.cluster)
        })?;
        let (bar, progress) = progress_bar::reported("backing up")?;
        let mut options = BackupOptions::default();
        options.rate = self.rate.as_u64();
        options.progress = Some(progress);
        let info = complete(|| client.backup(destination, options), &bar)?;
        summarize(&info, self.json, is_stream(&self.dest))
    }
}

#[derive(Args)]
#[command(group = ArgGroup::new("into").required(true).multiple(true).args(["data_dir", "online", "prefix", "replace"]))]
pub struct Restore {
    /// The backup file or its URL, an archive, or - for stdin (only with --data-dir)
    #[arg(value_parser = path::parser())]
    src: PathBuf,
    /// Create the data directory of a new cluster's first node
    #[arg(long, value_name = "DIR", value_parser = path::parser(), conflicts_with_all = ["online", "prefix"])]
    data_dir: Option<PathBuf>,
    /// Restore into the running cluster at --endpoints, which must never have been written to
    #[arg(long, conflicts_with = "prefix")]
    online: bool,
    /// Restore only the keys with this prefix, into the cluster at --endpoints while it is in use; _queues/NAME/ restores that queue
    #[arg(long, conflicts_with_all = ["partitions", "replication_factor", "revision_floor", "keep_tokens", "drop_tokens"])]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    /// For an archive: restore its last state before this time, such as 2030-01-31T09:30:00Z or "15m ago"
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    at: Option<SystemTime>,
    /// Make the prefix, or without --prefix the whole store, exactly as it was: newer keys are deleted, and other writes wait or fail meanwhile
    #[arg(long, conflicts_with_all = ["data_dir", "online", "overwrite", "partitions", "replication_factor", "revision_floor", "keep_tokens", "drop_tokens"])]
    replace: bool,
    /// With --prefix: give the keys that exist the backup's values. Refused if the prefix has keys that the backup lacks
    #[arg(long, conflicts_with_all = ["data_dir", "online"])]
    overwrite: bool,
    /// With --overwrite: keep those keys beside the restored ones
    #[arg(long, requires = "overwrite", conflicts_with_all = ["data_dir", "online", "replace"])]
    keep_newer: bool,
    /// With --prefix or --replace: count the keys, and write nothing
    #[arg(long, conflicts_with_all = ["data_dir", "online"])]
    dry_run: bool,
    /// Restore the backup's tokens, including any that have been revoked since. A backup with tokens needs this or --drop-tokens
    #[arg(long, conflicts_with = "drop_tokens")]
    keep_tokens: bool,
    /// Leave out the backup's tokens
    #[arg(long)]
    drop_tokens: bool,
    /// Partition count of the new cluster [default: the backup's]
    #[arg(long, value_name = "N", conflicts_with = "online")]
    partitions: Option<u16>,
    /// Replication factor of the new cluster [default: the backup's]
    #[arg(long, value_name = "N", conflicts_with = "online")]
    replication_factor: Option<u8>,
    /// Make new revisions and fencing tokens higher than this too
    #[arg(long, value_name = "N", default_value_t = 0)]
    revision_floor: u64,
    /// Print the summary as a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl Restore {
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        malloc::reuse_large_blocks();
        if self.data_dir.is_none() && is_stream(&self.src) {
            let message = "--online, --prefix and --replace read the backup twice, so they need a file; save the stream first";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        if let Some(prefix) = self.prefix.clone().or(self.replace.then(OsString::new)) {
            return self.run_for_prefix(prefix);
        }
        let (bar, progress) = progress_bar::reported("restoring")?;
        let mut options = RestoreOptions::default();
        options.keep_tokens = self.keep_tokens;
        options.partitions = self.partitions;
        options.replication_factor = self.replication_factor;
        options.revision_floor = self.revision_floor;
        options.progress = Some(progress);
        options.drop_tokens = self.drop_tokens;
        options.at = self.at;
        let info = match self.data_dir {
            Some(dir) => {
                logging::init("off,distkv::usage=warn")?;
                let source = source(&self.src)?;
                let info = complete(|| api::restore(source, dir, options), &bar)?;
                report::eprint_line(
                    "Restored this backup, except keys that have expired since. Start a node on the directory to create the new cluster, then let the others join it.",
                );
                info
            }
            None => {
                let (client, _) = self.target.connect()?;
                let info = complete(|| client.restore(self.src, options), &bar).map_err(|error| match error.kind() {
                    Kind::Cancelled => Error::new(Kind::Cancelled, "the restore was interrupted; the cluster may refuse reads and writes until it is run again"),
                    _ => error,
                })?;
                report::eprint_line(
                    "Restored this backup into the running cluster, except keys that have expired since.",
                );
                info
            }
        };
        summarize(&info, self.json, false)
    }

    fn run_for_prefix(self, prefix: OsString) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        let prefix = Bytes::from(prefix.into_vec());
        if !self.dry_run {
            self.confirm_prefix(&client, &prefix)?;
        }
        let (bar, progress) = progress_bar::reported("reading")?;
        let mut options = PrefixRestoreOptions::default();
        options.replace = self.replace;
        options.overwrite = self.overwrite;
        options.keep_newer = self.keep_newer;
        options.dry_run = self.dry_run;
        options.progress = Some(progress);
        options.at = self.at;
        let counts = complete(|| client.restore_prefix(self.src, prefix, options), &bar);
        let counts = counts.map_err(|error| match error.kind() {
            Kind::Cancelled if self.replace && !self.dry_run => {
                let message = "the restore was interrupted; the keys may be replaced in part, and refuse writes until it is run again";
                Error::new(Kind::Cancelled, message)
            }
            _ => error,
        })?;
        let text =
            if self.json { report::json(&counts)? } else { backup::restored_prefix(&counts) };
        report::print(text.as_bytes())?;
        if counts.skipped > 0 {
            report::eprint_line(
                "The keys of queues were skipped, because finished jobs would run again. To restore one queue, use --prefix _queues/NAME/",
            );
        }
        if counts == Default::default() {
            report::eprint_line(
                "The backup has no key with this prefix, or all of them have expired since.",
            );
        } else if self.dry_run {
            report::eprint_line("This was a dry run: nothing was written.");
        }
        Ok(ExitCode::SUCCESS)
    }

    fn confirm_prefix(&self, client: &Client, prefix: &Bytes) -> Result<()> {
        // Reading a pipe would consume it, and the restore refuses one anyway.
        let origin = self.src.is_file().then(|| api::backup_origin(&self.src)).transpose()?;
        if origin.is_none() && !api::is_archived(&self.src) {
            return Ok(());
        }
        let since_epoch = self.at.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
        let time_ms = origin
            .as_ref()
            .map(|origin| origin.created_ms)
            .or(since_epoch.map(|elapsed| elapsed.as_millis() as u64));
        let effect = || {
            let mut effect = format!(
                "restores {}, to their {}, and {} those that exist",
                findings::keys_with(prefix),
                time_ms.map_or("latest saved state".into(), |ms| format!(
                    "state at {}",
                    backup::time(ms)
                )),
                if self.overwrite || self.replace { "OVERWRITES" } else { "keeps" }
            );
            let mut options = PrefixRestoreOptions::default();
            let (bar, progress) = progress_bar::reported("counting")?;
            options.dry_run = true;
            options.replace = self.replace;
            options.overwrite = self.overwrite;
            options.keep_newer = self.keep_newer;
            options.progress = Some(progress);
            options.at = self.at;
            // Without `complete`, whose signal handlers would outlast it and disable Ctrl-C at the prompt.
            let counts = client.restore_prefix(self.src.clone(), prefix.clone(), options).wait();
            bar.finish_and_clear();
            let RestoredPrefix { restored, overwritten, kept, deleted, .. } = counts?;
            effect += &match self.replace {
                true => format!(
                    " (absent: {restored}, changed: {overwritten}). It DELETES the {deleted} that are newer, and writes wait meanwhile"
                ),
                false => format!(" (absent: {restored}, existing: {})", overwritten + kept),
            };
            if is_queue(prefix) {
                effect += ". They are a queue, whose jobs that were done since then RUN AGAIN";
            }
            if let Some(origin) = &origin
                && client.status().wait().is_ok_and(|status| status.cluster != origin.cluster)
            {
                effect += &format!(
                    ". The backup is of ANOTHER cluster, {}, whose key group rules for these keys are declared permanently",
                    origin.cluster
                );
            }
            Ok(effect)
        };
        self.confirm.ask(Some(client), effect)
    }
}

/// Whether a prefix has the form `_queues/NAME/`.
fn is_queue(prefix: &[u8]) -> bool {
    let name = prefix.strip_prefix(b"_queues/").and_then(|rest| rest.strip_suffix(b"/"));
    name.is_some_and(|name| !name.is_empty() && !name.contains(&b'/'))
}

/// Prompts before a backup replaces an earlier one. The core refuses those that are not `replaceable`, and other files.
pub fn confirm_replacement(
    confirm: &Confirm,
    client: Option<&Client>,
    file: &Path,
    replaceable: impl FnOnce(&BackupOrigin) -> Result<bool>,
) -> Result<()> {
    if is_stream(file) || !file.metadata().is_ok_and(|found| found.is_file() && found.len() > 0) {
        return Ok(());
    }
    let effect = |what: String| Ok(format!("replaces {}, {what}", file.display()));
    match api::backup_origin(file) {
        Ok(old) if confirm.will_prompt() && replaceable(&old)? => confirm
            .ask(client, || effect(format!("the backup of {}", backup::time(old.created_ms)))),
        Err(error) if error.kind() != Kind::InvalidArgument => {
            confirm.ask(client, || effect("a backup that is corrupt or has a newer format".into()))
        }
        _ => Ok(()),
    }
}

/// Checks a backup, and prints its summary.
#[cfg(feature = "rocksdb")]
pub fn verify(path: &Path, at: Option<SystemTime>, json: bool) -> Result<ExitCode> {
    let (bar, progress) = progress_bar::reported("verifying")?;
    let verified = api::verify_backup_at(source(path)?, at, Some(progress)).wait();
    bar.finish_and_clear();
    let info = verified?;
    report::eprint_line("The backup is complete and intact.");
    summarize(&info, json, false)
}

/// Whether a path stands for stdin or stdout.
pub fn is_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// A file, or stdout unless that is a terminal.
pub fn destination(path: &Path) -> Result<Destination> {
    match is_stream(path) {
        true if io::stdout().is_terminal() => Err(on_terminal("stdout")),
        true => Ok(Destination::Stream(Box::new(io::stdout()))),
        false => Ok(path.to_owned().into()),
    }
}

fn source(path: &Path) -> Result<Source> {
    match is_stream(path) {
        true if io::stdin().is_terminal() => Err(on_terminal("stdin")),
        true => Ok(Source::Stream(Box::new(io::stdin()))),
        false => Ok(path.to_owned().into()),
    }
}

fn on_terminal(stream: &str) -> Error {
    Error::new(
        Kind::InvalidArgument,
        format!("a backup is binary, and {stream} is a terminal; use a pipe or name a file"),
    )
}

/// Waits for an operation. A signal cancels it, so that it removes what it has written; a second one ends the process.
fn complete<T: Send + 'static>(start: impl FnOnce() -> Op<T>, bar: &ProgressBar) -> Result<T> {
    let signalled = Arc::new(AtomicBool::new(false));
    let flag = signalled.clone();
    let _listener = Listener::start(&[SIGINT, SIGTERM], move |signal| {
        if flag.swap(true, Ordering::AcqRel) {
            drop(signal_hook::low_level::emulate_default_handler(signal.number));
        }
    })?;
    let operation = start();
    loop {
        if let Some(result) = operation.wait_for(POLL) {
            bar.finish_and_clear();
            return result;
        }
        if signalled.load(Ordering::Acquire) {
            operation.cancel();
        }
    }
}

/// Prints a backup's summary; to stderr if the backup itself went to stdout.
fn summarize(info: &BackupInfo, json: bool, on_stdout: bool) -> Result<ExitCode> {
    let text = if json { report::json(info)? } else { backup::summary(info) };
    report::print_summary(&text, on_stdout).map(|()| ExitCode::SUCCESS)
}
