//! The small objects of an archive: claims, heartbeats and records. Each is a line with a version and a checksum, then JSON.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvcore_types::{ClusterId, Error, Kind, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Archive;
use super::chain::{Link, MAX_INCREMENTS};
use super::manifest::{MAX_RUNS, Manifest};
use crate::backup::Header;

const MAGIC: &str = "distkv-archive";
/// The version of a record with a manifest, and of all other objects.
const VERSION: u32 = 2;
const FIRST_VERSION: u32 = 1;

pub(super) const EPOCHS: &str = "epochs";
pub(super) const HEARTBEATS: &str = "heartbeats";
pub(super) const RECORDS: &str = "records";
pub(super) const PARTS: &str = "parts";

/// Numbers in names have this many digits, so that names sort by number.
const DIGITS: usize = 12;

pub(super) fn epoch_name(epoch: u64) -> String {
    format!("{epoch:0DIGITS$}")
}

pub(super) fn parse_number(name: &str) -> Option<u64> {
    name.parse()
        .ok()
        .filter(|_| name.len() == DIGITS && name.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The place of a record. Both numbers count from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Id {
    pub(super) epoch: u64,
    pub(super) sequence: u64,
}

impl Id {
    pub(super) fn name(self) -> String {
        format!("{}-{:0DIGITS$}", epoch_name(self.epoch), self.sequence)
    }

    pub(super) fn object(self) -> String {
        format!("{RECORDS}/{}", self.name())
    }

    pub(super) fn parse(name: &str) -> Option<Id> {
        let (epoch, sequence) = name.split_once('-')?;
        Some(Id { epoch: parse_number(epoch)?, sequence: parse_number(sequence)? })
    }

    /// The id with which the name of a record, a part or an index begins.
    pub(super) fn of_object(name: &str) -> Option<Id> {
        Id::parse(name.get(..2 * DIGITS + 1)?)
    }
}

/// Makes a cluster the only one that may write an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The `cluster_name` of the service.
    pub name: String,
    /// The id of the cluster that claims the archive.
    pub cluster: String,
    /// Whether the claimant has `join` addresses.
    pub joins: bool,
    /// The state that the cluster has started from.
    pub predecessor: Option<Point>,
}

impl Claim {
    /// Whether that cluster has made the claim.
    pub fn is_by(&self, cluster: ClusterId) -> bool {
        self.cluster == cluster.to_string()
    }
}

/// Shows that an epoch's cluster is running, and how far it has written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    /// Differs each time.
    pub(super) nonce: u64,
    /// Whether the cluster has `join` addresses or several members.
    pub(super) joins: bool,
    pub(super) latest: Option<Point>,
    /// The number of the last record, if the cluster has gone on without this archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) abandoned_after: Option<u64>,
}

/// A state of a cluster: that of a record, at an instant until which no key had changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub(super) record: Id,
    /// The state has every write that was acknowledged before this time, in Unix milliseconds.
    pub time_ms: u64,
    pub(super) positions: Positions,
    /// Whether it has every write that its cluster has acknowledged at all.
    pub is_final: bool,
    /// The number of the last stop that the cluster has completed or cancelled, from feature level 19.
    #[serde(default)]
    pub stop: u64,
}

impl Point {
    /// The number of its record within the epoch.
    pub fn sequence(&self) -> u64 {
        self.record.sequence
    }

    /// The same point, marked as a final record or not.
    pub fn with_final(self, is_final: bool) -> Point {
        Point { is_final, ..self }
    }
}

/// The state of one partition in a cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The last applied index of its log.
    pub index: u64,
    /// Its elapsed time, from which remaining TTLs are counted, in microseconds.
    pub elapsed: u64,
}

/// By partition.
pub type Positions = BTreeMap<u16, Position>;

/// An entry in an epoch's sequence.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Record {
    Cut(Box<Cut>),
    /// The last entry, written by a successor. The epoch's cluster then cannot write another.
    Closed {
        time_ms: u64,
    },
}

/// The record of a state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Cut {
    pub(super) point: Point,
    /// The state has no write that began after this time.
    pub(super) taken_ms: u64,
    pub(super) header: Header,
    /// It has either a link, in version 1, or a manifest.
    #[serde(flatten)]
    pub(super) link: Option<Link>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) manifest: Option<Manifest>,
    /// The size of its object, once that has been read or written.
    #[serde(skip)]
    pub(super) bytes: u64,
}

/// An object with keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) checksum: u32,
}

impl Part {
    pub(super) fn is_valid(&self) -> bool {
        is_part_name(&self.name)
    }
}

/// Retention deletes parts by the id in their names, and a name must not lead out of their folder.
fn is_part_name(name: &str) -> bool {
    Id::of_object(name).is_some()
        && name.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

impl Cut {
    fn is_valid(&self, id: Id) -> bool {
        let has_valid_runs = match (&self.link, &self.manifest) {
            (Some(link), None) => {
                (1..=id.sequence).contains(&link.base)
                    && id.sequence - link.base <= MAX_INCREMENTS
                    && link.parts.iter().all(Part::is_valid)
            }
            (None, Some(manifest)) => {
                let mut indexes = manifest.runs().filter_map(|run| run.index.as_ref());
                manifest.runs().count().max(manifest.recoveries.len()) <= MAX_RUNS
                    && manifest.runs().flat_map(|run| &run.parts).all(Part::is_valid)
                    && indexes.all(|index| is_part_name(&index.name))
            }
            _ => false,
        };
        self.point.record == id && self.header.validate().is_ok() && has_valid_runs
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        let version = if self.link.is_some() { FIRST_VERSION } else { VERSION };
        encode_as(version, &Record::Cut(Box::new(self.clone())))
    }
}

pub(super) fn encode(object: &impl Serialize) -> Result<Bytes> {
    encode_as(FIRST_VERSION, object)
}

fn encode_as(version: u32, object: &impl Serialize) -> Result<Bytes> {
    let json = serde_json::to_string(object).map_err(std::io::Error::from)?;
    Ok(format!("{MAGIC} {version} {:08x}\n{json}", crc32c::crc32c(json.as_bytes())).into())
}

/// `None` if it is corrupt.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<Option<T>> {
    let fields = || {
        let (line, json) = str::from_utf8(bytes).ok()?.split_once('\n')?;
        let (version, checksum) = line.strip_prefix(MAGIC)?.strip_prefix(' ')?.split_once(' ')?;
        Some((version.parse::<u32>().ok()?, checksum, json))
    };
    let Some((version, checksum, json)) = fields() else { return Ok(None) };
    if !(FIRST_VERSION..=VERSION).contains(&version) {
        let message = "the archive has an unknown format version; use the version of distkv that wrote it, or a newer one";
        return Err(Error::new(Kind::Unsupported, message)
            .with("format", version)
            .with("known", VERSION));
    }
    let intact = checksum == format!("{:08x}", crc32c::crc32c(json.as_bytes()));
    Ok(intact.then(|| serde_json::from_str(json).ok()).flatten())
}

/// Also tries the bytes behind a valid first line, which a fuzzer would hardly find.
pub(super) fn parse_any(bytes: &[u8]) {
    let line = format!("{MAGIC} {VERSION} {:08x}\n", crc32c::crc32c(bytes));
    for bytes in [bytes, &[line.as_bytes(), bytes].concat()] {
        drop((decode::<Claim>(bytes), decode::<Heartbeat>(bytes), decode::<Vec<Part>>(bytes)));
        if let Ok(Some(Record::Cut(cut))) = decode(bytes) {
            cut.is_valid(cut.point.record);
        }
    }
    str::from_utf8(bytes).ok().and_then(Id::of_object);
}

impl Archive {
    pub(super) async fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let bytes = self.get(name, 0).await?;
        bytes.map(|bytes| self.decode(name, &bytes)).transpose()
    }

    fn decode<T: DeserializeOwned>(&self, name: &str, bytes: &[u8]) -> Result<T> {
        let decoded = decode(bytes).map_err(|error| self.named(error).with("object", name))?;
        decoded.ok_or_else(|| self.damaged(name, "is corrupt"))
    }

    pub(super) async fn claim_of(&self, epoch: u64) -> Result<Claim> {
        let name = format!("{EPOCHS}/{}", epoch_name(epoch));
        self.read(&name).await?.ok_or_else(|| self.damaged(&name, "is missing"))
    }

    pub(super) async fn record(&self, id: Id) -> Result<Record> {
        let name = id.object();
        let bytes = self.get(&name, 0).await?.ok_or_else(|| self.damaged(&name, "is missing"))?;
        let mut record = self.decode(&name, &bytes)?;
        if let Record::Cut(cut) = &mut record {
            if !cut.is_valid(id) {
                return Err(self.damaged(&name, "is invalid"));
            }
            cut.bytes = bytes.len() as u64;
        }
        Ok(record)
    }

    pub(super) async fn cut(&self, id: Id) -> Result<Cut> {
        match self.record(id).await? {
            Record::Cut(cut) => Ok(*cut),
            Record::Closed { .. } => Err(self.damaged(&id.object(), "is invalid")),
        }
    }
}
