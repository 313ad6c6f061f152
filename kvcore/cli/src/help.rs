//! Groups the commands in the top-level help by task.
//!
//! clap has only one heading for all subcommands, so the list is rendered into the help template. The commands stay
//! visible to the generators of completions, man pages and `docs/reference/cli.md`.

use clap::Command;

/// Each heading and its commands, in display order.
const GROUPS: &[(&str, &[&str])] = &[
    ("Getting started", &["serve", "put", "get", "delete", "scan", "status"]),
    ("Keys", &["watch", "ttl", "increment", "commit", "count", "delete-prefix"]),
    (
        "Locks, leases and queues",
        &["lock", "locks", "break-lock", "leases", "revoke-leases", "queue"],
    ),
    ("Import and export", &["load", "dump"]),
    ("Monitoring", &["health", "members", "ring", "partitions", "du", "top", "clients"]),
    (
        "Backup and recovery",
        &["archive", "backup", "restore", "verify", "inspect", "recover", "salvage"],
    ),
    ("Node maintenance", &["ok-to-stop", "drain", "leave", "remove", "upgrade", "compact"]),
    (
        "Data placement",
        &["plan", "tune", "pause", "resume", "split", "transfer", "colocate", "colocations"],
    ),
    ("Access control", &["secret", "certs", "user", "role", "token", "quota", "disconnect"]),
    ("Help and shell setup", &["completion", "man", "help"]),
];

/// The width of the terminal. In a pipe it is 0, which turns wrapping off.
pub fn width() -> usize {
    rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |size| size.ws_col.into())
}

/// Replaces the flat list of commands in the help of `program`, and wraps all help at `width`.
pub fn group_commands(program: Command, width: usize) -> Command {
    // Building adds clap's `help` command. A copy without the arguments is cheap to build on every run.
    let mut outline =
        Command::new("distkv").subcommands(program.get_subcommands().map(|command| {
            let about = command.get_about().cloned().unwrap_or_default();
            Command::new(command.get_name().to_owned()).about(about)
        }));
    outline.build();
    let header = program.get_styles().get_header();

    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        // Some commands exist only with the `rocksdb` feature.
        let commands = names.iter().filter_map(|name| outline.find_subcommand(name)).enumerate();
        let list = Command::new("distkv")
            .subcommands(commands.map(|(at, command)| command.clone().display_order(at)))
            .disable_help_subcommand(true)
            .help_template("{subcommands}")
            .term_width(width)
            .render_help();
        template += &format!("\n{header}{heading}:{header:#}\n{}", list.ansi());
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}");
    program.help_template(template).term_width(width)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn help_fits_the_terminal() {
        for arguments in [&["distkv", "-h"][..], &["distkv", "queue", "run", "--help"]] {
            let program = group_commands(crate::CommandLine::command(), 80);
            let help = program.try_get_matches_from(arguments).unwrap_err().to_string();
            assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
        }
    }

    #[test]
    fn each_visible_command_is_listed_once_with_its_description() {
        let mut program = group_commands(crate::CommandLine::command(), 0);
        for help in [program.render_help().to_string(), program.render_long_help().to_string()] {
            for command in program.get_subcommands() {
                // `tests/compat/cli_help.py` relies on this layout.
                let prefix = format!("  {}  ", command.get_name());
                let listed = help.lines().filter_map(|line| line.strip_prefix(prefix.as_str()));
                let about = command.get_about().filter(|_| !command.is_hide_set());
                assert_eq!(
                    Vec::from_iter(listed.map(str::trim)),
                    Vec::from_iter(about.map(ToString::to_string)),
                    "check `{}` in GROUPS",
                    command.get_name()
                );
            }
            assert!(help.contains("\nOptions:\n  -h, --help"), "{help}");
        }
    }
}
