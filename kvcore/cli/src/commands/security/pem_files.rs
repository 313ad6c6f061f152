//! Reads and atomically writes the files of `distkv certs`.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use kvcore::api::{Error, Kind, Result};

use crate::errors::bad_file;

pub const CA_CERT: &str = "ca.crt";
pub const CA_KEY: &str = "ca.key";
pub const CRL: &str = "ca.crl";
pub const CERT: &str = "tls.crt";
pub const KEY: &str = "tls.key";

const MAX_BYTES: u64 = 1 << 20;

/// Reads a file of a CA.
pub fn read(path: &Path) -> Result<String> {
    let text =
        path.metadata().and_then(|found| match found.is_file() && found.len() <= MAX_BYTES {
            true => io::read_to_string(File::open(path)?.take(MAX_BYTES)),
            false => Err(io::Error::other("it must be a regular file of at most 1 MiB")),
        });
    let problem =
        "cannot read the CA; --ca needs ca.crt and ca.key in PEM, as made by `distkv certs ca`";
    let text = text.map_err(|cause| bad_file(path, problem).because(cause))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Writes files, given by name and contents. All are written in full before the first one gets its name.
pub fn write(dir: &Path, files: &[(&str, String)], force: bool) -> Result<()> {
    if dir.join(CA_KEY).symlink_metadata().is_ok() {
        return Err(bad_file(
            &dir.join(CA_KEY),
            "the directory holds a CA, which is never overwritten; choose another directory",
        ));
    }
    for path in files.iter().map(|(name, _)| dir.join(name)) {
        if path.is_dir() {
            return Err(bad_file(&path, "a directory has the file's name; move it"));
        }
        if !force && path.symlink_metadata().is_ok() {
            return Err(bad_file(&path, "the file exists; use --force to replace it"));
        }
    }
    install(dir, files, force).map_err(|cause| {
        Error::new(Kind::InvalidArgument, "cannot write the certificate files")
            .with("dir", dir.display())
            .because(cause)
    })
}

/// As [`write()`], without its checks.
pub fn install(dir: &Path, files: &[(&str, String)], force: bool) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let mut staged = Vec::new();
    let unique = time::OffsetDateTime::now_utc().unix_timestamp_nanos();
    for (name, contents) in files {
        let path = dir.join(format!(".{name}.{unique}"));
        let mode = if [CA_KEY, KEY].contains(name) { 0o600 } else { 0o644 };
        let mut file = File::options().write(true).create_new(true).mode(mode).open(&path)?;
        staged.push((*name, Temporary(path)));
        file.write_all(contents.as_bytes())?;
        file.sync_all()?;
    }
    for (name, temporary) in staged {
        if force && name != CA_KEY {
            fs::rename(&temporary.0, dir.join(name))?;
        } else {
            install_new(&temporary.0, &dir.join(name))?;
        }
    }
    File::open(dir)?.sync_all()
}

/// Unlike a rename, this fails if another process has created the file meanwhile.
fn install_new(temporary: &Path, path: &Path) -> io::Result<()> {
    fs::hard_link(temporary, path).or_else(|_| {
        // Without hard links, an empty file reserves the name.
        File::create_new(path)?;
        fs::rename(temporary, path)
    })
}

/// A file that is removed on drop, unless it was renamed.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.0));
    }
}
