//! `distkv top`: the busiest users, clients and keys.

use std::process::ExitCode;

use clap::Args;
use kvcore::api::{Result, Top as Sample};
use serde_json::json;

use crate::args::endpoints::Target;
use crate::args::rows::Rows;
use crate::args::seconds::Seconds;
use crate::codec;
use crate::output::{findings, table};

#[derive(Args)]
pub struct Top {
    /// How long to sample, from 0.1 to 60 seconds
    #[arg(long = "for", value_name = "DURATION", default_value = "2")]
    period: Seconds,
    #[command(flatten)]
    rows: Rows,
    /// Print a JSON object: per_second, users, clients, keys, refused_users, refused_prefixes, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Top {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let top = client.top(self.period.into(), self.rows.limit, options).wait()?;
        let users = top
            .users
            .iter()
            .map(|caller| json!({ "name": caller.name, "per_second": caller.per_second }));
        let keys = top.keys.iter().map(|key| {
            let rates = json!({ "reads_per_second": key.reads_per_second, "writes_per_second": key.writes_per_second });
            codec::with_bytes(rates, "key", &key.key)
        });
        let prefixes = top
            .refused_prefixes
            .iter()
            .map(|prefix| codec::with_bytes(json!({}), "prefix", prefix));
        let object = json!({
            "per_second": top.per_second, "users": Vec::from_iter(users), "clients": top.clients, "keys": Vec::from_iter(keys),
            "refused_users": top.refused_users, "refused_prefixes": Vec::from_iter(prefixes),
        });
        findings::print(self.json, &top.coverage, object, &text(&top))
    }
}

fn text(top: &Sample) -> String {
    let rate = |rate: f64| {
        if rate > 0.0 && rate < 10.0 { format!("{rate:.1}") } else { format!("{rate:.0}") }
    };
    let share = |rate: f64| format!("{:.0}%", 100.0 * rate / top.per_second);
    let users = top
        .users
        .iter()
        .map(|caller| [rate(caller.per_second), share(caller.per_second), caller.name.clone()]);
    let clients = (top.clients.iter()).map(|caller| {
        [
            rate(caller.per_second),
            share(caller.per_second),
            caller.name.clone(),
            findings::or_dash(caller.user.as_ref()),
        ]
    });
    let keys = top.keys.iter().map(|key| {
        let reads = key.reads_per_second;
        let writes = key.writes_per_second;
        [rate(reads), rate(writes), share(reads + writes), findings::key(&key.key)]
    });
    let refused_users = top.refused_users.iter().map(|user| ["rate".into(), user.clone()]);
    let refused_prefixes = (top.refused_prefixes.iter())
        .map(|prefix| ["size".into(), format!("\"{}\"", findings::key(prefix))]);
    let tables = [
        table::table(["OPS/S", "SHARE", "USER"], users),
        table::table(["OPS/S", "SHARE", "CLIENT", "USER"], clients),
        table::table(["READS/S", "WRITES/S", "SHARE", "KEY"], keys),
        table::table(
            ["QUOTA", "REFUSED IN THE LAST MINUTE"],
            refused_users.chain(refused_prefixes),
        ),
    ];
    let filled = tables.iter().filter(|table| table.lines().count() > 1);
    filled.fold(format!("{} operations per second\n", rate(top.per_second)), |text, table| {
        text + "\n" + table
    })
}
