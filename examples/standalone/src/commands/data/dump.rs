//! `distkv dump`: exports key-value pairs in the format that `load` reads.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use indicatif::ProgressBar;
use kvcore::api::{Bytes, CallOptions, Client, Error, Kind, Result, Scan, ScanOptions};
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::consistency::Freshness;
use crate::args::endpoints::{Target, retry};
use crate::args::path;
use crate::bulk::atomic_file::Part;
use crate::bulk::partial_dump::Beginning;
use crate::bulk::sink::Sink;
use crate::bulk::ttls::{self, Reader};
use crate::codec::{Format, LINE_BYTES};
use crate::output::{progress_bar, report, table};

#[derive(Args)]
pub struct Dump {
    /// Output file [default: stdout]. Written as FILE.part and renamed when complete
    #[arg(value_parser = path::parser())]
    file: Option<PathBuf>,
    /// Only keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Json)]
    format: Format,
    /// Resume an interrupted dump after the last complete line of FILE.part; start over if there is none
    #[arg(long, requires = "file")]
    resume: bool,
    /// Print a JSON object when FILE is complete: dumped, before (lines from earlier runs)
    #[arg(long, requires = "file")]
    json: bool,
    #[command(flatten)]
    freshness: Freshness,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

/// What is printed at the end.
#[derive(Serialize)]
struct Dumped {
    /// Lines dumped now.
    dumped: u64,
    /// Lines that had been dumped before.
    before: u64,
}

impl Dump {
    /// Writes all lines; prints how many there are if they are not on stdout themselves.
    ///
    /// # Errors
    /// Those of a scan, but one that may pass only after a minute; those of [`Sink`]; `InvalidArgument` if what is
    /// there of an earlier dump is not the beginning of this one.
    pub fn run(self) -> Result<ExitCode> {
        let beginning = self.beginning()?;
        let before = beginning.lines;
        // Starting over empties FILE.part, so that waits for the confirmation.
        let resumed = self.file().filter(|_| self.resume);
        let resumed = resumed.map(|file| Part::resume(file, beginning.bytes)).transpose()?;
        let (client, _) = self.target.connect()?;
        self.confirm_replacement(&client)?;
        let mut sink = match (resumed, self.file()) {
            (Some(part), _) => Sink::File(part),
            (None, Some(file)) => Sink::File(Part::resume(file, 0)?),
            (None, None) => Sink::lines(self.format),
        };
        let scan = client.scan(self.options(beginning.last))?;
        let (consistency, prefer) = (self.freshness.consistency(), self.freshness.prefer());
        let reader = Reader {
            client,
            options: CallOptions { consistency, prefer, ..CallOptions::default() },
        };
        // Lines and a bar on one terminal would be neither.
        let alone = self.file().is_none() && io::stdout().is_terminal();
        let bar = if alone { ProgressBar::hidden() } else { progress_bar::keys("dumping")? };
        let dumped = dump(&scan, &reader, self.format, &mut sink, &bar);
        bar.finish_and_clear();
        let Some(dumped) = dumped? else { return Ok(ExitCode::SUCCESS) };
        if let (0, Some((file, size))) = (before + dumped, self.replaced()) {
            self.confirm.ask_or_warn(Some(&reader.client), || {
                Ok(format!(
                    "replaces {} ({size}) with an empty file, because no key was found",
                    file.display()
                ))
            })?;
        }
        sink.finish()?;
        if self.file().is_some() {
            let told = Dumped { dumped, before };
            let text = if self.json { report::json(&told)? } else { told.draw() };
            report::print(text.as_bytes())?;
        }
        Ok(ExitCode::SUCCESS)
    }

    /// The file, if it is one.
    fn file(&self) -> Option<&Path> {
        self.file.as_deref().filter(|file| file.as_os_str() != "-")
    }

    /// The file and its size, if it exists and is not empty.
    fn replaced(&self) -> Option<(&Path, String)> {
        let file = self.file()?;
        let found = fs::metadata(file).ok().filter(|found| found.is_file() && found.len() > 0)?;
        Some((file, table::bytes(found.len())))
    }

    fn confirm_replacement(&self, client: &Client) -> Result<()> {
        let Some((file, size)) = self.replaced() else { return Ok(()) };
        let effect = |what| Ok(format!("replaces {} ({size}), {what}", file.display()));
        match is_dump(file, self.format) {
            true => self.confirm.ask(Some(client), || effect("an earlier dump")),
            false => self
                .confirm
                .ask_or_warn(Some(client), || effect("which is not a dump in this format")),
        }
    }

    /// What was dumped before and is to be gone on with.
    fn beginning(&self) -> Result<Beginning> {
        if !self.resume {
            self.file().map_or(Ok(()), |file| Beginning::check_replaceable(file, self.format))?;
            return Ok(Beginning::default());
        }
        let Some(file) = self.file() else {
            return Err(Error::new(Kind::InvalidArgument, "--resume requires a file, not stdout"));
        };
        let found = Beginning::of(file, self.format)?;
        let prefix = self.prefix.as_deref().unwrap_or_default().as_bytes();
        if found.last.as_ref().is_some_and(|last| !last.starts_with(prefix)) {
            let what = "the interrupted dump used another prefix; use that or omit --resume";
            return Err(Error::new(Kind::InvalidArgument, what)
                .with("file", Part::of(file).display())
                .with("prefix", String::from_utf8_lossy(prefix)));
        }
        Ok(found)
    }

    /// All keys, or those behind the last one that was dumped.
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
    fn draw(&self) -> String {
        match self.before {
            0 => format!("dumped {}\n", self.dumped),
            before => format!("dumped {}, after {before} before\n", self.dumped),
        }
    }
}

/// Whether the first line of a file is one of a dump.
fn is_dump(file: &Path, format: Format) -> bool {
    let mut line = Vec::new();
    let read = File::open(file).and_then(|file| {
        BufReader::new(file.take(LINE_BYTES as u64 + 1)).read_until(b'\n', &mut line)
    });
    read.is_ok() && line.strip_suffix(b"\n").is_some_and(|line| format.read(line).is_ok())
}

/// How many were written; None if nobody reads them any more.
fn dump(
    scan: &Scan,
    reader: &Reader,
    format: Format,
    sink: &mut Sink,
    bar: &ProgressBar,
) -> Result<Option<u64>> {
    let (mut text, mut dumped) = (Vec::new(), 0);
    loop {
        let pairs = retry(|| scan.next().wait())?;
        if pairs.is_empty() {
            return Ok(Some(dumped));
        }
        text.clear();
        let pairs = ttls::attach(reader, pairs)?;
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
    use clap::Parser;
    use kvcore::api::{Consistency, Prefer};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        dump: Dump,
    }

    fn dump(line: &[&str]) -> Result<Dump, clap::Error> {
        Line::try_parse_from([&["dump"], line].concat()).map(|line| line.dump)
    }

    #[test]
    fn only_a_file_can_be_resumed() {
        assert!(dump(&["--resume"]).is_err());
        assert!(dump(&["--json"]).is_err());
        let stdout = dump(&["-", "--resume"]).unwrap();
        assert_eq!(stdout.beginning().unwrap_err().kind(), Kind::InvalidArgument);
    }

    #[test]
    fn it_goes_on_behind_the_last_key_up_to_the_end_of_the_prefix() {
        let asked = |line: &[&str], last: Option<&str>| {
            let options = dump(line).unwrap().options(last.map(|last| last.to_owned().into()));
            (options.prefix, options.start, options.end)
        };
        let key = |key: &'static str| Some(Bytes::from(key));
        assert_eq!(asked(&[], None), (None, None, None));
        assert_eq!(asked(&[], Some("k")), (None, key("k\0"), None));
        assert_eq!(asked(&["--prefix=ab"], None), (key("ab"), None, None));
        assert_eq!(asked(&["--prefix=ab"], Some("abc")), (key("ab"), key("abc\0"), None));
        let stale = dump(&["--consistency=stale", "--prefer=nearest"]).unwrap().options(None);
        assert_eq!((stale.consistency, stale.prefer), (Consistency::Stale, Prefer::Nearest));
    }

    #[test]
    fn an_earlier_dump_counts_only_if_it_is_asked_for_and_has_the_prefix() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(dir.path().join("file.part"), "ab\t1\nac\t").unwrap();
        let beginning = |more: &[&str]| {
            dump(&[&[file.to_str().unwrap(), "--format=tsv"], more].concat()).unwrap().beginning()
        };
        assert_eq!(beginning(&[]).unwrap(), Beginning::default());
        assert_eq!(beginning(&["--resume", "--prefix=a"]).unwrap().lines, 1);
        let other = beginning(&["--resume", "--prefix=b"]).unwrap_err();
        assert_eq!(other.kind(), Kind::InvalidArgument);
        assert!(other.message().contains("another prefix"), "{other}");
    }
}
