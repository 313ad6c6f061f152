//! Accepts the connection flags before the command, as in `distkv --endpoints HOST:PORT get KEY`.
//!
//! They are not global flags in clap, because `serve` has TLS flags of its own and offline commands have none.

use std::ffi::{OsStr, OsString};

use clap::{Args, Command};

use super::endpoints::Target;

/// Moves connection flags from before the command's name to directly after it. If a flag is in both places, the one
/// after the name wins, so that it can override a shell alias.
pub fn move_to_command(
    program: &Command,
    arguments: impl IntoIterator<Item = OsString>,
) -> Vec<OsString> {
    let target = Target::augment_args(Command::new("target"));
    let flag_of = |argument: &OsStr| {
        let text = argument.to_string_lossy();
        let name = text.strip_prefix("--")?.split('=').next()?;
        target.get_arguments().filter_map(|flag| flag.get_long()).find(|long| *long == name)
    };
    let mut rest = arguments.into_iter().peekable();
    let mut line = Vec::from_iter(rest.next());
    let mut command = program;
    let mut leading = Vec::new();
    while command.has_subcommands()
        && let Some(argument) = rest.next()
    {
        if let Some(flag) = flag_of(&argument) {
            let value = rest.next_if(|_| !argument.as_encoded_bytes().contains(&b'='));
            leading.push((flag, argument, value));
            continue;
        }
        let subcommand = command.find_subcommand(&argument);
        line.push(argument);
        match subcommand {
            Some(subcommand) => command = subcommand,
            None => break,
        }
    }
    let rest: Vec<_> = rest.collect();
    // Without a command, clap prints the help or reports the unknown name.
    if !command.has_subcommands() {
        for (flag, argument, value) in leading {
            let mut later = rest.iter().take_while(|argument| *argument != "--");
            if !later.any(|argument| flag_of(argument) == Some(flag)) {
                line.push(argument);
                line.extend(value);
            }
        }
    }
    line.extend(rest);
    line
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn connection_flags_move_after_the_command() {
        for (given, moved) in [
            ("--endpoints h:1 --timeout=5s get k", "get --endpoints h:1 --timeout=5s k"),
            ("--token get user --tls-dir=d list", "user list --token get --tls-dir=d"),
            ("--timeout 1 get k --timeout=2", "get k --timeout=2"),
            ("--timeout 1 lock a -- env --timeout", "lock --timeout 1 a -- env --timeout"),
            ("put --timeout 1 k v", "put --timeout 1 k v"),
            ("--timeout 1 fly", "fly"),
            ("--json get k", "--json get k"),
        ] {
            let line = |text: &'static str| {
                ["distkv"].into_iter().chain(text.split(' ')).map(OsString::from)
            };
            let actual = move_to_command(&crate::CommandLine::command(), line(given));
            assert_eq!(actual, Vec::from_iter(line(moved)));
        }
    }
}
