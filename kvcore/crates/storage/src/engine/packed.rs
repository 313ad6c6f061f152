//! The encoding of a sorted run, as exported by the in-memory engine.
//!
//! ```text
//! 0      format, 1
//! 1..5   CRC-32C of all that follows, little-endian
//! 5..    postcard: a sequence of pairs, each a key and a value, ascending by key
//! ```

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 5;

pub(super) fn pack(pairs: &[(Bytes, Bytes)]) -> Result<Bytes> {
    let body = pairs.iter().map(|(key, value)| key.len() + value.len() + 8).sum::<usize>();
    let mut packed = Vec::with_capacity(HEADER_BYTES + body + 8);
    packed.extend_from_slice(&[0; HEADER_BYTES]);
    packed = postcard::to_extend(pairs, packed)
        .map_err(|error| Error::internal("sorted run cannot be encoded").because(error))?;
    if let Some((header, body)) = packed.split_first_chunk_mut::<HEADER_BYTES>() {
        let [a, b, c, d] = crc32c::crc32c(body).to_le_bytes();
        *header = [FORMAT, a, b, c, d];
    }
    Ok(Bytes::from(packed))
}

/// Decodes the pairs, borrowing from `packed`.
pub(super) fn unpack(packed: &[u8]) -> Result<Vec<(&[u8], &[u8])>> {
    let corrupt = |what: &str| Error::new(Kind::Corruption, what);
    let (&[format, a, b, c, d], body) = packed
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or_else(|| corrupt("sorted run has no header"))?;
    if format != FORMAT {
        return Err(corrupt("sorted run has an unknown format").with("format", format));
    }
    if crc32c::crc32c(body) != u32::from_le_bytes([a, b, c, d]) {
        return Err(corrupt("sorted run checksum mismatch"));
    }
    let (pairs, rest) = postcard::take_from_bytes(body)
        .map_err(|error| corrupt("sorted run does not parse").because(error))?;
    match rest {
        [] => Ok(pairs),
        _ => Err(corrupt("sorted run has trailing bytes")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs() -> Vec<(Bytes, Bytes)> {
        vec![
            (Bytes::from_static(b""), Bytes::from_static(b"of the empty key")),
            (Bytes::from_static(b"\0\xFF"), Bytes::new()),
            (Bytes::from_static(b"large"), Bytes::from(vec![7; 300])),
        ]
    }

    #[test]
    fn pairs_round_trip() {
        for pairs in [pairs(), Vec::new()] {
            let packed = pack(&pairs).unwrap();
            let unpacked = unpack(&packed).unwrap();
            assert_eq!(unpacked, pairs.iter().map(|(k, v)| (&k[..], &v[..])).collect::<Vec<_>>());
        }
    }

    #[test]
    fn any_bit_flip_or_truncation_is_detected() {
        let packed = pack(&pairs()).unwrap();
        for at in 0..packed.len() {
            for bit in 0..8 {
                let mut corrupt = packed.to_vec();
                corrupt[at] ^= 1 << bit;
                assert_eq!(unpack(&corrupt).unwrap_err().kind(), Kind::Corruption);
            }
            assert_eq!(unpack(&packed[..at]).unwrap_err().kind(), Kind::Corruption);
        }
        assert!(unpack(&[&packed[..], &[0]].concat()).is_err());
    }

    #[test]
    fn the_encoding_is_stable() {
        let pairs = [(Bytes::from_static(b"k"), Bytes::from_static(b"va"))];
        let packed = pack(&pairs).unwrap();
        assert_eq!(packed[0], 1);
        assert_eq!(packed[1..5], crc32c::crc32c(&packed[5..]).to_le_bytes());
        assert_eq!(packed[5..], [1, 1, b'k', 2, b'v', b'a']);
    }
}
