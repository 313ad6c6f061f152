//! Runs the example as its README does.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use cluster::eventually;
use distkv::Db;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const PROGRAM: &str = env!("CARGO_BIN_EXE_standalone");
const TIMEOUT: Duration = Duration::from_secs(60);

struct Server(Child);

impl Server {
    fn start(dir: &Path) -> Server {
        let process = Command::new(PROGRAM)
            .arg(format!("data_dir={}", dir.display()))
            .arg("listen=127.0.0.1:0")
            .stdout(Stdio::piped())
            .spawn();
        Server(process.unwrap())
    }

    fn connect(&mut self) -> Db {
        let mut line = String::new();
        BufReader::new(self.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().strip_prefix("listening on ").unwrap();
        distkv::builder().set("timeout", TIMEOUT).connect(address).wait().unwrap()
    }

    fn stop(mut self) {
        kill(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGTERM).unwrap();
        let exit = || self.0.try_wait().unwrap().ok_or("still running");
        assert!(eventually(TIMEOUT, "the exit", exit).success());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

#[test]
fn a_key_outlasts_a_stop() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = Server::start(dir.path());
    first.connect().put("city", "Vienna").wait().unwrap();
    first.stop();

    let mut second = Server::start(dir.path());
    assert_eq!(second.connect().get("city").wait().unwrap().unwrap(), "Vienna");
    second.stop();
}

#[test]
fn a_wrong_argument_is_explained() {
    for (argument, explanation) in [("data_dir", "NAME=VALUE"), ("colour=red", "colour")] {
        let output = Command::new(PROGRAM).arg(argument).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&output.stderr).contains(explanation), "{output:?}");
    }
}
