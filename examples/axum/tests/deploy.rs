//! Replaces every instance of the service, with its disk, and then kills one.
#![allow(clippy::unwrap_used)]

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::Duration;

use cluster::{eventually, unused_address};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);

struct Instance {
    process: Child,
    http: String,
    _disk: TempDir,
}

impl Instance {
    fn start(listen: &str, peers: &[String]) -> Instance {
        let http = unused_address();
        let disk = tempfile::tempdir().unwrap();
        let process = Command::new(env!("CARGO_BIN_EXE_bank"))
            .args(["--http", &http, "--listen", listen, "--join", &peers.join(","), "--data-dir"])
            .arg(disk.path())
            .spawn();
        Instance { process: process.unwrap(), http, _disk: disk }
    }

    /// Sends a request, and retries while the response is 503.
    fn request(&self, request: &str, body: &str) -> String {
        eventually(TIMEOUT, request, || {
            let mut stream = TcpStream::connect(&self.http)?;
            let mut response = String::new();
            stream.set_read_timeout(Some(TIMEOUT))?;
            let headers =
                format!("content-type: application/json\r\ncontent-length: {}", body.len());
            write!(stream, "{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}")?;
            stream.read_to_string(&mut response)?;
            if response.contains(" 503 ") { Err(io::Error::other(response)) } else { Ok(response) }
        })
    }

    fn transfer(&self, id: usize) -> String {
        self.request(&format!("PUT /transfers/{id}"), r#"{"from": "a", "to": "b", "amount": 30}"#)
    }

    fn stop(&mut self) {
        kill(Pid::from_raw(self.process.id().cast_signed()), Signal::SIGTERM).unwrap();
        let exit = || self.process.try_wait().unwrap().ok_or("still running");
        assert!(eventually(TIMEOUT, "the exit", exit).success());
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

#[test]
fn accounts_outlive_all_instances() {
    let peers = [(); 3].map(|()| unused_address());
    let mut instances = peers.each_ref().map(|listen| Instance::start(listen, &peers));
    instances[0].request("PUT /accounts/a", r#"{"balance": 100}"#);
    instances[1].request("PUT /accounts/b", r#"{"balance": 0}"#);
    for (id, instance) in instances.iter_mut().enumerate() {
        assert!(instance.transfer(id).contains(" 200 "));
        instance.stop();
        *instance = Instance::start(&peers[id], &peers);
        assert!(instance.transfer(id).contains(" 200 "));
    }
    let admin = distkv::connect(peers.join(",")).wait().unwrap().admin();
    eventually(TIMEOUT, "health", || admin.health().wait());
    instances[0].process.kill().unwrap();

    assert!(instances[1].transfer(3).contains(" 409 "));
    assert!(instances[1].request("GET /accounts/a", "").ends_with(r#"{"balance":10}"#));
    assert!(instances[2].request("GET /accounts/b", "").ends_with(r#"{"balance":90}"#));
}
