//! Runs a function that only reads on a snapshot after its first conflict. A reservation would stop the writers of its keys for
//! as long as the function takes.

use std::time::Duration;

use kvcore_types::transaction::Part;
use kvcore_types::{Error, Kind, Result};

use super::Transaction;
use super::buffer::Buffer;
use super::loops::outdated;
use crate::operations::AsyncClient;

/// A quicker function keeps to reservations, because a cut pauses all partitions for about that long.
const SLOW: Duration = Duration::from_millis(10);

/// What an attempt reads.
#[derive(Clone)]
pub(super) enum Source {
    /// The present state, as the first attempt does.
    Present,
    Snapshot(Box<AsyncClient>),
    /// The present state, because an attempt has written or a snapshot has failed.
    Reserved,
}

impl Transaction {
    /// The client for the attempt's reads, and their timeout. A snapshot that fails must leave time for another attempt.
    pub(super) fn reader(&self) -> Result<(&AsyncClient, Duration)> {
        Ok(match &self.source {
            Source::Snapshot(snapshot) => (snapshot, self.remaining()? / 2),
            Source::Present | Source::Reserved => (&self.client, self.remaining()?),
        })
    }

    /// Makes the failure of a snapshot a conflict, so that the function runs again.
    pub(super) fn unless_snapshot_failed(&self, error: Error) -> Error {
        let Source::Snapshot(_) = self.source else { return error };
        let mut state = self.state.lock();
        match state.as_mut().filter(|_| matches!(error.kind(), Kind::Unavailable | Kind::Timeout)) {
            Some(state) => {
                state.calls.conflict = Some(Error::check_failed(0, None).because(error));
                outdated()
            }
            None => error,
        }
    }

    /// Succeeds if the attempt's reads are of one instant.
    pub(super) async fn confirm_reads(&self, buffer: &Buffer, part: &Part) -> Result<()> {
        match self.source {
            Source::Snapshot(_) => Ok(()),
            Source::Present | Source::Reserved => self.validate(buffer, part).await,
        }
    }

    /// What the attempt after a conflict reads.
    pub(super) async fn next_source(&self, has_written: bool, took: Duration) -> Source {
        match (&self.source, self.remaining()) {
            (Source::Present, _) if !has_written && took < SLOW => Source::Present,
            (Source::Present, Ok(remaining)) if !has_written => {
                let snapshot = Box::pin(self.client.snapshot(remaining / 4)).await;
                snapshot.map_or(Source::Reserved, |snapshot| Source::Snapshot(Box::new(snapshot)))
            }
            _ => Source::Reserved,
        }
    }

    pub(super) fn close_snapshot(&self) {
        if let Source::Snapshot(snapshot) = &self.source {
            snapshot.close();
        }
    }
}
