//! The encoding of a partition's log entries.

use bytes::Bytes;
use kvcore_types::expiry::Expiries;
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::{Command, Error, Kind, Mutation, Result};
use serde::{Deserialize, Serialize};

use super::elapsed::Stamp;

/// The format byte that starts each entry. A level byte follows it. A replica stops on an unknown format.
pub(super) const WITH_LEVEL: u8 = 4;
/// The formats of stored entries of feature level 0, which have no level byte. They encode the rest alike.
pub(super) const LEVEL_0: u8 = 2;
pub(super) const LEVEL_0_WITH_BATCHES: u8 = 3;

/// One log entry: a batch of commands. `B` holds keys and values, as in a [`Command`].
#[derive(Serialize, Deserialize)]
pub(super) struct Entry<B = Bytes> {
    /// The feature level to apply it at. Stored in the entry so that all replicas switch at the same index.
    #[serde(skip)]
    pub(super) level: FeatureLevel,
    /// The leader's time at proposal. Log time is the maximum of these.
    pub(super) time_ms: u64,
    pub(super) commands: Vec<Command<B>>,
    /// Set if a command needs elapsed time.
    #[serde(skip)]
    pub(super) stamp: Option<Stamp>,
}

/// Ends an entry with a stamp: the stamp, and the expiries of transactions by command index. The stamp's dates follow.
type Trailer<E> = (Stamp, Vec<(u32, E)>);

impl<B: AsRef<[u8]> + Serialize> Entry<B> {
    pub(super) fn encode(&self) -> Result<Bytes> {
        // Preallocate: the log retains the buffer, and growth by doubling could waste half of it.
        let weight = |command: &Command<B>| 64 + command.mutation.weight();
        let mut bytes = Vec::with_capacity(16 + self.commands.iter().map(weight).sum::<usize>());
        bytes.extend([WITH_LEVEL, self.level]);
        let mut owned = self.commands.iter().filter(|_| self.level >= level::OWNERS);
        let encoded = postcard::to_extend(self, bytes).and_then(|bytes| {
            owned.try_fold(bytes, |bytes, command| postcard::to_extend(&command.owner, bytes))
        });
        let encoded = encoded.and_then(|bytes| match self.stamp {
            None => Ok(bytes),
            Some(stamp) => {
                let expiries = (0..)
                    .zip(&self.commands)
                    .filter_map(|(index, command)| Some((index, command.mutation.expiries()?)));
                let trailer: Trailer<&Expiries> = (stamp, expiries.collect());
                let mut bytes = postcard::to_extend(&trailer, bytes)?;
                if self.level >= level::DOWNTIME {
                    bytes = postcard::to_extend(&stamp.dates, bytes)?;
                }
                // The estimate is several times the size of a subscription or a renewal.
                Ok(bytes.into_boxed_slice().into_vec())
            }
        });
        encoded
            .map(Bytes::from)
            .map_err(|error| Error::internal("commands cannot be encoded").because(error))
    }
}

/// The hashes of the keys that an entry may change; `None` for all keys.
pub(super) fn changed_keys(payload: &[u8]) -> Option<Vec<u64>> {
    Entry::decode(payload).ok()?.commands.iter().try_fold(Vec::new(), |mut all, command| {
        all.append(&mut command.mutation.changed_keys()?);
        Some(all)
    })
}

impl<'a> Entry<&'a [u8]> {
    /// Decodes an entry, borrowing its keys and values.
    pub(super) fn decode(payload: &'a [u8]) -> Result<Entry<&'a [u8]>> {
        let (level, rest) = match payload {
            [LEVEL_0 | LEVEL_0_WITH_BATCHES, rest @ ..] => (0, rest),
            [WITH_LEVEL, level, rest @ ..] => (level::known((*level).into())?, rest),
            _ => {
                return Err(Error::new(
                    Kind::Unsupported,
                    "log entry has an unknown format; check this node's version",
                )
                .with("format", payload.first().unwrap_or(&0))
                .with("known", WITH_LEVEL));
            }
        };
        let corrupt = || Error::new(Kind::Corruption, "log entry does not parse");
        let (entry, mut trailer) =
            postcard::take_from_bytes(rest).map_err(|error| corrupt().because(error))?;
        let mut entry = Entry { level, ..entry };
        for command in entry.commands.iter_mut().filter(|_| level >= level::OWNERS) {
            (command.owner, trailer) =
                postcard::take_from_bytes(trailer).map_err(|error| corrupt().because(error))?;
        }
        if level >= level::COORDINATION && !trailer.is_empty() {
            let ((mut stamp, all), dates): (Trailer<Expiries>, _) =
                postcard::take_from_bytes(trailer).map_err(|error| corrupt().because(error))?;
            if level >= level::DOWNTIME {
                stamp.dates =
                    postcard::from_bytes(dates).map_err(|error| corrupt().because(error))?;
            }
            entry.stamp = Some(stamp);
            for (index, expiries) in all {
                match entry.commands.get_mut(index as usize).map(|command| &mut command.mutation) {
                    Some(Mutation::Commit { part, .. } | Mutation::Prepare { part, .. }) => {
                        part.expiries = expiries;
                    }
                    _ => return Err(corrupt()),
                }
            }
        }
        Ok(entry)
    }
}
