//! Exposes the decoders for log entries and stored records to `tests/fuzz` only.

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::entry::Entry;
use super::{elapsed, expiry, records, sessions, split, transactions, watch};

/// Decodes and re-encodes a record.
pub type Rewrite = fn(&[u8]) -> Result<Bytes>;

/// One function per on-disk record type of this layer.
pub const RECORDS: [Rewrite; 12] = [
    |bytes| Entry::decode(bytes)?.encode(),
    rewrite::<records::Header>,
    rewrite_owned::<sessions::Header>,
    rewrite_owned::<sessions::Record>,
    |bytes| Ok(transactions::apply::Record::decode(bytes)?.encode()?.into()),
    rewrite::<elapsed::Elapsed>,
    rewrite::<expiry::record::Record>,
    rewrite_owned::<expiry::LeaseState>,
    rewrite::<watch::format::Header>,
    |bytes| {
        let (filter, history, owner) = watch::history::decode(bytes)?;
        Ok(watch::history::encode(&filter, history, owner)?.into())
    },
    |bytes| {
        let changes = watch::format::changes(bytes)?;
        Ok(changes.iter().map(records::encode).collect::<Result<Vec<_>>>()?.concat().into())
    },
    rewrite::<split::apply::Record>,
];

fn rewrite<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Bytes> {
    let corrupt = |error| Error::new(Kind::Corruption, "the record does not parse").because(error);
    let record: T = postcard::from_bytes(bytes).map_err(corrupt)?;
    postcard::to_stdvec(&record).map(Bytes::from).map_err(corrupt)
}

fn rewrite_owned<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Bytes> {
    let (record, owner) = records::decode_owned::<T>(bytes)?;
    records::encode_owned(&record, owner).map(Bytes::from)
}
