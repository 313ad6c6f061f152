//! `distkv secret`: generates a secret, and exports its CA certificates.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;
use kvcore::api::{Result, SettingScope, Settings, new_secret};

use crate::args::credentials::SecretSource;
use crate::args::path;
use crate::errors::bad_file;
use crate::output::report;

#[derive(Subcommand)]
pub enum Secret {
    /// Generate a secret; whoever has it has full access to the cluster.
    New {
        /// Write it to this new file, which only its owner can read, instead of printing it
        #[arg(value_parser = path::parser())]
        file: Option<PathBuf>,
    },
    /// Print the CA certificates of each secret, for clients that have a token.
    ///
    /// They are public. Pass them to --tls-ca, or to a gRPC client with the server name `distkv`.
    Ca(SecretSource),
}

impl Secret {
    pub fn run(self) -> Result<ExitCode> {
        match self {
            Secret::New { file: None } => report::print(new_line()?.as_bytes())?,
            Secret::New { file: Some(file) } => create(&file, &new_line()?).map_err(|cause| {
                let problem = match cause.kind() {
                    io::ErrorKind::AlreadyExists => {
                        "the file exists, and a secret is never overwritten; choose another"
                    }
                    _ => "cannot write the secret",
                };
                bad_file(&file, problem).because(cause)
            })?,
            Secret::Ca(source) => {
                let mut settings = Settings::new(SettingScope::Client);
                source.apply(&mut settings)?;
                report::print(settings.secret_ca_bundle()?.as_bytes())?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn new_line() -> Result<String> {
    Ok(new_secret()? + "\n")
}

fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(std::fs::remove_file(path)))?;
    File::open(std::path::absolute(path)?.parent().unwrap_or(path))?.sync_all()
}
