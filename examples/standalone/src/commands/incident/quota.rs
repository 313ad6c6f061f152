//! `distkv quota`: limits on a user's request rate and on a prefix's size.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;
use std::str::FromStr;

use bytesize::ByteSize;
use clap::Subcommand;
use kvcore::api::{QuotaList, Result};
use serde_json::json;

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::codec;
use crate::output::{findings, report, table};

#[derive(Subcommand)]
pub enum Quota {
    /// Limit a user's operations per second on each node.
    ///
    /// Each key of a request counts, and each page of a scan. Deletes and renewals are never refused. Clients retry
    /// a refused call until its timeout, which then fails with Overloaded.
    Rate {
        /// The user's name
        user: String,
        /// Operations per second, or off
        #[arg(value_name = "RATE")]
        per_second: Limit<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// Limit the bytes of the keys and values with a prefix.
    ///
    /// Once the prefix has this size, puts under it fail with TooLarge, and deletes still work. The size is measured
    /// in the background, so the prefix can exceed it by the writes of a few seconds.
    Size {
        /// The key prefix, in which * is no wildcard; an empty one covers all keys
        prefix: OsString,
        /// A size such as 10GiB, or off
        #[arg(value_name = "SIZE")]
        bytes: Limit<ByteSize>,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Show the quotas, and the sizes of their prefixes.
    List {
        /// Print a JSON object: rates (user, per_second), sizes (prefix, limit_bytes, used_bytes)
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: Target,
    },
}

/// A value, or `off`.
#[derive(Clone)]
pub struct Limit<T>(Option<T>);

impl<T: FromStr> FromStr for Limit<T> {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Limit<T>, &'static str> {
        let value = (text != "off").then(|| text.parse()).transpose();
        value
            .map(Limit)
            .map_err(|_| "give a whole number, for a size with a unit such as MiB, or `off`")
    }
}

impl Quota {
    pub fn run(self) -> Result<ExitCode> {
        let confirmation = |set: bool| if set { "set\n" } else { "removed\n" }.to_owned();
        let text = match self {
            Quota::Rate { user, per_second: Limit(rate), target } => {
                let (client, options) = target.connect()?;
                client
                    .set_rate_quota(&user, rate, options)
                    .wait()
                    .map(|()| confirmation(rate.is_some()))?
            }
            Quota::Size { prefix, bytes: Limit(size), confirm, target } => {
                let (client, options) = target.connect()?;
                if let Some(size) = size.filter(|_| prefix.is_empty()) {
                    confirm.ask_or_warn(Some(&client), || {
                        let size = table::bytes(size.as_u64());
                        Ok(format!("refuses puts beyond {size} for {}", findings::keys_with(b"")))
                    })?;
                }
                let set = client.set_size_quota(
                    prefix.into_vec().into(),
                    size.map(|size| size.as_u64()),
                    options,
                );
                set.wait().map(|()| confirmation(size.is_some()))?
            }
            Quota::List { json, target } => {
                let (client, options) = target.connect()?;
                let list = client.quotas(options).wait()?;
                if json { as_json(&list)? } else { as_table(&list) }
            }
        };
        report::print_result(&text)
    }
}

fn as_json(list: &QuotaList) -> Result<String> {
    let sizes = (list.sizes.iter()).map(|it| {
        codec::with_bytes(
            json!({ "limit_bytes": it.limit_bytes, "used_bytes": it.used_bytes }),
            "prefix",
            &it.prefix,
        )
    });
    report::json(&json!({ "rates": list.rates, "sizes": Vec::from_iter(sizes) }))
}

fn as_table(list: &QuotaList) -> String {
    let rates = list
        .rates
        .iter()
        .map(|it| ["rate".into(), it.user.clone(), format!("{}/s", it.per_second), "-".into()]);
    let sizes = list.sizes.iter().map(|it| {
        let prefix = format!("\"{}\"", findings::key(&it.prefix));
        [
            "size".into(),
            prefix,
            table::bytes(it.limit_bytes),
            findings::or_dash(it.used_bytes.map(table::bytes)),
        ]
    });
    table::table(["QUOTA", "USER OR PREFIX", "LIMIT", "USED"], rates.chain(sizes))
}
