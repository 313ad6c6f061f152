//! Runs an embedded store with its data in `./data`.

#![allow(clippy::print_stdout)]

use kvcore::api::{CallOptions, Node, NodeConfig, Result};

fn main() -> Result<()> {
    let config = NodeConfig { data_dir: Some("data".into()), ..NodeConfig::default() };
    let node = Node::start(config).wait()?;
    let client = node.client()?;

    client.put("city".into(), "Vienna".into(), CallOptions::default()).wait()?;
    let city = client.get("city".into(), CallOptions::default()).wait()?;
    println!("{city:?}");

    node.close()
}
