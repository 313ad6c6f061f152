//! Exits with status 42 after some milliseconds, while another thread opens, writes and closes a store.
//!
//! `scripts/test-crate.sh` runs it on a RocksDB that has its static destructors.

use std::time::Duration;
use std::{env, process, thread};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let millis = env::args().nth(1).ok_or("usage: abrupt_exit MILLISECONDS")?.parse()?;
    let mut opening = distkv::open("data");
    let opened = opening.wait_for(Duration::ZERO);
    let writer = thread::spawn(move || -> distkv::Result<()> {
        let mut db = opened.unwrap_or_else(|| opening.wait())?;
        loop {
            db.increment("opens", 1).wait()?;
            db.close().wait()?;
            db = distkv::open("data").wait()?;
        }
    });
    thread::sleep(Duration::from_millis(millis));
    if writer.is_finished() {
        return Err(format!("the writer stopped: {:?}", writer.join()).into());
    }
    process::exit(42)
}
