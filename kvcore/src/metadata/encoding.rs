//! The encoding of metadata commands, their results and the state, at each feature level.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::change::{Change, Decision};
use super::policy::Policy;
use super::scaling::Scale;
use super::state::State;
use crate::types::{Error, Kind, Result, level};

/// The first byte of what is written here.
pub(super) const FORMAT: u8 = 3;
/// The oldest that is read: it lacks the last variants of a change, and the last field of a map.
const OLDEST: u8 = 2;

/// The first byte of a state above level 0. The level follows, then the state.
const WITH_LEVEL: u8 = 4;

macro_rules! coded {
    ($($name:ident),*) => {$(
        impl $name {
            /// As bytes, for a log or another node.
            ///
            /// # Errors
            /// `Internal` if it cannot be encoded.
            pub fn encode(&self) -> Result<Bytes> {
                encode(self, vec![FORMAT])
            }

            /// From bytes.
            ///
            /// # Errors
            /// `Corruption` if they do not parse, `Unsupported` if they are of a newer version.
            pub fn decode(bytes: &[u8]) -> Result<$name> {
                parse(bytes, &[])
            }
        }
    )*};
}

impl State {
    /// As bytes, in the format of its feature level.
    ///
    /// # Errors
    /// `Internal` if it cannot be encoded.
    pub fn encode(&self) -> Result<Bytes> {
        if self.level >= level::QUOTAS {
            let earlier = (self, &*self.policy, &self.scale, &self.key_groups);
            let all = (earlier, &*self.quotas, self.last_backup_ms);
            let header = vec![WITH_LEVEL, self.level, FORMAT];
            return match self.level {
                level::AUTO_PLACEMENT.. => encode(
                    &(all, &self.ephemeral, &self.backup, self.scale.auto_partitions),
                    header,
                ),
                level::DEPLOYS.. => encode(&(all, &self.ephemeral, &self.backup), header),
                _ => encode(&all, header),
            };
        }
        if self.level >= level::KEY_GROUPS {
            let all = (self, &*self.policy, &self.scale, &self.key_groups);
            return encode(&all, vec![WITH_LEVEL, self.level, FORMAT]);
        }
        if self.level >= level::SCALING {
            let all = (self, &*self.policy, &self.scale);
            return encode(&all, vec![WITH_LEVEL, self.level, FORMAT]);
        }
        if self.level >= level::ACCESS_CONTROL {
            return encode(&(self, &*self.policy), vec![WITH_LEVEL, self.level, FORMAT]);
        }
        encode(
            self,
            if self.level == 0 { vec![FORMAT] } else { vec![WITH_LEVEL, self.level, FORMAT] },
        )
    }

    /// From bytes.
    ///
    /// # Errors
    /// `Corruption` if they do not parse, `Unsupported` if they are of a newer version.
    pub fn decode(bytes: &[u8]) -> Result<State> {
        let (level, bytes) = match bytes {
            [WITH_LEVEL, level, rest @ ..] => (level::known((*level).into())?, rest),
            _ => (0, bytes),
        };
        // The oldest format has no bound moves: an empty map at the end.
        let (mut state, policy, scale): (State, Policy, Scale) = match level {
            level::DEPLOYS.. => {
                let (all, auto_partitions) = match level >= level::AUTO_PLACEMENT {
                    true => parse(bytes, &[])?,
                    false => (parse(bytes, &[])?, false),
                };
                let (state, policy, scale, key_groups, quotas, last_backup_ms, ephemeral, backup) =
                    all;
                let mut scale: Scale = scale;
                scale.auto_partitions = auto_partitions;
                let quotas = std::sync::Arc::new(quotas);
                let state =
                    State { key_groups, quotas, last_backup_ms, ephemeral, backup, ..state };
                (state, policy, scale)
            }
            level::QUOTAS.. => {
                let ((state, policy, scale, key_groups), quotas, last_backup_ms) =
                    parse(bytes, &[])?;
                let quotas = std::sync::Arc::new(quotas);
                (State { key_groups, quotas, last_backup_ms, ..state }, policy, scale)
            }
            level::KEY_GROUPS.. => {
                let (state, policy, scale, key_groups) = parse(bytes, &[])?;
                (State { key_groups, ..state }, policy, scale)
            }
            level::SCALING.. => parse(bytes, &[])?,
            level::ACCESS_CONTROL.. => {
                parse(bytes, &[]).map(|(state, policy)| (state, policy, Scale::default()))?
            }
            _ => (parse(bytes, &[0])?, Policy::default(), Scale::default()),
        };
        (state.level, state.policy, state.scale) = (level, policy.into(), scale);
        state.derive_layout();
        Ok(state)
    }
}

pub(super) fn encode(value: &impl Serialize, header: Vec<u8>) -> Result<Bytes> {
    postcard::to_extend(value, header)
        .map(Bytes::from)
        .map_err(|error| Error::internal("metadata cannot be encoded").because(error))
}

/// Reads what `encode` wrote; if it is of the oldest format, with `rest` behind it, which that lacks.
pub(super) fn parse<T: DeserializeOwned>(bytes: &[u8], rest: &[u8]) -> Result<T> {
    let parsed = match bytes.split_first() {
        Some((&FORMAT, bytes)) => postcard::from_bytes(bytes),
        Some((&OLDEST, bytes)) => postcard::from_bytes(&[bytes, rest].concat()),
        other => {
            return Err(Error::new(
                Kind::Unsupported,
                "cluster metadata has an unknown format; check this node's version",
            )
            .with("format", other.map_or(0, |(format, _)| *format))
            .with("known", FORMAT));
        }
    };
    parsed.map_err(|error| {
        Error::new(Kind::Corruption, "cluster metadata cannot be decoded").because(error)
    })
}

coded!(Change, Decision);
