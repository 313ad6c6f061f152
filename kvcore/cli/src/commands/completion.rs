//! `distkv completion`: prints a shell completion script.

use std::process::ExitCode;

use clap::{Args, CommandFactory, ValueEnum};
use clap_complete::aot;
use kvcore::api::Result;

use crate::CommandLine;
use crate::args::endpoints::Target;
use crate::bulk::sink::Sink;

#[derive(Args)]
pub struct Completion {
    /// The shell to generate the script for
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Clone, Copy, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl Completion {
    pub fn run(self) -> Result<ExitCode> {
        Sink::Stdout.write(&self.script())?;
        Ok(ExitCode::SUCCESS)
    }

    fn script(&self) -> Vec<u8> {
        let shell = match self.shell {
            Shell::Bash => aot::Shell::Bash,
            Shell::Zsh => aot::Shell::Zsh,
            Shell::Fish => aot::Shell::Fish,
        };
        let mut script = Vec::new();
        // The connection flags may also precede the command.
        aot::generate(
            shell,
            &mut Target::augment_args(CommandLine::command()),
            "distkv",
            &mut script,
        );
        script
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_flags_are_completed_before_the_command() {
        let script = String::from_utf8(Completion { shell: Shell::Fish }.script()).unwrap();
        assert!(script.contains("needs_command\" -l endpoints"));
    }

    #[test]
    fn every_shell_gets_every_command() {
        for &shell in Shell::value_variants() {
            let script = String::from_utf8(Completion { shell }.script()).unwrap();
            for command in CommandLine::command().get_subcommands() {
                assert!(script.contains(command.get_name()), "{}", command.get_name());
            }
            assert!(script.contains("keys-only"));
        }
    }
}
