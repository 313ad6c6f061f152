//! The `distkv` program: a standalone node and a command-line client.
//!
//! It is a library so that the binary and `python -m distkv` run the same code.
//!
//! It uses only `kvcore::api`, like any other host. `serve` starts a node, prints one ready line to stdout, and
//! closes the node on a signal or after it leaves the cluster. `drain`, `verify`, `inspect`, `salvage` and
//! `restore --data-dir` work on files; `archive`, `secret`, `certs`, `completion` and `man` need no cluster. All other commands connect as thin clients; `leave`,
//! `status --watch`, `dump`, `load`, `backup`, `restore` and `lock` run until their work is complete, and `watch` and `queue work` until they are stopped.
//!
//! Guarantees for scripts: stdout carries only results. Errors go to stderr as `error: Kind: message`. The exit
//! status is 0 for success, 1 for an error or an absent key, and 2 for a usage error. Closing the pipe during a
//! long result is not an error. `lock` and `queue run` exit with the status of their command.

mod args;
mod bulk;
mod child;
mod codec;
mod commands;
mod config;
mod errors;
#[doc(hidden)]
pub mod fuzzing;
mod help;
mod import;
mod logging;
pub mod malloc;
mod output;
mod platform;
mod signals;
mod terminal;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use self::commands::{cluster, completion, data, incident, man, recovery, security, serve};

/// A strongly consistent, distributed key-value store.
///
/// --endpoints, --timeout and the TLS and token flags may also come before the command. A duration is a number of
/// seconds or has units, such as 250ms, 5s or 1h30m. A path may begin with ~ for the home directory.
///
/// On a terminal, control characters in keys, values and names are escaped. Piped output is not changed.
///
/// Typed at a shell prompt, a destructive command shows its effect and the cluster, and asks for confirmation; --yes
/// skips that. In a script it proceeds.
#[derive(Parser)]
#[command(name = "distkv", version = kvcore::api::VERSION)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node until SIGTERM or SIGINT, or until it has left the cluster.
    Serve(serve::Serve),
    /// Set the value of a key, and print the new revision.
    Put(data::kv::Put),
    /// Print the value of a key and a newline; exit 1 if there is none.
    Get(data::kv::Get),
    /// Remove a key, and print `deleted` or `absent`.
    Delete(data::kv::Delete),
    /// Print or change the time until a key expires; exit 1 if it is absent.
    ///
    /// Prints the remaining seconds, or `never`. A key with a lease has the remaining time of its lease. --set and
    /// --clear keep the value and the revision, and print the new TTL.
    Ttl(data::ttl::Ttl),
    /// Print the changes of a key or a prefix as they happen.
    ///
    /// Each line is `put` TAB KEY TAB VALUE or `delete` TAB KEY, escaped as by `scan`. On a terminal, control
    /// characters are escaped too. Changes are ordered per key, and continue across failovers. The exit status is 0
    /// after SIGINT, SIGTERM or the closing of the pipe, and 1 if the history after a cursor is no longer available.
    Watch(data::watch::Watch),
    /// Run a command while holding a lock.
    ///
    /// COMMAND runs without a shell. Its environment has the fencing token in DISTKV_LOCK_TOKEN, and the argument
    /// for `put --fence` and `delete --fence` in DISTKV_LOCK_FENCE. SIGINT, SIGTERM, SIGHUP and SIGQUIT are forwarded
    /// to it. The lock is renewed in the background and released when COMMAND exits. After a signal, descendants that
    /// have outlived COMMAND are terminated first.
    ///
    /// If the lock may have been lost, COMMAND and its descendants get SIGTERM, and SIGKILL 2 seconds later. If
    /// `distkv lock` is killed, the kernel kills COMMAND (but not its descendants or a setuid program), and the
    /// lock expires after its TTL. Another holder can start before COMMAND has stopped, so fence its writes.
    ///
    /// The exit status is that of COMMAND, or 128 plus the number of the signal that ended it or the wait for the
    /// lock. It is 1 if the lock was not acquired or may have been lost, 126 if COMMAND cannot be run, and 127 if
    /// it is not found.
    Lock(data::lock::Lock),
    /// Add, run and inspect the jobs of a queue.
    #[command(subcommand)]
    Queue(data::queue::Queue),
    /// Keep related keys in one partition.
    ///
    /// The last byte of PREFIX separates segments. After `colocate user/ --segments 1`, everything under user/7/ is
    /// a group, and a scan, count, watch or transaction within it involves one partition. Needs the admin role, and
    /// a prefix that has no keys and overlaps no other rule. The rule is permanent, and repeating it succeeds.
    Colocate(data::colocate::Colocate),
    /// Print the rules that `colocate` has declared, oldest first.
    ///
    /// Each line is PREFIX TAB SEGMENTS, escaped as by `scan`.
    Colocations(data::colocate::Colocations),
    /// Apply writes atomically if all checks hold.
    ///
    /// Checks and writes can be repeated, and writes are applied in command-line order. Prints a line per write:
    /// the new revision for a put, and `deleted` or `absent` for a delete. If a check fails, nothing is written, the
    /// error names the check, and the exit status is 1.
    Commit(data::commit::Commit),
    /// Add to a decimal integer atomically, and print the new value; an absent key counts as 0.
    Increment(data::kv::Increment),
    /// Print the number of keys with a prefix.
    Count(data::prefix::Count),
    /// Remove all keys with a prefix, and print their number.
    ///
    /// This is not atomic: after an error, some of the keys may have been removed. The keys of locks, elections and
    /// queues stay, unless the prefix starts with _locks/, _elections/ or _queues/.
    DeletePrefix(data::prefix::DeletePrefix),
    /// Print key-value pairs in key order.
    ///
    /// Each line is KEY TAB VALUE. Tabs are escaped as \t, newlines as \n, backslashes as \\ and non-UTF-8 bytes
    /// as \xHH. With --json each line is an object, and non-UTF-8 data appears as key_base64 or value_base64.
    Scan(data::scan::Scan),
    /// Export key-value pairs in key order, for `load`.
    ///
    /// The formats are those of `scan`: JSON by default, or KEY TAB VALUE with CR escaped as \x0d.
    ///
    /// A dump reads a snapshot, so it has every transaction whole or not at all. Transient errors are retried for a minute.
    /// An interrupted dump leaves FILE.part, and --resume --no-snapshot continues after its last complete line.
    ///
    /// A key with a TTL or a lease is written with its remaining time, as ttl_ms.
    Dump(data::dump::Dump),
    /// Import key-value pairs from a dump, TSV, CSV, JSON, etcd or Consul, and print their count.
    ///
    /// The format is detected, and --dry-run shows how a file is read. Revisions in the file are ignored. If a key
    /// occurs twice, its last value wins. Transient errors are retried for a minute. FILE.progress records the
    /// acknowledged offset, from which --resume continues an interrupted load. At an invalid record, the command
    /// loads all earlier ones and fails with the line number; fix the line and use --resume.
    ///
    /// A key with ttl_ms expires that long after it is loaded. The jobs in a dump return to their queues. A dump has
    /// no rules for key groups, so run `colocate` before loading it.
    Load(data::load::Load),
    /// Write a backup of the whole cluster at one instant, with its users and roles.
    ///
    /// Needs the role admin or distkv:backup. Writes pause briefly at the start. Leased keys, locks and elections are left out. An
    /// existing backup at DEST is replaced only when the new one is complete. If a node stops meanwhile, a backup to
    /// a file starts over, and one to stdout fails. The summary goes to stderr if DEST is -.
    Backup(recovery::backup::Backup),
    /// Restore a backup as a new cluster, or one prefix of it into a running cluster.
    ///
    /// With --data-dir, start a node on DIR afterwards and let the others join it. With --online, the data goes
    /// directly to all nodes, so it may be more than one node holds; if that is interrupted, the cluster refuses
    /// reads and writes until it is run again. Keys keep their revisions, their TTLs count from the backup, and new revisions are
    /// higher than any of the old cluster. Users and roles are those of the backup, even if revoked since.
    ///
    /// With --prefix, the keys are put into the cluster at --endpoints while it is in use, with new revisions. Keys
    /// that exist are kept unless --overwrite is given, and none is deleted. The backup's key group rules for the prefix
    /// are declared first. It can be repeated after an error.
    ///
    /// With --replace, the prefix or the whole store becomes exactly as it was, apart from locks, elections, queues and
    /// leased keys. It refuses other writes until that is done, so after an error it must be repeated.
    ///
    /// --prefix _queues/NAME/ restores that one queue, so jobs that were done since the backup run again. Any other
    /// prefix skips the keys of queues.
    Restore(recovery::backup::Restore),
    /// Create the archive to which a cluster copies its data.
    #[command(subcommand)]
    Archive(recovery::archive::Archive),
    /// Bring a service with an archive back after a quorum is permanently lost.
    ///
    /// Run it on any surviving instance, and only if the missing ones will not return. The survivors stop serving, save
    /// their data in the archive, and start again as new nodes, which recover from it. With one partition the service
    /// returns with the latest state of a survivor, and with several with the archive's last. The command prints the time
    /// after which writes may be missing. It can be repeated after an error.
    ///
    /// It needs ephemeral nodes, and the cluster's secret, root's certificate or a shared store's directory.
    /// --timeout limits only the time to reach a survivor.
    Recover(recovery::recover::Recover),
    /// Make a backup from the surviving data directories after a quorum is permanently lost.
    ///
    /// Changes nothing in the directories. It first reports which partitions are missing or may lack writes.
    #[cfg(feature = "rocksdb")]
    Salvage(recovery::salvage::Salvage),
    /// Show the status of the responding node and its cluster.
    Status(cluster::status::Status),
    /// Check that every member responds and every replica is up to date; exit 1 if not.
    ///
    /// The clock skew, the age of the last backup and any warnings go to stderr, and do not affect the exit status.
    Health(cluster::health::Check),
    /// Check that every partition keeps a quorum if a node stops; exit 1 if not.
    OkToStop(cluster::health::OkToStop),
    /// Show the members, with the replicas and leaders assigned to each; `ring` shows the current leaders.
    Members(data::kv::Members),
    /// Show replicas, leaders and load per node, hot partitions, and the moves and splits in progress.
    Ring(cluster::ring::Ring),
    /// Show each partition with its size, request rate and nodes, and running or pending splits.
    Partitions(cluster::split::Partitions),
    /// Show keys and bytes by sub-prefix, largest first.
    ///
    /// Sizes are those of one uncompressed copy. Each node reads a bounded amount and estimates the rest, which is
    /// marked with ~. Like `top`, `clients`, `leases` and `locks`, it needs the admin role, and exits with 1
    /// if its result is partial.
    Du(incident::du::Du),
    /// Sample the operations on all nodes, and show the busiest users, clients and keys.
    Top(incident::top::Top),
    /// Show client connections, busiest first.
    Clients(incident::clients::Clients),
    /// Close a client's connections, and print their number.
    ///
    /// Its calls in flight get half a second to finish. It may connect again at once: to keep it out, revoke its
    /// credentials or set a quota.
    Disconnect(incident::clients::Disconnect),
    /// Show the leases with their owners and keys, latest expiry first.
    Leases(incident::leases::Leases),
    /// Revoke leases, which deletes their keys, and print their number.
    RevokeLeases(incident::leases::RevokeLeases),
    /// Show the held locks and elections with their holders, ages and waiters.
    Locks(incident::locks::Locks),
    /// Take a lock from its holder, so that the next waiter gets it.
    ///
    /// The holder's fenced writes fail from then on, and it learns of the loss at its next renewal. Until then it
    /// may continue work that is not fenced, so stop its process if you can.
    BreakLock(incident::locks::BreakLock),
    /// Free the disk space of deleted and overwritten values, one node at a time.
    ///
    /// It rewrites up to all of a node's data, at its --compaction-rate. If this command is interrupted, the current
    /// node continues. The exit status is 1 if a node has failed or is down.
    Compact(incident::compact::Compact),
    /// Limit a user's request rate or a prefix's size.
    #[command(subcommand)]
    Quota(incident::quota::Quota),
    /// Split partitions in two, and wait until that is done.
    ///
    /// A partition serves while it is copied, and its writes pause briefly at the end. The split waits while rebalancing
    /// is paused, or one of the partition's nodes is down or lacks space. It continues if this command is interrupted;
    /// `tune --auto-split=off` withdraws it if it has not begun. Partitions cannot be merged again.
    Split(cluster::split::Split),
    /// Show pending splits and replica moves, or simulate other nodes or settings; changes nothing.
    Plan(cluster::plan::Plan),
    /// Move the data of the ephemeral node in DIR to other members; exit 1 if that fails.
    ///
    /// Run it on the instance that is about to stop, for example in a preStop hook, as the service's user or as root. It
    /// waits for up to the node's drain_timeout. The application keeps working, and its node gets no data until the
    /// service is started again. The drain continues if this command fails or is interrupted.
    Drain(cluster::drain::Drain),
    /// Decommission a node: move its replicas to other nodes and wait until it has left.
    Leave(cluster::leave::Leave),
    /// Remove a permanently failed node; its replicas are rebuilt on other nodes.
    Remove(cluster::remove::Remove),
    /// Transfer the leadership of a partition to another of its replicas.
    ///
    /// The cluster undoes a transfer that leaves leaders unevenly spread, far from their quorum or outside --leader-zone.
    Transfer(cluster::transfer::Transfer),
    /// Show or change the replication factor and the settings for splits, rebalancing and dead node detection.
    Tune(cluster::tune::Tune),
    /// Pause rebalancing; moves and splits in progress still finish.
    Pause(cluster::tune::SetPaused),
    /// Resume rebalancing.
    Resume(cluster::tune::SetPaused),
    /// Show or raise the feature level, after upgrading the nodes.
    #[command(subcommand)]
    Upgrade(cluster::upgrade::Upgrade),
    /// Generate the secret that secures a cluster, or export its CA certificate.
    #[command(subcommand)]
    Secret(security::secret::Secret),
    /// Create a CA, and certificates for nodes and clients.
    #[command(subcommand)]
    Certs(security::certs::Certs),
    /// Manage users and their roles.
    #[command(subcommand)]
    User(security::access::User),
    /// Manage roles and their permissions on key prefixes.
    #[command(subcommand)]
    Role(security::access::Role),
    /// Create and revoke tokens, which identify users without a client certificate.
    #[command(subcommand)]
    Token(security::access::Token),
    /// Check a backup, or the data directory of a stopped node; exit 1 on corruption.
    #[cfg(feature = "rocksdb")]
    Verify(recovery::offline::Verify),
    /// Summarize the data directory of a stopped node.
    #[cfg(feature = "rocksdb")]
    Inspect(recovery::offline::Inspect),
    /// Print a shell completion script.
    Completion(completion::Completion),
    /// Print the main man page, or write all man pages to a directory.
    Man(man::Manual),
}

/// Runs a command line, whose first argument is the program name, and returns the exit status.
///
/// Writes to stdout and stderr, and some commands handle signals, so call it in a dedicated process.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let program = help::group_commands(CommandLine::command(), help::width());
    let arguments = args::leading::move_to_command(&program, arguments);
    let parsed = program.try_get_matches_from(&arguments).and_then(|mut matches| {
        CommandLine::from_arg_matches_mut(&mut matches)
            .map_err(|error| error.format(&mut CommandLine::command()))
    });
    let command = match parsed {
        Ok(line) => line.command,
        Err(error) => {
            let has_control =
                |text: &OsString| text.to_string_lossy().contains(terminal::is_control);
            let text = args::credentials::redact(error.to_string(), &arguments);
            if error.use_stderr()
                && (arguments.iter().any(has_control) || text != error.to_string())
            {
                // clap would repeat the argument as it is.
                output::report::eprint_line(text.trim_end());
            } else {
                // If the stream is closed, the exit status still reports the failure.
                drop(error.print());
            }
            return u8::try_from(error.exit_code()).unwrap_or(2);
        }
    };
    let outcome = match command {
        Command::Serve(serve) => serve.run(),
        Command::Put(put) => put.run(),
        Command::Get(get) => get.run(),
        Command::Delete(delete) => delete.run(),
        Command::Ttl(ttl) => ttl.run(),
        Command::Watch(watch) => watch.run(),
        Command::Lock(lock) => return finish(lock.run()),
        Command::Queue(queue) => return finish(queue.run()),
        Command::Colocate(colocate) => colocate.run(),
        Command::Colocations(colocations) => colocations.run(),
        Command::Commit(commit) => commit.run(),
        Command::Increment(increment) => increment.run(),
        Command::Count(count) => count.run(),
        Command::DeletePrefix(delete) => delete.run(),
        Command::Scan(scan) => scan.run(),
        Command::Dump(dump) => dump.run(),
        Command::Load(load) => load.run(),
        Command::Backup(backup) => backup.run(),
        Command::Restore(restore) => restore.run(),
        Command::Archive(archive) => archive.run(),
        Command::Recover(recover) => recover.run(),
        #[cfg(feature = "rocksdb")]
        Command::Salvage(salvage) => salvage.run(),
        Command::Status(status) => status.run(),
        Command::Health(check) => check.health(),
        Command::OkToStop(check) => check.run(),
        Command::Members(members) => members.run(),
        Command::Ring(ring) => ring.run(),
        Command::Du(du) => du.run(),
        Command::Top(top) => top.run(),
        Command::Clients(clients) => clients.run(),
        Command::Disconnect(disconnect) => disconnect.run(),
        Command::Leases(leases) => leases.run(),
        Command::RevokeLeases(revoke) => revoke.run(),
        Command::Locks(locks) => locks.run(),
        Command::BreakLock(lock) => lock.run(),
        Command::Compact(compact) => compact.run(),
        Command::Quota(quota) => quota.run(),
        Command::Plan(plan) => plan.run(),
        Command::Drain(drain) => drain.run(),
        Command::Leave(leave) => leave.run(),
        Command::Remove(remove) => remove.run(),
        Command::Transfer(transfer) => transfer.run(),
        Command::Partitions(partitions) => partitions.run(),
        Command::Split(split) => split.run(),
        Command::Tune(tune) => tune.run(),
        Command::Pause(pause) => pause.run(true),
        Command::Resume(resume) => resume.run(false),
        Command::Upgrade(upgrade) => upgrade.run(),
        Command::Secret(secret) => secret.run(),
        Command::Certs(certs) => certs.run(),
        Command::User(user) => user.run(),
        Command::Role(role) => role.run(),
        Command::Token(token) => token.run(),
        #[cfg(feature = "rocksdb")]
        Command::Verify(verify) => verify.run(),
        #[cfg(feature = "rocksdb")]
        Command::Inspect(inspect) => inspect.run(),
        Command::Completion(completion) => completion.run(),
        Command::Man(manual) => manual.run(),
    };
    finish(outcome.map(|code| u8::from(code != ExitCode::SUCCESS)))
}

/// Reports the error of a command, if any, and returns its exit status.
fn finish(outcome: kvcore::api::Result<u8>) -> u8 {
    let error = outcome.as_ref().err().map(|error| format!("error: {}: {error}", error.kind()));
    logging::shutdown(error.as_deref());
    outcome.unwrap_or(1)
}
