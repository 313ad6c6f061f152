//! Runs CLI client commands as subprocesses.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::binary::binary;
use crate::wait::eventually;

/// The exit code and output of a command.
#[derive(Debug)]
pub struct Output {
    /// Its exit code.
    pub code: Option<i32>,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

impl Output {
    /// Checks that this is a usage error: exit code 2, nothing on stdout, and `word` in the message.
    ///
    /// # Panics
    /// If it is not.
    #[track_caller]
    pub fn assert_usage_error(&self, word: &str) {
        assert_eq!((self.code, self.stdout.as_str()), (Some(2), ""), "{self:?}");
        assert!(self.stderr.contains(word), "expected {word} in: {}", self.stderr);
    }

    /// Asserts success and returns stdout.
    ///
    /// # Panics
    /// If the command failed.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.stdout
    }

    /// Checks that the command failed: exit code 1, nothing on stdout, this error kind, and a message with each
    /// of these words.
    ///
    /// # Panics
    /// If the output differs.
    #[track_caller]
    pub fn assert_refused(&self, kind: &str, words: &[&str]) {
        assert_eq!((self.code, self.stdout.as_str()), (Some(1), ""), "{self:?}");
        assert!(self.stderr.starts_with(&format!("error: {kind}: ")), "expected {kind}: {self:?}");
        for word in words {
            assert!(self.stderr.contains(word), "expected {word} in: {}", self.stderr);
        }
    }
}

/// Runs `distkv` with these arguments.
///
/// # Panics
/// If it cannot be run, or does not end.
#[track_caller]
pub fn distkv(arguments: &[&str]) -> Output {
    distkv_with(arguments, Vec::new())
}

/// Runs `distkv` with these arguments and this on its stdin.
///
/// # Panics
/// If it cannot be run, or does not end.
#[track_caller]
pub fn distkv_with(arguments: &[&str], stdin: Vec<u8>) -> Output {
    Running::spawn(arguments).finish(stdin)
}

/// The lines that a running command prints.
pub struct Lines(Receiver<String>);

impl Lines {
    /// Waits for the next line, and returns it without its newline.
    ///
    /// # Panics
    /// If the output ends, or no line arrives within a minute.
    #[track_caller]
    pub fn next(&self) -> String {
        self.0.recv_timeout(Duration::from_secs(60)).expect("the command prints another line")
    }
}

/// A running command, killed when dropped.
pub struct Running {
    child: Child,
    line: String,
}

impl Running {
    /// Runs `distkv` with these arguments.
    ///
    /// # Panics
    /// If it cannot be run.
    #[track_caller]
    pub fn spawn(arguments: &[&str]) -> Running {
        let child = Command::new(binary())
            .args(arguments)
            .env_remove("DISTKV_ENDPOINTS")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let child = child.expect("the program under test runs");
        Running { child, line: format!("{arguments:?}") }
    }

    /// Takes its stdout, which [`finish`](Running::finish) then omits.
    ///
    /// # Panics
    /// If it was taken before.
    #[track_caller]
    pub fn stdout(&mut self) -> ChildStdout {
        self.child.stdout.take().expect("stdout was not taken")
    }

    /// Takes its stdout, to be read line by line.
    ///
    /// # Panics
    /// If it was taken before.
    #[track_caller]
    pub fn lines(&mut self) -> Lines {
        let lines = BufReader::new(self.stdout()).lines();
        let (sender, receiver) = sync_channel(100);
        // The thread ends when the pipe closes or the receiver is dropped.
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Lines(receiver)
    }

    /// Sends it a signal, named without `SIG`.
    ///
    /// # Panics
    /// If the signal cannot be sent.
    #[track_caller]
    pub fn signal(&self, name: &str) {
        let sent =
            Command::new("kill").args([format!("-{name}"), self.child.id().to_string()]).status();
        assert!(sent.unwrap().success(), "cannot send SIG{name} to {}", self.line);
    }

    /// Closes its stdin and waits for it to exit.
    #[track_caller]
    pub fn wait(self) -> Output {
        self.finish(Vec::new())
    }

    /// Writes `stdin` to the command and waits for it to exit.
    ///
    /// # Panics
    /// If it does not end.
    #[track_caller]
    pub fn finish(mut self, stdin: Vec<u8>) -> Output {
        let mut pipe = self.child.stdin.take().unwrap();
        // The command may close stdin early.
        let feed = thread::spawn(move || drop(pipe.write_all(&stdin)));
        let stdout = self.child.stdout.take().map(read);
        let stderr = read(self.child.stderr.take().unwrap());
        // Every client command has its own timeout, so this one only catches hangs.
        let status = eventually(Duration::from_secs(60), &format!("{} to end", self.line), || {
            self.child.try_wait().unwrap().ok_or("it is still running")
        });
        feed.join().unwrap();
        let stdout = stdout.map(|stdout| stdout.join().unwrap()).unwrap_or_default();
        Output { code: status.code(), stdout, stderr: stderr.join().unwrap() }
    }

    /// Kills it with SIGKILL.
    ///
    /// # Panics
    /// If it has already exited.
    #[track_caller]
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        let status = self.child.wait().unwrap();
        assert_eq!(status.code(), None, "{} had already exited: {status}", self.line);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn read(mut pipe: impl Read + Send + 'static) -> JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    })
}
