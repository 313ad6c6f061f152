//! `distkv dump`: exports key-value pairs in the format that `load` reads.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use indicatif::ProgressBar;
use kvcore::api::{Bytes, CallOptions, Client, Consistency, Error, Kind, Result, ScanOptions};
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::consistency::ReadFlags;
use crate::args::endpoints::{Target, retry};
use crate::args::path;
use crate::args::prefix::PrefixFlags;
use crate::bulk::atomic_file::AtomicFile;
use crate::bulk::partial_dump::PartialDump;
use crate::bulk::saved::{self, Saved};
use crate::bulk::sink::Sink;
use crate::bulk::ttls::{self, PairWithTtl, Reader};
use crate::codec::{Format, LINE_BYTES};
use crate::errors::bad_file;
use crate::output::{progress_bar, report, table};

#[derive(Args)]
pub struct Dump {
    /// Output file [default: stdout]. Written as FILE.part and renamed when complete
    #[arg(value_parser = path::parser())]
    file: Option<PathBuf>,
    /// Only keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Json)]
    format: Format,
    /// Read the keys at different instants, so that the dump may hold parts of transactions. It then outlasts the loss of a node, and can be resumed
    #[arg(long)]
    no_snapshot: bool,
    /// Resume an interrupted dump after the last complete line of FILE.part, which needs --no-snapshot; start over if there is none
    #[arg(long, requires = "file")]
    resume: bool,
    /// Print a JSON object when FILE is complete: dumped, before (lines from earlier runs)
    #[arg(long, requires = "file")]
    json: bool,
    #[command(flatten)]
    freshness: ReadFlags,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    saved: Saved,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Dumped {
    /// Lines written by this run.
    dumped: u64,
    /// Lines written by earlier runs.
    before: u64,
}

impl Dump {
    /// Writes the dump, and prints the line count unless the dump goes to stdout.
    ///
    /// # Errors
    /// Those of a scan (transient ones only after a minute) and of [`Sink`]; `InvalidArgument` if the interrupted
    /// dump does not match the flags.
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        let partial = self.partial_dump()?;
        let before = partial.lines;
        if before > 0 && !self.no_snapshot {
            let message = "a resumed dump is not of one instant, so it may hold parts of transactions; add --no-snapshot to accept that, or omit --resume to start over";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        // Starting over empties FILE.part, so that waits for the confirmation.
        let resumed = self.file().filter(|_| self.resume);
        let resumed = resumed.map(|file| AtomicFile::resume(file, partial.bytes)).transpose()?;
        let options = self.options(partial.last_key);
        let (client, mut pages): (_, Pages) =
            match self.saved.read(&self.target, options.clone())? {
                Some(mut excerpt) => {
                    self.confirm_replacement(None)?;
                    // Otherwise a load would bring back sessions that have ended.
                    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
                    excerpt.expire(now.as_millis().try_into().unwrap_or(u64::MAX));
                    (None, Box::new(move || saved::next_page(&mut excerpt)))
                }
                None => {
                    let (client, _) = self.target.connect()?;
                    self.confirm_replacement(Some(&client))?;
                    let pages = self.pages_of(&client, options)?;
                    (Some(client), pages)
                }
            };
        let mut sink = match (resumed, self.file()) {
            (Some(part), _) => Sink::File(part),
            (None, Some(file)) => Sink::File(AtomicFile::resume(file, 0)?),
            (None, None) => Sink::lines(self.format),
        };
        // A progress bar would garble a dump on the same terminal.
        let on_terminal = self.file().is_none() && io::stdout().is_terminal();
        let bar = if on_terminal { ProgressBar::hidden() } else { progress_bar::keys("dumping")? };
        let dumped = dump(&mut pages, self.format, &mut sink, &bar);
        bar.finish_and_clear();
        let Some(dumped) = dumped? else { return Ok(ExitCode::SUCCESS) };
        if let (0, Some((file, size))) = (before + dumped, self.replaced()) {
            self.confirm.ask(client.as_ref(), || {
                Ok(format!(
                    "replaces {} ({size}) with an empty file, because no key was found",
                    file.display()
                ))
            })?;
        }
        sink.finish()?;
        if self.file().is_some() {
            let output = Dumped { dumped, before };
            let text = if self.json { report::json(&output)? } else { output.render() };
            report::print(text.as_bytes())?;
        }
        Ok(ExitCode::SUCCESS)
    }

    fn pages_of(&self, client: &Client, options: ScanOptions) -> Result<Pages> {
        let ScanOptions { consistency, prefer, .. } = options;
        // A stale dump is for a cluster that has no quorum.
        let client = match consistency {
            _ if self.no_snapshot => client.clone(),
            Consistency::Stale => {
                report::eprint_line(
                    "A stale dump reads no snapshot, so it may hold parts of transactions.",
                );
                client.clone()
            }
            _ => snapshot_of(client)?,
        };
        let scan = client.scan(options)?;
        let options = CallOptions { consistency, prefer, ..CallOptions::default() };
        let reader = Reader { client, options };
        Ok(Box::new(move || {
            // A page can consist of keys that are left out.
            loop {
                let pairs = retry(|| scan.next().wait())?;
                let is_end = pairs.is_empty();
                let page = ttls::attach(&reader, pairs)?;
                if is_end || !page.is_empty() {
                    return Ok(page);
                }
            }
        }))
    }

    /// The output file; `None` for stdout.
    fn file(&self) -> Option<&Path> {
        self.file.as_deref().filter(|file| file.as_os_str() != "-")
    }

    /// The file and its size, if it exists and is not empty.
    fn replaced(&self) -> Option<(&Path, String)> {
        let file = self.file()?;
        let found = fs::metadata(file).ok().filter(|found| found.is_file() && found.len() > 0)?;
        Some((file, table::bytes(found.len())))
    }

    fn confirm_replacement(&self, client: Option<&Client>) -> Result<()> {
        let Some((file, size)) = self.replaced() else { return Ok(()) };
        self.confirm.ask(client, || {
            let contents = match is_dump(file, self.format) {
                true => "an earlier dump",
                false => "which is not a dump in this format",
            };
            Ok(format!("replaces {} ({size}), {contents}", file.display()))
        })
    }

    /// The interrupted dump to resume; empty without `--resume`.
    fn partial_dump(&self) -> Result<PartialDump> {
        if !self.resume {
            self.file().map_or(Ok(()), |file| PartialDump::check_replaceable(file, self.format))?;
            return Ok(PartialDump::default());
        }
        let Some(file) = self.file() else {
            return Err(Error::new(Kind::InvalidArgument, "--resume requires a file, not stdout"));
        };
        let found = PartialDump::read(file, self.format)?;
        let prefix = self.prefix.as_deref().unwrap_or_default().as_bytes();
        if found.last_key.as_ref().is_some_and(|last| !last.starts_with(prefix)) {
            let message = "the interrupted dump used another prefix; use that or omit --resume";
            return Err(bad_file(&AtomicFile::temp_path_for(file), message)
                .with("prefix", String::from_utf8_lossy(prefix)));
        }
        Ok(found)
    }

    /// The options for a scan that starts after `last`, if given.
    fn options(&self, last: Option<Bytes>) -> ScanOptions {
        ScanOptions {
            prefix: self.prefix.clone().map(|prefix| Bytes::from(prefix.into_vec())),
            start: last.map(|last| [last.as_ref(), &[0]].concat().into()),
            consistency: self.freshness.consistency(),
            prefer: self.freshness.prefer(),
            ..ScanOptions::default()
        }
    }
}

impl Dumped {
    fn render(&self) -> String {
        match self.before {
            0 => format!("dumped {}\n", self.dumped),
            before => format!("dumped {}, after {before} before\n", self.dumped),
        }
    }
}

/// Returns the next pairs; none at the end.
type Pages = Box<dyn FnMut() -> Result<Vec<PairWithTtl>>>;

/// A snapshot, or the client itself while an upgrade from 0.4.0 is not finalized.
fn snapshot_of(client: &Client) -> Result<Client> {
    match retry(|| client.snapshot(CallOptions::default()).wait()) {
        Err(error) if error.kind() == Kind::Unsupported => {
            report::eprint_line(
                "The cluster has no snapshots until its upgrade is finalized, so the dump may hold parts of transactions.",
            );
            Ok(client.clone())
        }
        taken => taken,
    }
}

/// Whether a file begins with a valid dump line.
fn is_dump(file: &Path, format: Format) -> bool {
    let mut line = Vec::new();
    let read = File::open(file).and_then(|file| {
        BufReader::new(file.take(LINE_BYTES as u64 + 1)).read_until(b'\n', &mut line)
    });
    read.is_ok() && line.strip_suffix(b"\n").is_some_and(|line| format.read(line).is_ok())
}

/// Returns the number of lines written, or `None` if the pipe was closed.
fn dump(
    next_page: &mut Pages,
    format: Format,
    sink: &mut Sink,
    bar: &ProgressBar,
) -> Result<Option<u64>> {
    let mut text = Vec::new();
    let mut dumped = 0;
    loop {
        let pairs = next_page()?;
        if pairs.is_empty() {
            return Ok(Some(dumped));
        }
        text.clear();
        pairs.iter().try_for_each(|(pair, ttl)| format.write_with_ttl(pair, *ttl, &mut text))?;
        if !sink.write(&text)? {
            return Ok(None);
        }
        dumped += pairs.len() as u64;
        bar.set_position(dumped);
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::Prefer;

    use super::*;
    use crate::args::parse_flags;

    #[test]
    fn only_a_file_can_be_resumed() {
        assert!(parse_flags::<Dump>(&["--resume"]).is_err());
        assert!(parse_flags::<Dump>(&["--json"]).is_err());
        let stdout = parse_flags::<Dump>(&["-", "--resume"]).unwrap();
        assert_eq!(stdout.partial_dump().unwrap_err().kind(), Kind::InvalidArgument);
    }

    #[test]
    fn resumes_after_the_last_key_within_the_prefix() {
        let range = |line: &[&str], last: Option<&str>| {
            let options =
                parse_flags::<Dump>(line).unwrap().options(last.map(|last| last.to_owned().into()));
            (options.prefix, options.start, options.end)
        };
        let key = |key: &'static str| Some(Bytes::from(key));
        assert_eq!(range(&[], None), (None, None, None));
        assert_eq!(range(&[], Some("k")), (None, key("k\0"), None));
        assert_eq!(range(&["--prefix=ab"], None), (key("ab"), None, None));
        assert_eq!(range(&["--prefix=ab"], Some("abc")), (key("ab"), key("abc\0"), None));
        let stale = parse_flags::<Dump>(&["--consistency=stale", "--prefer=nearest"])
            .unwrap()
            .options(None);
        assert_eq!((stale.consistency, stale.prefer), (Consistency::Stale, Prefer::Nearest));
    }

    #[test]
    fn resuming_requires_the_flag_and_a_matching_prefix() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(dir.path().join("file.part"), "ab\t1\nac\t").unwrap();
        let partial = |more: &[&str]| {
            parse_flags::<Dump>(&[&[file.to_str().unwrap(), "--format=tsv"], more].concat())
                .unwrap()
                .partial_dump()
        };
        assert_eq!(partial(&[]).unwrap(), PartialDump::default());
        assert_eq!(partial(&["--resume", "--prefix=a"]).unwrap().lines, 1);
        let other = partial(&["--resume", "--prefix=b"]).unwrap_err();
        assert_eq!(other.kind(), Kind::InvalidArgument);
        assert!(other.message().contains("another prefix"), "{other}");
    }
}
