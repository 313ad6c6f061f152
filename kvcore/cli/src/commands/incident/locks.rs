//! `distkv locks` and `break-lock`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{Error, Fence, Kind, Result};
use serde_json::json;

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::args::rows::Rows;
use crate::codec;
use crate::output::{findings, report, table};

#[derive(Args)]
pub struct Locks {
    /// Only names with this prefix [default: all]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    #[command(flatten)]
    rows: Rows,
    /// Print a JSON object: locks (name, election, token, host, pid, label, age_ms, remaining_ms, waiters), more, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Locks {
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        let (client, options) = self.target.connect()?;
        let prefix = self.prefix.unwrap_or_default().into_vec();
        let list = client.locks(prefix.into(), self.rows.limit, options).wait()?;
        let rows = list.locks.iter().map(|lock| {
            let text = |text: &String| findings::key(text.as_bytes());
            let holder =
                lock.pid.zip(lock.host.as_ref()).map(|(pid, host)| format!("{pid}@{}", text(host)));
            let [age, remaining] = [lock.age_ms, lock.remaining_ms]
                .map(|ms| findings::or_dash(ms.map(findings::duration)));
            let kind = if lock.election { "election" } else { "lock" };
            let label = findings::or_dash(lock.label.as_ref().map(text));
            [
                findings::key(&lock.name),
                kind.into(),
                lock.token.to_string(),
                findings::or_dash(holder),
                age,
                remaining,
                lock.waiters.to_string(),
                label,
            ]
        });
        let text = table::table(
            ["NAME", "KIND", "TOKEN", "HOLDER", "AGE", "EXPIRES IN", "WAITERS", "LABEL"],
            rows,
        );
        let locks = list.locks.iter().map(|lock| {
            let mut object = json!(lock);
            object.as_object_mut().map(|fields| fields.remove("name"));
            codec::with_bytes(object, "name", &lock.name)
        });
        let code = findings::print(
            self.json,
            &list.coverage,
            json!({ "locks": Vec::from_iter(locks), "more": list.more }),
            &text,
        )?;
        if list.more && !self.json {
            report::eprint_line("There are more; give a prefix, or raise --limit.");
        }
        Ok(code)
    }
}

#[derive(Args)]
pub struct BreakLock {
    /// The name of the lock
    name: OsString,
    /// The holder's fencing token, as `locks` shows it; it may be left out at a shell prompt, which then asks
    #[arg(value_name = "TOKEN", value_parser = clap::value_parser!(u64).range(1..))]
    fencing_token: Option<u64>,
    /// In place of TOKEN, take the lock from whoever holds it
    #[arg(long, conflicts_with = "fencing_token")]
    any_holder: bool,
    /// NAME is that of an election
    #[arg(long)]
    election: bool,
    /// Print a JSON object: token
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl BreakLock {
    pub fn run(self) -> Result<ExitCode> {
        if self.fencing_token.is_none() && !self.any_holder && !self.confirm.will_prompt() {
            let message =
                "no holder is named; give the token that `distkv locks` shows, or --any-holder";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        let (client, options) = self.target.connect()?;
        let name = self.name.into_vec();
        let fence = |token| {
            if self.election {
                Fence::of_election(&name, token)
            } else {
                Fence::of_lock(&name, token)
            }
        };
        let token = match self.fencing_token {
            Some(token) => token,
            None => {
                let free =
                    || Error::new(Kind::NotFound, "the lock is not held; see `distkv locks`");
                let held = client.get(fence(0).key, options.clone()).wait()?.ok_or_else(free)?;
                // A token that is given can only match the holder that the user has seen.
                self.confirm.ask(Some(&client), || {
                    Ok(format!(
                        "takes \"{}\" from its current holder (token {}), which may keep running alongside the next one",
                        findings::key(&name),
                        held.revision
                    ))
                })?;
                held.revision
            }
        };
        if !client.break_lock(fence(token), options).wait()? {
            let error = Error::new(
                Kind::Conflict,
                "the lock is no longer held with this token; see `distkv locks`",
            );
            return Err(error.with("token", token));
        }
        report::print_json_or(self.json, &json!({ "token": token }), "broken\n")
    }
}
