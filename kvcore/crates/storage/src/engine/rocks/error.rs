//! Maps RocksDB errors to error kinds by their text, which is all that its C API provides.
//!
//! After a flush or compaction fails, every write returns that error. RocksDB recovers from a full
//! disk automatically. After any other disk error, including an exceeded quota, or corruption in a
//! file it had to rewrite, it rejects writes until it is reopened.

use std::path::Path;

use kvcore_runtime::os::acting_user;
use kvcore_types::{Error, Kind};
use parking_lot::Mutex;

/// The only disk error that RocksDB recovers from.
const DISK_FULL: &str = "No space left on device";
/// The error for an unreadable sector.
const UNREADABLE: &str = "Input/output error";

pub(super) fn on_read(error: rocksdb::Error) -> Error {
    let unreadable = is_unreadable(error.as_ref());
    let error =
        Error::new(classify(error.as_ref()), "reading the stored state failed").because(error);
    if unreadable { error.unreadable() } else { error }
}

fn is_unreadable(text: &str) -> bool {
    text.starts_with("IO error") && text.contains(UNREADABLE)
}

/// Maps an error from validating a run. A file that RocksDB cannot parse counts as corrupt.
pub(super) fn on_validation(error: rocksdb::Error) -> Error {
    let kind = match classify(error.as_ref()) {
        Kind::Internal if !error.as_ref().starts_with("IO error") => Kind::Corruption,
        kind => kind,
    };
    Error::new(kind, "sorted run does not parse").because(error)
}

/// Maps an error from writing a file outside the database.
pub(super) fn on_export(error: rocksdb::Error) -> Error {
    let kind = match classify(error.as_ref()) {
        Kind::StorageFull => Kind::StorageFull,
        _ => Kind::Internal,
    };
    Error::new(kind, "cannot write a file for a snapshot or a split").because(error)
}

pub(super) fn on_ingestion(error: rocksdb::Error) -> Error {
    Error::new(classify(error.as_ref()), "cannot ingest a file of a snapshot or a split")
        .because(error)
}

/// Whether RocksDB could not make a hard link.
pub(super) fn is_failed_link(error: &rocksdb::Error) -> bool {
    error.as_ref().contains("while link file to ")
}

/// Maps a write or flush error.
pub(super) fn on_write(error: rocksdb::Error) -> Error {
    let (kind, message) = classify_write(error.as_ref());
    Error::new(kind, message).because(error)
}

/// The database's fatal error, if any.
#[derive(Default)]
pub(super) struct Failure(Mutex<Option<Error>>);

impl Failure {
    /// Maps a write error, and records it if it is the first fatal one. Later ones are its consequences.
    pub(super) fn on_write(&self, error: rocksdb::Error) -> Error {
        let fatal = is_fatal(error.as_ref());
        let error = on_write(error);
        if fatal {
            let mut failed = self.0.lock();
            if failed.is_none() {
                tracing::error!(%error, "the storage engine failed and rejects writes until reopened");
                *failed = Some(error.duplicate());
            }
        }
        error
    }

    pub(super) fn get(&self) -> Option<Error> {
        self.0.lock().as_ref().map(Error::duplicate)
    }
}

pub(super) fn on_open(error: rocksdb::Error, dir: &Path) -> Error {
    let (kind, message) = classify_open(error.as_ref());
    Error::new(kind, message).with("directory", dir.display()).because(error)
}

fn classify_open(text: &str) -> (Kind, &'static str) {
    if text.contains("lock hold by current process") {
        (Kind::InvalidArgument, "data directory is already open in this process")
    } else if text.contains("While lock file") {
        (
            Kind::InvalidArgument,
            "data directory is in use by another process or already open in this one",
        )
    } else if text.contains("Permission denied") && acting_user().is_some() {
        (
            classify(text),
            "root works as the owner of the data directory, who cannot open it; check where its links lead, and give its files to the owner with `chown -R`",
        )
    } else if text.contains("Permission denied") {
        (classify(text), "data directory cannot be opened; give it to this user with `chown -R`")
    } else {
        (classify(text), "data directory cannot be opened")
    }
}

fn classify_write(text: &str) -> (Kind, &'static str) {
    if is_fatal(text) {
        let kind = match classify(text) {
            Kind::Corruption => Kind::Corruption,
            _ => Kind::Internal,
        };
        return (kind, "the storage engine failed and rejects writes");
    }
    // With `no_slowdown`, RocksDB returns this error instead of stalling.
    if text.starts_with("Result incomplete: Write stall") {
        return (Kind::Overloaded, "the storage engine is behind on earlier writes; retry later");
    }
    (classify(text), "writing to the storage engine failed")
}

/// Whether all later writes will fail too.
fn is_fatal(text: &str) -> bool {
    let text = text.strip_prefix("Result incomplete: ").unwrap_or(text);
    let stops = text.starts_with("IO error") || text.starts_with("Corruption");
    stops && !text.contains(DISK_FULL)
}

/// Classifies an error by RocksDB's status prefix and the OS error text.
fn classify(text: &str) -> Kind {
    if text.contains(DISK_FULL) || text.contains("Disk quota exceeded") {
        return Kind::StorageFull;
    }
    // A missing file was removed externally.
    if text.starts_with("Corruption") || text.contains("No such file or directory") {
        return Kind::Corruption;
    }
    Kind::Internal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_text() {
        let full = "IO error: No space left on device: While appending to file: /d/000012.sst";
        assert_eq!(classify(full), Kind::StorageFull);
        assert_eq!(classify("IO error: While fsync: /d/1: Disk quota exceeded"), Kind::StorageFull);
        assert_eq!(classify("Corruption: block checksum mismatch"), Kind::Corruption);
        assert_eq!(
            classify("IO error: No such file or directory: While open a file: /d/000012.sst"),
            Kind::Corruption
        );
        assert_eq!(classify("IO error: While pread: /d/000012.sst"), Kind::Internal);
        assert_eq!(classify("Shutdown in progress: "), Kind::Internal);
        let sector = "IO error: While pread offset 0 len 9: /d/000012.sst: Input/output error";
        assert_eq!((classify(sector), is_unreadable(sector)), (Kind::Internal, true));
        assert!(!is_unreadable(full) && !is_unreadable("Corruption: Input/output error"));
    }

    #[test]
    fn only_a_full_disk_and_a_stall_are_transient() {
        let full = "IO error: No space left on device: While appending to file: /d/000012.sst";
        let stall = "Result incomplete: Write stall";
        assert_eq!(classify_write(full).0, Kind::StorageFull);
        assert_eq!(classify_write(stall).0, Kind::Overloaded);
        for (text, kind) in [
            ("IO error: While fsync: /d/1.sst: Input/output error", Kind::Internal),
            ("IO error: While appending to file: /d/1.sst: Disk quota exceeded", Kind::Internal),
            ("IO error: No such file or directory: While open: /d/1.sst", Kind::Corruption),
            ("Corruption: block checksum mismatch", Kind::Corruption),
        ] {
            assert!(is_fatal(text), "{text}");
            assert_eq!(classify_write(text).0, kind, "{text}");
        }
        for text in [full, stall, "Shutdown in progress: ", "Invalid argument: x"] {
            assert!(!is_fatal(text), "{text}");
        }
    }

    #[test]
    fn the_first_failure_is_remembered() {
        let root = tempfile::tempdir().unwrap();
        let options = rocksdb::Options::default();
        let error = |name| rocksdb::DB::list_cf(&options, root.path().join(name)).unwrap_err();
        let failure = Failure::default();
        assert!(failure.get().is_none());
        failure.on_write(error("first"));
        failure.on_write(error("second"));
        let remembered = failure.get().unwrap().to_string();
        assert!(remembered.contains("first"), "{remembered}");
    }

    #[test]
    fn a_locked_directory_is_reported_as_in_use() {
        let (kind, message) =
            classify_open("IO error: While lock file: /d/LOCK: Resource temporarily unavailable");
        assert_eq!(kind, Kind::InvalidArgument);
        assert!(message.ends_with("in use by another process or already open in this one"));
        assert_eq!(classify_open("Corruption: bad").0, Kind::Corruption);
    }
}
