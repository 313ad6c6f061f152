//! A workload of jobs and key groups. Each order is a key in its shop's group, and a job that deletes that key.

use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, ClaimOptions, Client, Expiry, Kind, Result, Transaction};

use super::application::Application;
use crate::client::retrying_client;

const QUEUE: Bytes = Bytes::from_static(b"orders");
const SHOPS: u64 = 8;

impl Application {
    /// Adds an activity that checks that each job takes effect exactly once.
    ///
    /// # Panics
    /// If the cluster does not answer.
    pub fn with_orders(mut self, endpoints: &str) -> Application {
        let client = retrying_client(endpoints);
        client.colocate("shop/".into(), 1, CallOptions::default()).wait().unwrap();
        client.close();
        self.spawn(endpoints, "orders", place_and_fulfil);
        self
    }
}

fn place_and_fulfil(client: &Client, round: u64) -> Result<()> {
    let shop = format!("shop/{}/", round % SHOPS);
    let orders = [0, 1].map(|n| Bytes::from(format!("{shop}{round}-{n}")));
    let place = |transaction: &Transaction| -> Result<()> {
        for (order, delay_ms) in orders.iter().zip([0, 20]) {
            transaction.put(order.clone(), "open".into(), Expiry::Never)?;
            transaction.enqueue(QUEUE, order.clone(), Duration::from_millis(delay_ms))?;
        }
        Ok(())
    };
    client.transact(place, CallOptions::default())?;
    let count = |prefix: String| client.count(prefix.into(), CallOptions::default()).wait();
    assert_eq!(count(format!("{shop}{round}-"))?, 2, "an order is missing from its group");
    loop {
        fulfil_next(client, round)?;
        let stats = client.queue_stats(QUEUE, CallOptions::default()).wait()?;
        if stats.ready + stats.delayed + stats.claimed == 0 {
            break;
        }
    }
    // An order of an earlier round may commit late. It is then counted with its job's two keys.
    assert!(2 * count("shop/".into())? <= count("_queues/orders/".into())?, "a job is lost");
    Ok(())
}

fn fulfil_next(client: &Client, round: u64) -> Result<()> {
    let mut options = ClaimOptions::default();
    options.wait = Some(Duration::from_secs(1));
    options.ttl = Duration::from_secs(5);
    options.max_attempts = u32::MAX;
    options.backoff = Duration::ZERO;
    let Some(job) = client.claim(QUEUE, options).wait()? else { return Ok(()) };
    let fulfil = |transaction: &Transaction| {
        let open = transaction.get(job.value().clone()).wait()?.is_some();
        transaction.delete(job.value().clone())?;
        transaction.ack(&job).map(|()| open)
    };
    let ended = if round.is_multiple_of(3) && job.attempts() == 1 {
        job.retry(Duration::ZERO).wait()
    } else {
        let committed = client.transact(fulfil, CallOptions::default());
        committed.map(|open| assert!(open, "{job:?} took effect twice"))
    };
    // A claim can expire during a fault.
    ended.or_else(|error| if error.kind() == Kind::Conflict { Ok(()) } else { Err(error) })
}
