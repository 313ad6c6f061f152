//! `distkv clients` and `disconnect`.

use std::process::ExitCode;

use clap::Args;
use kvcore::api::{Error, Kind, Result};
use serde_json::json;

use crate::args::endpoints::Target;
use crate::args::rows::Rows;
use crate::output::{findings, report, table};

#[derive(Args)]
pub struct Clients {
    #[command(flatten)]
    rows: Rows,
    /// Print a JSON object: connections, total, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Clients {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let list = client.clients(self.rows.limit, options).wait()?;
        let rows = list.connections.iter().map(|connection| {
            let user = findings::or_dash(connection.user.as_ref());
            let age = findings::duration(connection.age_ms);
            [
                connection.client.clone(),
                user,
                connection.address.clone(),
                connection.protocol.clone(),
                connection.node.clone(),
                age,
                connection.requests.to_string(),
            ]
        });
        let text = table::table(
            ["CLIENT", "USER", "ADDRESS", "PROTOCOL", "NODE", "AGE", "REQUESTS"],
            rows,
        );
        let object = json!({ "connections": list.connections, "total": list.total });
        let code = findings::print(self.json, &list.coverage, object, &text)?;
        if !self.json && list.total > list.connections.len() as u64 {
            report::eprint_line(&format!(
                "There are {} connections; --limit shows more.",
                list.total
            ));
        }
        Ok(code)
    }
}

#[derive(Args)]
pub struct Disconnect {
    /// A client or an address as `clients` shows it, or an IP address for all clients on that host
    client: String,
    /// Print a JSON object: disconnected, partial
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Disconnect {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let done = client.disconnect(&self.client, options).wait()?;
        if done.connections == 0 && !done.coverage.partial {
            let error =
                Error::new(Kind::NotFound, "no such client is connected; see `distkv clients`");
            return Err(error.with("client", self.client.escape_debug()));
        }
        findings::print(
            self.json,
            &done.coverage,
            json!({ "disconnected": done.connections }),
            &format!("{}\n", done.connections),
        )
    }
}
