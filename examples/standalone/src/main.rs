//! Runs a node until it is told to stop. Each argument is a setting, as in `standalone data_dir=n1 listen=127.0.0.1:7401`.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::error::Error;
use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> ExitCode {
    match serve().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve() -> Result<(), Box<dyn Error>> {
    let mut builder = distkv::builder();
    for argument in std::env::args().skip(1) {
        let (name, value) = argument.split_once('=').ok_or("each argument must be NAME=VALUE")?;
        builder = builder.set(name, value);
    }

    // A start may wait for other nodes, so a signal must be able to end it.
    let mut stop = Box::pin(stop_signal()?);
    let db = tokio::select! {
        db = builder.open() => db?,
        () = &mut stop => return Ok(()),
    };
    let node = db.node().ok_or("the store has no node")?;
    println!("listening on {}", node.address());

    // The node also ends if an operator removes it from the cluster, or if its storage fails.
    let served = tokio::select! {
        departed = node.departed() => departed,
        () = stop => Ok(()),
    };

    // An ephemeral node moves its replicas to other members before this returns.
    let closed = db.close().await;
    Ok(served.and(closed)?)
}

/// Completes on SIGTERM or Ctrl-C.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
