//! Tests of behaviour specific to the Rust crate. The conformance scripts test the operations themselves.
#![allow(clippy::unwrap_used)]

mod admin;
mod cancellation;
mod lifecycle;
mod logs;
mod worker;
mod writes;

use std::time::{Duration, Instant};

use distkv::Db;

const TIMEOUT: Duration = Duration::from_secs(60);

async fn in_memory() -> Db {
    distkv::builder().set("partitions", "8").open().await.unwrap()
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "the condition did not hold in time");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
