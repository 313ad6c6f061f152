//! `distkv load`: imports key-value pairs, with a checkpoint for resuming.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use indicatif::ProgressBar;
use kvcore::api::{Error, Kind, Result};
use serde::Serialize;

use crate::args::endpoints::Target;
use crate::bulk::batches::Batches;
use crate::bulk::checkpoint::Progress;
use crate::bulk::codec::{Format, Record};
use crate::bulk::source::{Place, Source};
use crate::output::{progress_bar, report};

/// A batch is sent when it has that many bytes, however few its lines are.
const BATCH_BYTES: usize = 1024 * 1024;

#[derive(Args)]
pub struct Load {
    /// Input file in the format of `dump`; `-` reads stdin, which cannot be resumed
    file: PathBuf,
    /// Input format
    #[arg(long, value_enum, default_value_t = Format::Json)]
    format: Format,
    /// Resume an interrupted load from FILE.progress; start over if there is none
    #[arg(long)]
    resume: bool,
    /// Lines per batch, 1 to 10000; a batch is sent early once it reaches 1 MiB
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    batch: u16,
    /// Print a JSON object: loaded, before (lines from earlier runs)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

/// What is printed at the end.
#[derive(Serialize)]
struct Loaded {
    /// Lines loaded now.
    loaded: u64,
    /// Lines that had been loaded before.
    before: u64,
}

impl Load {
    /// Loads, and prints how many lines were.
    ///
    /// # Errors
    /// `InvalidArgument` for a line that makes no sense, when all before it is loaded; those of a put, but one
    /// that may pass only after a minute.
    pub fn run(self) -> Result<ExitCode> {
        let (mut source, mut progress) = self.open()?;
        let (client, _) = self.target.connect()?;
        let begin = source.place();
        let mut batches = Batches::new(client, begin);
        let bar = progress_bar::bytes("loading", source.bytes())?;
        let loaded = self.load(&mut source, &mut batches, &mut progress, &bar);
        bar.finish_and_clear();
        if let Some(progress) = &mut progress {
            match &loaded {
                Ok(()) => progress.remove()?,
                // What went wrong is worth more than that this went wrong as well.
                Err(_) => drop(progress.save(batches.acknowledged())),
            }
        }
        loaded?;
        let loaded = source.place().lines - begin.lines;
        let told = Loaded { loaded, before: begin.lines };
        let text = if self.json { report::json(&told)? } else { told.draw() };
        report::print(text.as_bytes())?;
        Ok(ExitCode::SUCCESS)
    }

    /// The lines, and what remembers them if there is a file to come back to.
    fn open(&self) -> Result<(Source, Option<Progress>)> {
        let stdin = self.file == Path::new("-");
        let lasting = !stdin && fs::metadata(&self.file).is_ok_and(|there| there.is_file());
        if self.resume && !lasting {
            let error =
                Error::new(Kind::InvalidArgument, "--resume requires an existing regular file");
            return Err(error.with("file", self.file.display()));
        }
        let progress = lasting.then(|| Progress::of(&self.file));
        progress.iter().try_for_each(Progress::check_replaceable)?;
        let place = match &progress {
            Some(progress) if self.resume => progress.read()?,
            _ => Place::default(),
        };
        let source = if stdin { Source::stdin() } else { Source::file(&self.file, place)? };
        match &progress {
            // What it says is of an earlier load, and nobody may take it for this one's.
            Some(progress) if !self.resume => progress.remove()?,
            _ => {}
        }
        Ok((source, progress))
    }

    fn load(
        &self,
        source: &mut Source,
        batches: &mut Batches,
        progress: &mut Option<Progress>,
        bar: &ProgressBar,
    ) -> Result<()> {
        loop {
            let Taken { puts, end, next } = self.take(source);
            if !puts.is_empty() {
                batches.send(puts, end)?;
            }
            let acknowledged = batches.acknowledged();
            if let Some(progress) = progress {
                progress.note(acknowledged)?;
            }
            bar.set_position(acknowledged.offset);
            match next {
                Next::More => {}
                Next::Nothing => return batches.finish(),
                Next::Bad(error) => {
                    batches.finish()?;
                    return Err(error);
                }
            }
        }
    }

    /// The next batch.
    fn take(&self, source: &mut Source) -> Taken {
        let (mut puts, mut bytes, mut line) = (Vec::new(), 0, Vec::new());
        let mut end = source.place();
        while puts.len() < usize::from(self.batch) && bytes < BATCH_BYTES {
            match source.next(&mut line) {
                Ok(true) => {}
                Ok(false) => return Taken { puts, end, next: Next::Nothing },
                Err(error) => {
                    let error = error.with("file", self.file.display());
                    return Taken { puts, end, next: Next::Bad(error) };
                }
            }
            match self.format.read(&line) {
                Ok(record) => {
                    bytes += record.key.len() + record.value.len();
                    puts.push(record);
                    end = source.place();
                }
                Err(what) => {
                    let what = format!("invalid input line: {what}");
                    let error = Error::new(Kind::InvalidArgument, what)
                        .with("file", self.file.display())
                        .with("line", source.place().lines);
                    return Taken { puts, end, next: Next::Bad(error) };
                }
            }
        }
        Taken { puts, end, next: Next::More }
    }
}

/// What was read of a source.
struct Taken {
    puts: Vec<Record>,
    /// Where the last of them ends.
    end: Place,
    next: Next,
}

/// What follows it.
enum Next {
    /// More lines, perhaps.
    More,
    Nothing,
    /// A line that makes no sense, or that cannot be read.
    Bad(Error),
}

impl Loaded {
    fn draw(&self) -> String {
        match self.before {
            0 => format!("loaded {}\n", self.loaded),
            before => format!("loaded {}, after {before} before\n", self.loaded),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        load: Load,
    }

    fn load(line: &[&str]) -> Result<Load, clap::Error> {
        Line::try_parse_from([&["load"], line].concat()).map(|line| line.load)
    }

    #[test]
    fn a_batch_has_so_many_lines_or_so_many_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let huge = "v".repeat(BATCH_BYTES);
        fs::write(&path, format!("a\t1\nb\t2\nc\t{huge}\nd\t4\nbad\ne\t5\n")).unwrap();
        let load = load(&["--format=tsv", "--batch=2", path.to_str().unwrap()]).unwrap();
        let (mut source, progress) = load.open().unwrap();
        assert!(progress.is_some());
        let mut take = || {
            let Taken { puts, end, next } = load.take(&mut source);
            let keys: Vec<_> = puts.into_iter().map(|put| put.key).collect();
            (keys, end.lines, next)
        };
        let (keys, end, next) = take();
        assert_eq!((keys, end), (vec!["a".into(), "b".into()], 2));
        assert!(matches!(next, Next::More));
        let (keys, end, next) = take();
        assert_eq!((keys, end), (vec!["c".into()], 3));
        assert!(matches!(next, Next::More));
        let (keys, end, next) = take();
        assert_eq!((keys, end), (vec!["d".into()], 4));
        let Next::Bad(error) = next else { panic!("the fifth line is taken for good") };
        assert!(error.message().contains("line=`5`"), "{error}");
    }

    #[test]
    fn an_earlier_progress_counts_only_if_it_is_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let path = path.to_str().unwrap();
        fs::write(path, "a\t1\nb\t2\n").unwrap();
        let place = Place { offset: 4, lines: 1 };
        Progress::of(Path::new(path)).save(place).unwrap();
        assert_eq!(load(&["--resume", path]).unwrap().open().unwrap().0.place(), place);
        assert_eq!(load(&[path]).unwrap().open().unwrap().0.place(), Place::default());
        let (again, _) = load(&["--resume", path]).unwrap().open().unwrap();
        assert_eq!(again.place(), Place::default(), "it was forgotten");
    }

    #[test]
    fn only_a_file_can_be_resumed() {
        for gone in ["-", "/nowhere/to/be/found"] {
            let error = load(&["--resume", gone]).unwrap().open().err().unwrap();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains(gone), "{error}");
        }
        for bad in [&["f", "--batch=0"][..], &["f", "--batch=10001"], &["f", "--format=xml"], &[]] {
            assert!(load(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn what_was_loaded_before_is_told_apart() {
        assert_eq!(Loaded { loaded: 7, before: 0 }.draw(), "loaded 7\n");
        assert_eq!(Loaded { loaded: 7, before: 3 }.draw(), "loaded 7, after 3 before\n");
    }
}
