//! `distkv`: a node of distkv as a program of its own, and the verbs for the command line.
//!
//! This is all of the program but its first line, so that `python -m distkv` is the same one.
//!
//! It is a host like any other: it uses nothing but the API that every program and binding uses.
//! `serve` starts a node, says on one line of stdout that it is ready, and closes the node when it is
//! asked to end or has left the cluster. `verify` and `inspect` look at the directory of a node that does not run;
//! `completion` and `man` tell of the program itself. Everything else connects as a thin client, does one
//! thing and is gone; `leave`, `status --watch`, `dump` and `load` stay until it is done.
//!
//! What a script may rely on: results are on stdout, and nothing else is; errors are on stderr as
//! `error: Kind: message`; the exit code is 0 for success, 1 for an error and for an absent key, and
//! 2 for a command line that makes no sense. Who reads a long result may close the pipe: that is no error.

mod args;
mod bulk;
mod commands;
mod config;
mod logging;
pub mod malloc;
mod output;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

// The path of the released version.
#[doc(hidden)]
pub use malloc as memory;

/// A strongly consistent, distributed key-value store.
#[derive(Parser)]
#[command(name = "distkv", version = kvcore::api::VERSION)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node until SIGTERM or SIGINT, or until it has left the cluster.
    Serve(commands::serve::Serve),
    /// Set the value of a key, and print the new revision.
    Put(commands::kv::Put),
    /// Print the value of a key and a newline; exit 1 if there is none.
    Get(commands::kv::Get),
    /// Remove a key, and print `deleted` or `absent`.
    Delete(commands::kv::Delete),
    /// Print keys with their values, in the order of the keys.
    ///
    /// A line is KEY TAB VALUE. In both a tab is written as \t, a newline as \n, a backslash as \\, and each byte
    /// that is no UTF-8 as \xHH, in hexadecimal; everything else is as it is. With --json a line is an object,
    /// in which a key or value that is no UTF-8 is key_base64 or value_base64.
    Scan(commands::scan::Scan),
    /// Write keys with their values to a file, in the order of the keys, for `load`.
    ///
    /// The lines are those of `scan`: objects by default, or KEY TAB VALUE. What others change meanwhile may be
    /// in it or not. What fails and may pass is tried again for a minute. If it is broken off, FILE.part stays, and
    /// --resume goes on behind its last whole line.
    Dump(commands::dump::Dump),
    /// Put the pairs that are in a file, as `dump` writes it, and print how many.
    ///
    /// Revisions are not looked at. In FILE.progress stands up to where all is acknowledged; --resume goes on
    /// from there if loading was broken off. A line that makes no sense ends it, with its number, when all before
    /// it is loaded; where it is mended, --resume goes on with it. If a key is there twice, its last line counts.
    /// What fails and may pass is tried again for a minute.
    Load(commands::load::Load),
    /// Show what the node that answers knows of itself and its cluster.
    Status(commands::status::Status),
    /// Check that every member answers and every replica is up to date; exit 1 if not.
    Health(commands::health::Check),
    /// Check that every partition keeps a quorum if a node stops; exit 1 if not.
    OkToStop(commands::health::OkToStop),
    /// Show the members of the cluster.
    Members(commands::kv::Members),
    /// Show who holds and leads how much, and the moves under way.
    Ring(commands::ring::Ring),
    /// Show which moves are to come, or would be if nodes came or went; changes nothing.
    Plan(commands::plan::Plan),
    /// Have a node give all it holds to others and leave the cluster; wait until it has left.
    Leave(commands::leave::Leave),
    /// Remove a node that will not come back; others get its replicas.
    Remove(commands::remove::Remove),
    /// Have a partition led by another of the nodes that hold it.
    Transfer(commands::transfer::Transfer),
    /// Change, or show, how eagerly replicas move, and what counts as dead.
    Tune(commands::tune::Tune),
    /// Let no more moves begin; those under way are finished.
    Pause(commands::tune::Pause),
    /// Let moves begin again.
    Resume(commands::tune::Resume),
    /// Show or raise the feature level, after upgrading the nodes.
    #[command(subcommand)]
    Upgrade(commands::upgrade::Upgrade),
    /// Check the data directory of a node that does not run; exit 1 on damage.
    #[cfg(feature = "rocksdb")]
    Verify(commands::offline::Verify),
    /// Show what is in the data directory of a node that does not run.
    #[cfg(feature = "rocksdb")]
    Inspect(commands::offline::Inspect),
    /// Print what a shell needs to complete the command line of distkv.
    Completion(commands::completion::Completion),
    /// Print the manual, or write all its pages.
    Man(commands::man::Manual),
}

/// Does what a command line says, whose first word is the program's name; what the process is to exit with.
///
/// It writes to stdout and stderr, and `serve` answers SIGTERM and SIGINT while it runs: call it in a process that
/// has nothing else to do.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let command = match CommandLine::try_parse_from(arguments) {
        Ok(line) => line.command,
        Err(unclear) => {
            // There is nowhere left to complain to if the streams are closed; the exit code says the rest.
            drop(unclear.print());
            return u8::try_from(unclear.exit_code()).unwrap_or(2);
        }
    };
    let outcome = match command {
        Command::Serve(serve) => serve.run(),
        Command::Put(put) => put.run(),
        Command::Get(get) => get.run(),
        Command::Delete(delete) => delete.run(),
        Command::Scan(scan) => scan.run(),
        Command::Dump(dump) => dump.run(),
        Command::Load(load) => load.run(),
        Command::Status(status) => status.run(),
        Command::Health(check) => check.health(),
        Command::OkToStop(check) => check.run(),
        Command::Members(members) => members.run(),
        Command::Ring(ring) => ring.run(),
        Command::Plan(plan) => plan.run(),
        Command::Leave(leave) => leave.run(),
        Command::Remove(remove) => remove.run(),
        Command::Transfer(transfer) => transfer.run(),
        Command::Tune(tune) => tune.run(),
        Command::Pause(pause) => pause.run(),
        Command::Resume(resume) => resume.run(),
        Command::Upgrade(upgrade) => upgrade.run(),
        #[cfg(feature = "rocksdb")]
        Command::Verify(verify) => verify.run(),
        #[cfg(feature = "rocksdb")]
        Command::Inspect(inspect) => inspect.run(),
        Command::Completion(completion) => completion.run(),
        Command::Man(manual) => manual.run(),
    };
    match outcome {
        Ok(code) => u8::from(code != ExitCode::SUCCESS),
        Err(error) => {
            output::report::say(&format!("error: {}: {error}", error.kind()));
            1
        }
    }
}
