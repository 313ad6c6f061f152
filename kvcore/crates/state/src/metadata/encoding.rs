//! The encoding of metadata commands, their results and the state, at each feature level.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result, level};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::change::{Change, Decision};
use super::policy::Policy;
use super::records::{Quotas, Scale};
use super::state::State;
use super::stops::Stop;

/// The format version, written as the first byte.
pub(super) const FORMAT: u8 = 3;
/// The oldest readable format. It lacks the later `Change` variants and `State::bound`.
const OLDEST_FORMAT: u8 = 2;

/// The first byte of a state above level 0. The level follows, then the state.
const WITH_LEVEL: u8 = 4;

macro_rules! coded {
    ($($name:ident),*) => {$(
        impl $name {
            /// Encodes the value for the log or for another node.
            ///
            /// # Errors
            /// `Internal` if it cannot be encoded.
            pub fn encode(&self) -> Result<Bytes> {
                encode(self, vec![FORMAT])
            }

            /// Decodes a value.
            ///
            /// # Errors
            /// `Corruption` for malformed bytes, `Unsupported` for a newer format.
            pub fn decode(bytes: &[u8]) -> Result<$name> {
                parse(bytes, &[])
            }
        }
    )*};
}

impl State {
    /// Encodes the state in the format of its feature level.
    ///
    /// # Errors
    /// `Internal` if it cannot be encoded.
    pub fn encode(&self) -> Result<Bytes> {
        let header =
            if self.level == 0 { vec![FORMAT] } else { vec![WITH_LEVEL, self.level, FORMAT] };
        // Each level appends fields to the format before it.
        let with_policy = (self, &*self.policy);
        let with_scale = (with_policy, &self.scale);
        let with_key_groups = (with_scale, &self.key_groups);
        let with_quotas = (with_key_groups, &*self.quotas, self.last_backup_ms);
        let with_deploys = (with_quotas, &self.ephemeral, &self.backup);
        let with_auto = (with_deploys, self.scale.auto_partitions);
        let with_attributes = ((with_auto, &self.machines), &self.attributes);
        let with_evicting = (with_attributes, &self.quotas.evicting);
        match self.level {
            level::STOPS.. => encode(&(with_evicting, &self.stop), header),
            level::EVICTION.. => encode(&with_evicting, header),
            level::ATTRIBUTES.. => encode(&with_attributes, header),
            level::MACHINES.. => encode(&(with_auto, &self.machines), header),
            level::AUTO_PLACEMENT.. => encode(&with_auto, header),
            level::DEPLOYS.. => encode(&with_deploys, header),
            level::QUOTAS.. => encode(&with_quotas, header),
            level::KEY_GROUPS.. => encode(&with_key_groups, header),
            level::SCALING.. => encode(&with_scale, header),
            level::ACCESS_CONTROL.. => encode(&with_policy, header),
            _ => encode(self, header),
        }
    }

    /// Decodes a state.
    ///
    /// # Errors
    /// `Corruption` for malformed bytes, `Unsupported` for a newer format.
    pub fn decode(bytes: &[u8]) -> Result<State> {
        let (level, bytes) = match bytes {
            [WITH_LEVEL, level, rest @ ..] => (level::known((*level).into())?, rest),
            _ => (0, bytes),
        };
        // The oldest format lacks `State::bound`; the trailing 0 supplies an empty map.
        let (mut state, policy, scale): (State, Policy, Scale) = match level {
            level::DEPLOYS.. => {
                let mut evicting = BTreeMap::new();
                let mut stop = Stop::default();
                let (((all, auto_partitions), machines), attributes) = match level {
                    level::STOPS.. => {
                        let rest;
                        ((rest, evicting), stop) = parse(bytes, &[])?;
                        rest
                    }
                    level::EVICTION.. => {
                        let rest;
                        (rest, evicting) = parse(bytes, &[])?;
                        rest
                    }
                    level::ATTRIBUTES.. => parse(bytes, &[])?,
                    level::MACHINES.. => (parse(bytes, &[])?, BTreeMap::new()),
                    level::AUTO_PLACEMENT.. => {
                        ((parse(bytes, &[])?, BTreeMap::new()), BTreeMap::new())
                    }
                    _ => (((parse(bytes, &[])?, false), BTreeMap::new()), BTreeMap::new()),
                };
                let (state, policy, scale, key_groups, quotas, last_backup_ms, ephemeral, backup) =
                    all;
                let mut scale: Scale = scale;
                scale.auto_partitions = auto_partitions;
                let quotas = std::sync::Arc::new(Quotas { evicting, ..quotas });
                let state = State {
                    key_groups,
                    quotas,
                    last_backup_ms,
                    ephemeral,
                    backup,
                    machines,
                    attributes,
                    stop,
                    ..state
                };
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
        state.level = level;
        state.policy = policy.into();
        state.scale = scale;
        state.derive_layout();
        Ok(state)
    }
}

pub(super) fn encode(value: &impl Serialize, header: Vec<u8>) -> Result<Bytes> {
    postcard::to_extend(value, header)
        .map(Bytes::from)
        .map_err(|error| Error::internal("metadata cannot be encoded").because(error))
}

/// The inverse of `encode`. `rest` supplies the trailing fields that the oldest format lacks.
pub(super) fn parse<T: DeserializeOwned>(bytes: &[u8], rest: &[u8]) -> Result<T> {
    let parsed = match bytes.split_first() {
        Some((&FORMAT, bytes)) => postcard::from_bytes(bytes),
        Some((&OLDEST_FORMAT, bytes)) => postcard::from_bytes(&[bytes, rest].concat()),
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
