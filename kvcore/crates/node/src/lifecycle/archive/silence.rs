//! Measures for how long an archive has accepted this process's writes, and got none from its cluster.
//!
//! The measurement is kept in the data directory, because a host may end a start that takes this long, as gunicorn does.

use std::fs;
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

pub(super) struct Silence {
    file: Option<PathBuf>,
    /// The head's fingerprint, and for how long it has been the same.
    seen: Option<([u64; 3], Duration)>,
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
        if let Err(error) = archive.check_writable().await {
            self.interrupt();
            return Err(error);
        }
        if let (None, Some(file)) = (self.seen, self.file.clone()) {
            self.seen = blocking(move || Ok(serde_json::from_slice(&fs::read(file)?).ok()))
                .await
                .ok()
                .flatten();
        }
        let gap =
            self.polled.replace(read).map(|before| read - before).filter(|gap| *gap <= MAX_GAP);
        let earlier = self.seen.filter(|(fingerprint, _)| *fingerprint == head.fingerprint());
        if earlier.is_none() {
            self.began = read;
        }
        let lasted = earlier
            .map_or(Duration::ZERO, |(_, lasted)| lasted.saturating_add(gap.unwrap_or_default()));
        let seen = *self.seen.insert((head.fingerprint(), lasted));
        if let Some(file) = self.file.clone() {
            let save =
                move || Ok(serde_json::to_writer(private_file().truncate(true).open(file)?, &seen));
            drop(blocking(save).await);
        }
        Ok(SILENCE.saturating_sub(lasted))
    }

    /// Starts over, because the cluster may have been unable to write too.
    pub(super) fn interrupt(&mut self) {
        self.seen = Some(Default::default());
        self.polled = None;
    }
}
