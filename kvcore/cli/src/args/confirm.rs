//! The confirmation prompt of destructive commands, and the `--yes` flag that skips it.
//!
//! Only a command that a person typed asks. Scripts written before there were prompts must neither wait on a terminal
//! nor write to stderr, which cron sends as mail.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;

use clap::Args;
use kvcore::api::{Client, Error, Kind, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{getpid, setpgid};
use rustix::termios::tcgetpgrp;

use super::environment;
use crate::terminal;

/// A job on an unattended terminal must not wait forever.
const TIMEOUT: Timespec = Timespec { tv_sec: 300, tv_nsec: 0 };
/// A terminal's longest line.
const ANSWER_BYTES: u64 = 4096;
/// The maximum number of member addresses shown.
const MAX_ADDRESSES: usize = 5;

#[derive(Args)]
pub struct Confirm {
    /// Do not ask for confirmation [env: DISTKV_YES]
    #[arg(short, long)]
    yes: bool,
}

impl Confirm {
    fn is_given(&self) -> bool {
        self.yes
            || environment::preference("yes").is_some_and(|value| value == "true" || value == "1")
    }

    /// Whether a prompt would be shown.
    pub fn will_prompt(&self) -> bool {
        !self.is_given() && *terminal::STDERR && is_typed()
    }

    /// Prompts if a person typed the command, and otherwise does nothing.
    ///
    /// `effect` completes the sentence "This ...", and is called only if it is shown. `client` is connected to the
    /// cluster that the command uses, if there is one.
    ///
    /// # Errors
    /// `Cancelled` unless the answer is yes; those of `effect`.
    pub fn ask(
        &self,
        client: Option<&Client>,
        effect: impl FnOnce() -> Result<String>,
    ) -> Result<()> {
        if !self.will_prompt() {
            return Ok(());
        }
        let effect = terminal::cell(&effect()?);
        let cluster = client.map(|client| format!("Cluster: {}\n", cluster(client)));
        write!(io::stderr(), "This {effect}.\n{}Continue? [y/N] ", cluster.unwrap_or_default())?;
        read_answer(io::stdin().lock(), &TIMEOUT)
    }
}

/// Whether this process is the foreground job of an interactive shell on stdin's terminal.
///
/// Such a shell gives each command its own process group, whereas the commands of a script stay in the script's.
/// A session leader has no such shell above it: `ssh -t`, `docker run -t` and CI runners start commands that way.
fn is_typed() -> bool {
    // For a group leader, `setpgid` changes nothing and fails only if it also leads the session. `getsid` has no valid
    // result if the session's leader is outside the PID namespace.
    tcgetpgrp(io::stdin()) == Ok(getpid()) && setpgid(None, None).is_ok()
}

/// The id of the cluster and the addresses of its members. A failure to get them does not stop the command.
fn cluster(client: &Client) -> String {
    let status = client.status();
    let members = client.members();
    let text = match status.wait().and_then(|status| Ok((status, members.wait()?))) {
        Ok((status, members)) => {
            let shown = members.iter().take(MAX_ADDRESSES).map(|member| member.address.as_str());
            let more = match members.len().saturating_sub(MAX_ADDRESSES) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            format!("{} at {}{more}", status.cluster, Vec::from_iter(shown).join(", "))
        }
        Err(error) => format!("unknown ({error})"),
    };
    terminal::cell(&text)
}

fn read_answer(input: impl Read + AsFd, timeout: &Timespec) -> Result<()> {
    let ready = retry_on_intr(|| poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(timeout)));
    let mut line = Vec::new();
    if ready.map_err(io::Error::from)? > 0 {
        BufReader::new(input.take(ANSWER_BYTES)).read_until(b'\n', &mut line)?;
    }
    if !line.ends_with(b"\n") {
        writeln!(io::stderr())?;
    }
    if matches!(line.trim_ascii().to_ascii_lowercase().as_slice(), b"y" | b"yes") {
        return Ok(());
    }
    let message = "not confirmed, so nothing was changed; answer y, or pass --yes or set DISTKV_YES=true to skip the question";
    Err(Error::new(Kind::Cancelled, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_confirms() {
        for (typed, confirms) in [
            ("y\n", true),
            (" YES \n", true),
            ("\n", false),
            ("n\n", false),
            ("yesterday\n", false),
            // Nothing is typed until the timeout.
            ("", false),
        ] {
            let (input, mut keyboard) = io::pipe().unwrap();
            keyboard.write_all(typed.as_bytes()).unwrap();
            let result = read_answer(input, &Timespec { tv_sec: 0, tv_nsec: 1_000_000 });
            assert_eq!(
                result.err().map(|error| error.kind()),
                (!confirms).then_some(Kind::Cancelled)
            );
        }
    }
}
