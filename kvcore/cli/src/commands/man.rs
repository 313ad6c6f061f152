//! `distkv man`: generates the man pages.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, CommandFactory};
use clap_mangen::Man;
use kvcore::api::{Error, Kind, Result};

use crate::CommandLine;
use crate::args::path;
use crate::bulk::sink::Sink;
use crate::output::report;

#[derive(Args)]
pub struct Manual {
    /// Write all man pages to this directory and print their paths [default: print the main page to stdout]
    #[arg(value_parser = path::directory())]
    dir: Option<PathBuf>,
}

impl Manual {
    /// Prints the main page, or writes all pages and prints their paths.
    ///
    /// # Errors
    /// `InvalidArgument` naming the directory, if it cannot be created or written to.
    pub fn run(self) -> Result<ExitCode> {
        match self.dir {
            Some(dir) => {
                let named = |error: std::io::Error| {
                    Error::new(Kind::InvalidArgument, "cannot write the man pages")
                        .with("dir", dir.display())
                        .because(error)
                };
                for page in write(&dir).map_err(named)? {
                    report::print(format!("{}\n", page.display()).as_bytes())?;
                }
            }
            None => {
                let mut page = Vec::new();
                Man::new(command()).render(&mut page)?;
                Sink::Stdout.write(&page)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn command() -> clap::Command {
    // The subcommand duplicates `--help`.
    CommandLine::command().disable_help_subcommand(true)
}

fn write(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    fs::create_dir_all(dir)?;
    let mut command = command();
    // Propagates full names and global options to the subcommands.
    command.build();
    with_descendants(&command)
        .into_iter()
        .map(|subcommand| Man::new(subcommand).generate_to(dir))
        .collect()
}

fn with_descendants(command: &clap::Command) -> Vec<clap::Command> {
    let descendants = command.get_subcommands().flat_map(with_descendants);
    std::iter::once(command.clone()).chain(descendants).collect()
}

#[cfg(test)]
mod tests {
    use clap_markdown::{MarkdownOptions, help_markdown_command_custom};

    use super::*;

    /// `make reference` writes it.
    const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/cli.md");

    #[test]
    fn the_reference_matches_the_help() {
        let options = MarkdownOptions::new().title("The command line".into()).show_footer(false);
        let generated = help_markdown_command_custom(&command(), &options);
        if std::env::var_os("WRITE_REFERENCE").is_some() {
            fs::write(REFERENCE, &generated).unwrap();
        }
        let written = fs::read_to_string(REFERENCE).unwrap_or_default();
        assert!(
            written == generated,
            "docs/reference/cli.md is out of date: `make reference` writes it"
        );
    }

    #[test]
    fn every_command_has_its_page() {
        let dir = tempfile::tempdir().unwrap();
        let pages = write(&dir.path().join("new")).unwrap();
        let names: Vec<_> = pages.iter().map(|page| page.file_name().unwrap()).collect();
        assert_eq!(names[0], "distkv.1");
        let count = |subcommand: &clap::Command| 1 + subcommand.get_subcommands().count();
        assert_eq!(names.len(), command().get_subcommands().map(count).sum::<usize>() + 1);
        assert!(names.iter().any(|name| *name == "distkv-queue-work.1"), "{names:?}");
        let scan = pages.iter().find(|page| page.ends_with("distkv-scan.1")).unwrap();
        let scan = fs::read_to_string(scan).unwrap();
        for word in ["keys\\-only", "DISTKV_ENDPOINTS", "backslash"] {
            assert!(scan.contains(word), "{word}: {scan}");
        }
    }
}
