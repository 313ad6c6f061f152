//! Measures for how long an archive has accepted this process's writes, and got none from its cluster.
//!
//! The measurement is kept in the data directory, because a host may end a start that takes this long, as gunicorn does.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvcore_archive::{Archive, Head, SILENCE};
use kvcore_runtime::blocking;
use kvcore_runtime::os::private_file;
use kvcore_types::Result;
use tokio::time::Instant;

/// How often the archive is read and written meanwhile. Only gaps up to the second length count.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);
const MAX_GAP: Duration = Duration::from_secs(8);
const FILE: &str = "distkv-archive-silence";

/// The head's fingerprint, and for how long it has been the same.
type Measurement = ([u64; 3], Duration);

pub(super) struct Silence {
    file: Option<PathBuf>,
    seen: Option<Measurement>,
    polled: Option<Instant>,
    /// When this process began the measurement.
    pub(super) began: Instant,
}

impl Silence {
    pub(super) fn new(dir: Option<&Path>) -> Silence {
        Silence {
            file: dir.map(|dir| dir.join(FILE)),
            seen: None,
            polled: None,
            began: Instant::now(),
        }
    }

    /// Adds a reading of the head. Returns how much longer the silence must last.
    pub(super) async fn observe(&mut self, archive: &Archive, head: &Head) -> Result<Duration> {
        let read = Instant::now();
        self.interrupt_on_error(archive.check_writable().await).await?;
        Ok(SILENCE.saturating_sub(self.extend(head.fingerprint(), read).await))
    }

    /// Passes on the result of a request to the archive. After an error the measurement starts over, because the cluster
    /// may have been unable to write too.
    pub(super) async fn interrupt_on_error<T>(&mut self, result: Result<T>) -> Result<T> {
        if result.is_ok() {
            return result;
        }
        self.seen = Some(Measurement::default());
        self.polled = None;
        if let Some(file) = self.file.clone()
            && let Err(error) = blocking(move || discard(&file)).await
        {
            tracing::warn!(%error, "cannot delete the file {FILE} in the data directory");
        }
        result
    }

    /// Returns for how long the head has had this fingerprint.
    async fn extend(&mut self, fingerprint: [u64; 3], read: Instant) -> Duration {
        if let (None, Some(file)) = (self.seen, self.file.clone()) {
            self.seen = blocking(move || Ok(serde_json::from_slice(&fs::read(file)?).ok()))
                .await
                .ok()
                .flatten();
        }
        let gap =
            self.polled.replace(read).map(|before| read - before).filter(|gap| *gap <= MAX_GAP);
        let earlier = self.seen.filter(|(seen, _)| *seen == fingerprint);
        if earlier.is_none() {
            self.began = read;
        }
        let lasted = earlier
            .map_or(Duration::ZERO, |(_, lasted)| lasted.saturating_add(gap.unwrap_or_default()));
        let seen = *self.seen.insert((fingerprint, lasted));
        if let Some(file) = self.file.clone() {
            let save =
                move || Ok(serde_json::to_writer(private_file().truncate(true).open(file)?, &seen));
            // Without the file, the next process only has to wait longer.
            drop(blocking(save).await);
        }
        lasted
    }
}

/// Deletes the saved measurement durably: the next process would otherwise take over too early.
fn discard(file: &Path) -> Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        removed => removed?,
    }
    file.parent().map_or(Ok(()), |dir| Ok(File::open(dir)?.sync_all()?))
}

#[cfg(test)]
mod tests {
    use kvcore_types::{Error, Kind};

    use super::*;

    const HEAD: [u64; 3] = [1, 2, 3];

    /// Measures two intervals in a new process.
    async fn measure(dir: &Path) -> Duration {
        let mut silence = Silence::new(Some(dir));
        let start = Instant::now();
        silence.extend(HEAD, start).await;
        silence.extend(HEAD, start + POLL_INTERVAL).await;
        silence.extend(HEAD, start + 2 * POLL_INTERVAL).await
    }

    #[tokio::test]
    async fn a_restart_continues_the_measurement_unless_it_was_interrupted() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(measure(dir.path()).await, 2 * POLL_INTERVAL);
        Silence::new(Some(dir.path())).interrupt_on_error(Ok(())).await.unwrap();
        assert_eq!(measure(dir.path()).await, 4 * POLL_INTERVAL);

        let outage = Err::<(), _>(Error::new(Kind::Unavailable, "the archive is down"));
        Silence::new(Some(dir.path())).interrupt_on_error(outage).await.unwrap_err();
        assert_eq!(measure(dir.path()).await, 2 * POLL_INTERVAL);
    }
}
