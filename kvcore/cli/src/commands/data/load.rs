//! `distkv load`: imports key-value pairs, with a checkpoint for resuming.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use indicatif::ProgressBar;
use kvcore::api::{CallOptions, Client, Error, Kind, Result, ScanOptions};
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::endpoints::{Target, retry};
use crate::args::path;
use crate::bulk::batches::Batches;
use crate::bulk::checkpoint::{Checkpoint, Position};
use crate::bulk::preview::Preview;
use crate::codec::Record;
use crate::errors::bad_file;
use crate::import::{self, Receiver};
use crate::output::{progress_bar, report, table};

/// A batch is sent at this size, regardless of its record count.
const BATCH_BYTES: usize = 1024 * 1024;

#[derive(Args)]
pub struct Load {
    /// Input file; `-` reads stdin, which cannot be resumed
    #[arg(value_parser = path::parser())]
    file: PathBuf,
    #[command(flatten)]
    input: import::Options,
    /// Check the whole input without a cluster, and print its format, its count and the first pairs
    #[arg(long, conflicts_with = "resume")]
    dry_run: bool,
    /// Resume an interrupted load from FILE.progress, with the same flags; start over if there is none
    #[arg(long)]
    resume: bool,
    /// Pairs per batch, 1 to 10000; a batch is sent early once it reaches 1 MiB
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    batch: u16,
    /// Print a JSON object: loaded, before (pairs from earlier runs); with --dry-run: format, delimiter, encoding, count, first
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Loaded {
    /// Pairs loaded by this run.
    loaded: u64,
    /// Pairs loaded by earlier runs.
    before: u64,
}

impl Load {
    /// Loads the input, and prints the number of pairs.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid record, once all before it are loaded; those of a put, but a transient one
    /// only after a minute.
    pub fn run(self) -> Result<ExitCode> {
        let text = if self.dry_run { self.preview()? } else { self.load()? };
        report::print_result(&text)
    }

    fn preview(&self) -> Result<String> {
        let mut preview = Preview::default();
        let detected = import::read(self.open()?.0, &self.file, &self.input, &mut preview)
            .map_err(|error| self.with_file(error))?;
        if self.json { preview.json(&detected) } else { Ok(preview.text(&detected)) }
    }

    fn load(&self) -> Result<String> {
        let confirmed = self.confirm_overwrite()?;
        let is_resumable = self.prepare_checkpoint()?;
        let (reader, bytes) = self.open()?;
        let client = match confirmed {
            Some(client) => client,
            None => self.target.connect()?.0,
        };
        let checkpoint = if is_resumable {
            let status = retry(|| client.status().wait())?;
            Some(Checkpoint::new(&self.file, &status.cluster))
        } else {
            None
        };
        let start = checkpoint.as_ref().map(Checkpoint::read).transpose()?.unwrap_or_default();
        let bar = progress_bar::bytes("loading", bytes)?;
        let mut loader = Loader {
            batches: Batches::new(client.clone(), start),
            client,
            has_seen_jobs: false,
            batch: Batch::default(),
            batch_records: self.batch.into(),
            checkpoint,
            start,
            parsed: Position::default(),
            write_failed: false,
            bar: &bar,
        };
        let loaded = match import::read(bar.wrap_read(reader), &self.file, &self.input, &mut loader)
        {
            Err(error) if loader.write_failed => Err(error),
            Err(error) => loader.finish().and(Err(self.with_file(error))),
            Ok(_) if loader.parsed.records < start.records => Err(self.with_file(mismatch(start))),
            Ok(_) => loader.finish(),
        };
        bar.finish_and_clear();
        if let Some(checkpoint) = &mut loader.checkpoint {
            match &loaded {
                Ok(()) => Checkpoint::remove(&self.file)?,
                // The first error is the one to report.
                Err(_) => drop(checkpoint.save(loader.batches.acknowledged())),
            }
        }
        loaded?;
        let loaded =
            Loaded { loaded: loader.parsed.records - start.records, before: start.records };
        if self.json { report::json(&loaded) } else { Ok(loaded.render()) }
    }

    /// Prompts unless the cluster is empty, before the checkpoint is touched. Returns the client if that needed one.
    fn confirm_overwrite(&self) -> Result<Option<Client>> {
        let file = fs::metadata(&self.file).ok().filter(|file| !file.is_dir());
        let Some(file) = file.filter(|_| !self.is_stdin() && self.confirm.will_prompt()) else {
            return Ok(None);
        };
        let (client, _) = self.target.connect()?;
        let first = ScanOptions { keys_only: true, limit: Some(1), ..ScanOptions::default() };
        // A user may be allowed to write some keys, but not to scan all.
        if !client.scan(first)?.next().wait().is_ok_and(|pairs| pairs.is_empty()) {
            self.confirm.ask(Some(&client), || {
                let size = file.is_file().then(|| format!(" ({})", table::bytes(file.len())));
                Ok(format!(
                    "loads {}{}, and overwrites existing keys that are in it; --dry-run shows its contents",
                    self.file.display(),
                    size.unwrap_or_default()
                ))
            })?;
        }
        Ok(Some(client))
    }

    fn is_stdin(&self) -> bool {
        self.file == Path::new("-")
    }

    fn with_file(&self, error: Error) -> Error {
        error.with("file", self.file.display())
    }

    /// The input, and its size if that is known.
    fn open(&self) -> Result<(Box<dyn Read>, Option<u64>)> {
        if self.is_stdin() {
            return Ok((Box::new(io::stdin().lock()), None));
        }
        let refused = |cause: &str| bad_file(&self.file, cause);
        let unreadable = |error: io::Error| refused("the file cannot be read").because(error);
        let file = File::open(&self.file).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            return Err(refused("the input is a directory, not a file"));
        }
        if metadata.is_file() && kvcore::api::backup_origin(&self.file).is_ok() {
            return Err(refused("the file is a backup, not a dump; use `distkv restore`"));
        }
        Ok((Box::new(file), metadata.is_file().then_some(metadata.len())))
    }

    /// Deletes an earlier checkpoint unless the load resumes. Returns false if the input can have none, like a pipe.
    fn prepare_checkpoint(&self) -> Result<bool> {
        if self.is_stdin() || !self.file.is_file() {
            if self.resume {
                let message = "--resume requires an existing regular file";
                return Err(bad_file(&self.file, message));
            }
            return Ok(false);
        }
        Checkpoint::check_replaceable(&self.file)?;
        if !self.resume {
            // A later --resume must not take the checkpoint of an earlier load for this one's.
            Checkpoint::remove(&self.file)?;
        }
        Ok(true)
    }
}

fn mismatch(checkpoint: Position) -> Error {
    let message = "the checkpoint does not match the file or the flags; load it without --resume";
    Error::new(Kind::InvalidArgument, message).with("offset", checkpoint.offset)
}

/// The records that are not sent yet.
#[derive(Default)]
struct Batch {
    records: Vec<Record>,
    bytes: usize,
    end: Position,
}

impl Batch {
    fn add(&mut self, record: Record, end: Position) {
        self.bytes += record.key.len() + record.value.len();
        self.records.push(record);
        self.end = end;
    }

    fn is_full(&self, records: usize) -> bool {
        self.records.len() >= records || self.bytes >= BATCH_BYTES
    }
}

/// Sends the records after `start`. Those before it are parsed again, since a header, an encoding or an enclosing
/// array determines how the later ones are read.
struct Loader<'a> {
    batches: Batches,
    client: Client,
    has_seen_jobs: bool,
    batch: Batch,
    batch_records: usize,
    checkpoint: Option<Checkpoint>,
    start: Position,
    /// The end of the last record parsed, which may be before `start`.
    parsed: Position,
    write_failed: bool,
    bar: &'a ProgressBar,
}

impl Loader<'_> {
    fn send(&mut self) -> Result<()> {
        let Batch { records, end, .. } = std::mem::take(&mut self.batch);
        if !records.is_empty() {
            self.prepare_jobs(&records)?;
            self.batches.send(records, end)?;
        }
        let acknowledged = self.batches.acknowledged();
        self.checkpoint.as_mut().map_or(Ok(()), |checkpoint| checkpoint.save_if_due(acknowledged))
    }

    /// Declares the rule for queues before the first job is written: that needs an empty prefix.
    fn prepare_jobs(&mut self, records: &[Record]) -> Result<()> {
        let Some(queue) = records.iter().find_map(|record| Client::queue_of_key(&record.key))
        else {
            return Ok(());
        };
        // Jobs become ready in the order of their writes, and a consumer discards one whose value is still missing.
        self.batches.finish()?;
        if std::mem::replace(&mut self.has_seen_jobs, true) {
            return Ok(());
        }
        match retry(|| self.client.declare_queues(queue.clone(), CallOptions::default()).wait()) {
            Err(error) if !error.kind().retryable() => {
                self.warning(format!("jobs are loaded as ordinary keys: {error}"));
                Ok(())
            }
            declared => declared,
        }
    }

    fn finish(&mut self) -> Result<()> {
        self.send()?;
        self.batches.finish()
    }
}

impl Receiver for Loader<'_> {
    fn record(&mut self, record: Record, offset: u64) -> Result<()> {
        self.parsed = self.parsed.after(&record, offset);
        if self.parsed.records == self.start.records && !self.parsed.matches(self.start) {
            return Err(mismatch(self.start));
        }
        if self.parsed.records > self.start.records {
            self.batch.add(record, self.parsed);
        }
        if self.batch.is_full(self.batch_records) {
            self.send().inspect_err(|_| self.write_failed = true)?;
        }
        Ok(())
    }

    fn warning(&mut self, message: String) {
        self.bar.suspend(|| report::warn(&message));
    }
}

impl Loaded {
    fn render(&self) -> String {
        match self.before {
            0 => format!("loaded {}\n", self.loaded),
            before => format!("loaded {}, after {before} before\n", self.loaded),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::args::parse_flags;

    #[test]
    fn a_batch_is_limited_by_records_and_bytes() {
        let mut batch = Batch::default();
        let mut add = |value: usize, limit| {
            batch.add(Record::new("k", vec![0; value]), Position::default());
            batch.is_full(limit)
        };
        assert_eq!(
            [add(1, 2), add(1, 2), add(1, 9), add(BATCH_BYTES, 9)],
            [false, true, false, true]
        );
    }

    #[test]
    fn a_checkpoint_is_used_only_with_resume() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let path = path.to_str().unwrap();
        fs::write(path, "a\t1\nb\t2\n").unwrap();
        let position = Position::default().after(&Record::new("a", "1"), 4);
        Checkpoint::new(Path::new(path), "one").save(position).unwrap();
        let start = |line: &[&str]| {
            assert!(parse_flags::<Load>(line).unwrap().prepare_checkpoint().unwrap());
            Checkpoint::new(Path::new(path), "one").read().unwrap()
        };
        assert_eq!(start(&["--resume", path]), position);
        assert_eq!(start(&[path]), Position::default());
        assert_eq!(start(&["--resume", path]), Position::default(), "stale checkpoint");
    }

    #[test]
    fn the_error_names_an_unreadable_input() {
        let dir = tempfile::tempdir().unwrap();
        for path in [dir.path().join("absent"), dir.path().to_owned()] {
            let path = path.to_str().unwrap();
            let error = parse_flags::<Load>(&[path]).unwrap().open().err().unwrap();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains(path), "{error}");
        }
    }

    #[test]
    fn only_a_file_can_be_resumed() {
        for path in ["-", "/nowhere/to/be/found"] {
            let error =
                parse_flags::<Load>(&["--resume", path]).unwrap().prepare_checkpoint().unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains(path), "{error}");
        }
        for bad in [&["f", "--batch=0"][..], &["f", "--batch=10001"], &["f", "--format=xml"], &[]] {
            assert!(parse_flags::<Load>(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_summary_counts_earlier_runs_separately() {
        assert_eq!(Loaded { loaded: 7, before: 0 }.render(), "loaded 7\n");
        assert_eq!(Loaded { loaded: 7, before: 3 }.render(), "loaded 7, after 3 before\n");
    }
}
