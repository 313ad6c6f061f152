//! A small private file system for disk-full tests.
//!
//! It is mounted in a mount namespace of its own, held by a process that ends when the test program does,
//! however that ends: no mount is ever left behind. Other processes reach it through that process's entry in
//! `/proc`. A root user gets a real ext4 in a file; others a tmpfs, which the kernel lets them mount in a user
//! namespace, if those are enabled.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

/// The holder's script: it mounts, prints `mounted`, and waits for stdin to close.
const EXT4: &str = r#"
    PATH="$PATH:/usr/sbin:/sbin"
    truncate -s "$1M" "$2.image" && mkfs.ext4 -q -F -m 0 "$2.image" || exit
    mount -o loop "$2.image" "$2" && echo mounted && exec cat >/dev/null"#;
const TMPFS: &str = r#"
    PATH="$PATH:/usr/sbin:/sbin"
    mount -t tmpfs -o "size=$1m,mode=755" small "$2" && echo mounted && exec cat >/dev/null"#;

/// A file system that is unmounted on drop or when the test binary exits.
pub struct Volume {
    holder: Child,
    root: PathBuf,
}

impl Volume {
    /// Creates `dir` and mounts a file system on it, ext4 if possible. Returns `None` if this machine cannot mount one.
    ///
    /// # Panics
    /// If the test may not be skipped for that reason.
    pub fn mount_or_skip(dir: &Path, mib: u64) -> Option<Volume> {
        fs::create_dir(dir).unwrap();
        let methods = [("--mount", EXT4), ("--mount", TMPFS), ("--map-root-user", TMPFS)];
        let mut reasons = Vec::new();
        for (namespace, script) in methods {
            match spawn_holder(namespace, script, dir, mib) {
                Ok(volume) => return Some(volume),
                Err(reason) => reasons.push(reason),
            }
        }
        let mut skip = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/skip.sh"));
        assert!(skip.args(["namespaces", &reasons.join("; ")]).status().unwrap().success());
        None
    }

    /// The root directory.
    pub fn path(&self) -> &Path {
        &self.root
    }

    /// Appends to a filler file until the volume is full, and returns the file's size in bytes.
    ///
    /// # Panics
    /// If writing fails for another reason.
    pub fn fill(&self) -> u64 {
        const MIB: usize = 1 << 20;
        const BLOCK: usize = 1 << 12;
        let mut file = File::options().create(true).append(true).open(self.filler()).unwrap();
        // Large writes first for speed, then smaller ones. Start over if space is freed meanwhile.
        let mut fills_up = |portion: usize, times: usize| {
            let zeroes = vec![0; portion];
            (0..times).any(|_| match file.write_all(&zeroes).and_then(|()| file.sync_data()) {
                Ok(()) => false,
                Err(error) if error.kind() == ErrorKind::StorageFull => true,
                Err(error) => panic!("filling {}: {error}", self.root.display()),
            })
        };
        while !(fills_up(MIB, usize::MAX) && fills_up(BLOCK, MIB / BLOCK) && fills_up(1, BLOCK)) {}
        fs::metadata(self.filler()).unwrap().len()
    }

    /// Deletes the filler file.
    ///
    /// # Panics
    /// If it was not filled.
    pub fn free(&self) {
        fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> PathBuf {
        self.root.join("filler")
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Killing its last process removes the namespace and the mount, even if a node still has files open.
        drop(self.holder.kill());
        drop(self.holder.wait());
    }
}

fn spawn_holder(namespace: &str, script: &str, dir: &Path, mib: u64) -> Result<Volume, String> {
    let mut holder = Command::new("unshare")
        .args(["--mount", namespace, "sh", "-c", script, "sh"])
        .arg(mib.to_string())
        .arg(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("unshare: {error}"))?;
    let root = PathBuf::from(format!("/proc/{}/root{}", holder.id(), dir.display()));
    let stdout = BufReader::new(holder.stdout.take().unwrap());
    let (sender, receiver) = sync_channel(1);
    // The thread ends when the holder exits.
    thread::spawn(move || drop(sender.send(stdout.lines().next())));
    // From here on, `Drop` kills the holder.
    let mut volume = Volume { holder, root };
    match receiver.recv_timeout(Duration::from_secs(30)) {
        Ok(Some(Ok(line))) if line == "mounted" => Ok(volume),
        _ => {
            drop(volume.holder.kill());
            let stderr = volume.holder.stderr.take().unwrap();
            let message: Vec<_> = BufReader::new(stderr).lines().map_while(Result::ok).collect();
            Err(format!("{namespace}: {}", message.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_filled_to_the_last_byte_and_leaves_nothing_behind() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("small");
        let Some(volume) = Volume::mount_or_skip(&dir, 16) else { return };
        let filled = volume.fill();
        assert!((1 << 20..=16 << 20).contains(&filled), "{filled} bytes");
        let more = volume.path().join("more");
        let error = fs::write(&more, "x").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        volume.free();
        fs::write(&more, "x").unwrap();

        assert!(!dir.join("more").exists(), "the mount is private");
        let open_file = File::open(&more).unwrap();
        let root = volume.path().to_owned();
        drop(volume);
        assert!(!root.exists(), "it is gone, although a file is open: {open_file:?}");
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
        assert!(!mounts.contains(dir.to_str().unwrap()), "{mounts}");
    }
}
