//! A write burst that exceeds a node's admission limits.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client};

/// The count and a sample message for each outcome of a write burst.
pub type Outcomes = BTreeMap<String, (usize, String)>;

/// Starts all writes at once, spread over the clients. A short timeout keeps them from retrying until admitted.
pub fn write_burst(clients: &[Client], writes: usize, value: &Bytes) -> Outcomes {
    let options =
        || CallOptions { timeout: Some(Duration::from_millis(300)), ..CallOptions::default() };
    let put = |(number, client): (usize, &Client)| {
        client.put(Bytes::from(format!("storm {number}")), value.clone(), options())
    };
    let puts: Vec<_> = (0..writes).zip(clients.iter().cycle()).map(put).collect();
    let mut outcomes = Outcomes::new();
    for put in puts {
        let outcome = put.wait();
        let message = outcome.as_ref().err().map(ToString::to_string).unwrap_or_default();
        let name = outcome.map_or_else(|error| error.kind().to_string(), |_| "done".to_owned());
        outcomes.entry(name).or_insert((0, message)).0 += 1;
    }
    outcomes
}
