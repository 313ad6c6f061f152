//! Drives distkv through its native client, thin or in-process.

use kvcore::api::{BatchOptions, CallOptions, Change, Check, Client, Error, Kind, ScanOptions};

use crate::load::Driver;
use crate::operation::Operation;

impl Driver for Client {
    async fn call(&self, _: usize, operation: Operation) -> Result<u64, String> {
        execute(self, operation).await.map_err(|error| error.to_string())
    }
}

async fn execute(client: &Client, operation: Operation) -> Result<u64, Error> {
    let defaults = CallOptions::default();
    match operation {
        Operation::Put(key, value) => client.put(key, value, defaults).await,
        Operation::PutMany(pairs) => {
            // As transactions across partitions, concurrent batches would wait for each other's locks.
            let puts = pairs.into_iter().map(|(key, value)| Change::Put { key, value });
            let outcomes = client
                .batch(
                    puts.collect(),
                    BatchOptions { call: defaults, by_partition: true, ..BatchOptions::default() },
                )
                .await?;
            let written = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
            Ok(written.len() as u64)
        }
        Operation::Swap(key, value, revision) => {
            client.put(key, value, CallOptions { if_revision: Some(revision), ..defaults }).await
        }
        Operation::Commit(writes) => {
            let checks = writes
                .iter()
                .filter_map(|(key, _, revision)| Some(Check::revision(key.clone(), (*revision)?)));
            let checks = checks.collect();
            let writes = writes.into_iter().map(|(key, value, _)| Change::Put { key, value });
            match client.commit(checks, writes.collect(), defaults).await {
                Err(error) if error.kind() == Kind::Conflict => Ok(0),
                results => Ok(results?.len() as u64),
            }
        }
        Operation::Get(key, consistency) => {
            let entry = client.get(key, CallOptions { consistency, ..defaults }).await?;
            Ok(entry.map_or(0, |entry| entry.revision))
        }
        Operation::Scan(start, end) => {
            let options =
                ScanOptions { start: Some(start), end: Some(end), ..ScanOptions::default() };
            let scan = client.scan(options)?;
            let mut found = 0;
            loop {
                match scan.next().await?.len() {
                    0 => return Ok(found),
                    more => found += more as u64,
                }
            }
        }
    }
}
