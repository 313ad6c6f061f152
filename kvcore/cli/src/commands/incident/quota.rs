//! `distkv quota`: limits on a user's request rate and on a prefix's size.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;
use std::str::FromStr;

use bytesize::ByteSize;
use clap::Subcommand;
use kvcore::api::{Bytes, Error, Kind, QuotaList, Result};
use serde_json::json;

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::codec;
use crate::output::{findings, report, table};

/// The prefixes of the Python adapters that store sessions beside cached values.
const CACHE_ADAPTERS: [&[u8]; 2] = [b"django/", b"cachelib/"];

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
        /// The key prefix
        prefix: OsString,
        #[command(flatten)]
        prefix_flags: PrefixFlags,
        /// A size such as 10GiB, or off
        #[arg(value_name = "SIZE")]
        bytes: Limit<ByteSize>,
        /// Evict keys instead of refusing puts, oldest write first
        #[arg(long)]
        evict: bool,
        /// With --evict, neither count nor evict the keys with this longer prefix. May be repeated, and adds to earlier ones, up to 16. Only `off` removes them
        #[arg(long, value_name = "PREFIX", requires = "evict")]
        keep: Vec<OsString>,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
    /// Show the quotas, the sizes of their prefixes, and their exempt prefixes.
    List {
        /// Print a JSON object: rates (user, per_second), sizes (prefix, limit_bytes, used_bytes, evict, keep)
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
        if let Quota::Size { prefix, keep, prefix_flags, .. } = &self {
            for prefix in keep.iter().chain([prefix]) {
                prefix_flags.check(Some(prefix.as_os_str()))?;
            }
        }
        let confirmation = |set: bool| if set { "set\n" } else { "removed\n" }.to_owned();
        let text = match self {
            Quota::Rate { user, per_second: Limit(rate), target } => {
                let (client, options) = target.connect()?;
                client
                    .set_rate_quota(&user, rate, options)
                    .wait()
                    .map(|()| confirmation(rate.is_some()))?
            }
            Quota::Size { prefix, bytes: Limit(Some(size)), evict: true, keep, target, .. } => {
                let (client, options) = target.connect()?;
                let prefix = bytes(prefix);
                let keep = Vec::from_iter(keep.into_iter().map(bytes));
                if keep.is_empty() {
                    check_for_sessions(&prefix, &client.quotas(options.clone()).wait()?)?;
                }
                client.set_evicting_quota(prefix, size.as_u64(), keep, options).wait()?;
                confirmation(true)
            }
            Quota::Size { prefix, bytes: Limit(size), confirm, target, .. } => {
                let (client, options) = target.connect()?;
                if let Some(size) = size.filter(|_| prefix.is_empty()) {
                    confirm.ask(Some(&client), || {
                        let size = table::bytes(size.as_u64());
                        Ok(format!("refuses puts beyond {size} for {}", findings::keys_with(b"")))
                    })?;
                }
                let set =
                    client.set_size_quota(bytes(prefix), size.map(|size| size.as_u64()), options);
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

fn bytes(argument: OsString) -> Bytes {
    argument.into_vec().into()
}

/// Refuses to evict from a cache adapter's keys unless the quota exempts some, as those of `max_size` do.
fn check_for_sessions(prefix: &[u8], list: &QuotaList) -> Result<()> {
    let overlaps = |adapter: &&[u8]| adapter.starts_with(prefix) || prefix.starts_with(adapter);
    let keeps_some = (list.sizes.iter()).any(|quota| {
        quota.prefix == prefix && quota.keep.as_ref().is_some_and(|keep| !keep.is_empty())
    });
    if !prefix.is_empty() && CACHE_ADAPTERS.iter().any(overlaps) && !keeps_some {
        return Err(Error::new(
            Kind::InvalidArgument,
            "this could evict sessions; set the cache's max_size instead, or give their prefix with --keep",
        ));
    }
    Ok(())
}

fn as_json(list: &QuotaList) -> Result<String> {
    let sizes = (list.sizes.iter()).map(|quota| {
        let keep = quota.keep.iter().flatten().map(|kept| codec::with_bytes(json!({}), "prefix", kept));
        codec::with_bytes(
            json!({ "limit_bytes": quota.limit_bytes, "used_bytes": quota.used_bytes, "evict": quota.keep.is_some(), "keep": Vec::from_iter(keep) }),
            "prefix",
            &quota.prefix,
        )
    });
    report::json(&json!({ "rates": list.rates, "sizes": Vec::from_iter(sizes) }))
}

fn as_table(list: &QuotaList) -> String {
    let rates = list.rates.iter().map(|rate| {
        ["rate".into(), rate.user.clone(), format!("{}/s", rate.per_second), "-".into()]
    });
    let quoted = |prefix: &Bytes| format!("\"{}\"", findings::key(prefix));
    let sizes = list.sizes.iter().flat_map(|size| {
        let quota: [String; 4] = [
            if size.keep.is_some() { "evict" } else { "size" }.into(),
            quoted(&size.prefix),
            table::bytes(size.limit_bytes),
            findings::or_dash(size.used_bytes.map(table::bytes)),
        ];
        let mut rows = vec![quota];
        for exempt in size.keep.iter().flatten() {
            rows.push(["keep".into(), quoted(exempt), "-".into(), "-".into()]);
        }
        rows
    });
    table::table(["QUOTA", "USER OR PREFIX", "LIMIT", "USED"], rates.chain(sizes))
}
