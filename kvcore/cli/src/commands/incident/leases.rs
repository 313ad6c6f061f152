//! `distkv leases` and `revoke-leases`.

use std::process::ExitCode;

use clap::{ArgGroup, Args};
use kvcore::api::{CallOptions, Coverage, Error, Kind, LeaseId, Result};
use serde_json::json;

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::rows::Rows;
use crate::codec;
use crate::output::{findings, report, table};

/// The maximum number of leases per call.
const BATCH: u32 = 256;

#[derive(Args)]
pub struct Leases {
    /// Only the leases of this owner
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    #[command(flatten)]
    rows: Rows,
    /// Print a JSON object: leases (id as a string, owner, ttl_ms, remaining_ms, keys, example_key), total, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Leases {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let list = client.leases(self.owner, self.rows.limit, options).wait()?;
        let rows = list.leases.iter().map(|lease| {
            let [ttl, remaining] = [lease.ttl_ms, lease.remaining_ms].map(findings::duration);
            let example = findings::or_dash(lease.example_key.as_deref().map(findings::key));
            [
                lease.id.0.to_string(),
                findings::or_dash(lease.owner.as_ref()),
                ttl,
                remaining,
                lease.keys.to_string(),
                example,
            ]
        });
        let text =
            table::table(["LEASE", "OWNER", "TTL", "REMAINING", "KEYS", "EXAMPLE KEY"], rows);
        let leases = list.leases.iter().map(|lease| {
            // Many JSON readers would round the id as a number.
            let object = json!({ "id": lease.id.0.to_string(), "owner": lease.owner, "ttl_ms": lease.ttl_ms, "remaining_ms": lease.remaining_ms, "keys": lease.keys });
            lease.example_key.iter().fold(object, |object, key| codec::with_bytes(object, "example_key", key))
        });
        let object = json!({ "leases": Vec::from_iter(leases), "total": list.total });
        let code = findings::print(self.json, &list.coverage, object, &text)?;
        if !self.json && list.total > list.leases.len() as u64 {
            report::eprint_line(&format!("There are {} leases; --limit shows more.", list.total));
        }
        Ok(code)
    }
}

#[derive(Args)]
#[command(group = ArgGroup::new("which").required(true).args(["ids", "owner"]))]
pub struct RevokeLeases {
    /// The ids, as `leases` shows them
    #[arg(value_name = "LEASE")]
    ids: Vec<u64>,
    /// Revoke all leases of this owner
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Print a JSON object: revoked, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl RevokeLeases {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        if let Some(owner) = &self.owner {
            self.confirm.ask(Some(&client), || {
                let total =
                    client.leases(Some(owner.clone()), 1, CallOptions::default()).wait()?.total;
                Ok(format!("revokes all leases of {owner:?} ({total} now), and deletes their keys"))
            })?;
        }
        let mut revoked = 0;
        let mut coverage = Coverage::default();
        let mut revoke = |ids: Vec<LeaseId>| {
            client.revoke_leases(&ids, CallOptions::default()).wait().map(|count| revoked += count)
        };
        for ids in self.ids.chunks(BATCH as usize) {
            revoke(ids.iter().copied().map(LeaseId).collect())?;
        }
        // No more rounds than the first count needs, because the owner may keep taking leases.
        let mut left = self.owner.as_ref().map_or(0, |_| u64::MAX);
        while left > 0 {
            let list = client.leases(self.owner.clone(), BATCH, CallOptions::default()).wait()?;
            left = left.min(list.total).saturating_sub(BATCH.into());
            coverage = list.coverage;
            if !list.leases.is_empty() {
                revoke(list.leases.iter().map(|lease| lease.id).collect())?;
            }
        }
        if revoked == 0 && !coverage.partial {
            return Err(Error::new(Kind::NotFound, "no such lease is alive; see `distkv leases`"));
        }
        findings::print(
            self.json,
            &coverage,
            json!({ "revoked": revoked }),
            &format!("{revoked}\n"),
        )
    }
}
