//! Decodes protobuf messages within a memory limit.
//!
//! An empty list item takes two bytes on the wire and up to hundreds in memory. So the lists of a large message are
//! measured first, without allocating. `build.rs` generates the [`Schema`] of each message.

use std::marker::PhantomData;

use bytes::{Buf, Bytes};
use kvcore_types::{Error, Kind, Result};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

use super::status::status;

/// The memory for the list items of one message. The largest valid packet needs less than half.
const LIST_BYTES: usize = 32 * 1024 * 1024;
/// A message of up to this size cannot exceed that.
const UNCHECKED_BYTES: usize = 64 * 1024;
/// The strings in the lists of one message, without nested ones. No call takes nearly so many keys, and decoding a
/// million would hold up a thread for tens of milliseconds.
const MAX_STRINGS: usize = 64 * 1024;
/// Prost's limit on nested messages.
const MAX_DEPTH: u32 = 100;

/// The kind of a field.
pub(crate) enum Field {
    /// Not a list or a message; or unknown.
    Scalar,
    Message(fn(u32) -> Field),
    /// A list of messages of this size in memory.
    Messages(fn(u32) -> Field, usize),
    Strings,
    Numbers,
}

/// Describes the fields of a message.
pub(crate) trait Schema: Message + Default {
    fn field(tag: u32) -> Field;
}

#[allow(clippy::match_single_binding)]
mod generated {
    use super::{Field, Schema};
    use crate::message::*;
    include!(concat!(env!("OUT_DIR"), "/schema.rs"));
}

/// Decodes a message.
///
/// # Errors
/// `TooLarge` if it has too many list items; `InvalidArgument` if it is malformed.
pub(crate) fn decode<M: Schema>(encoded: Bytes) -> Result<M> {
    if encoded.len() > UNCHECKED_BYTES {
        check::<M>(&encoded)?;
    }
    M::decode(encoded).map_err(malformed)
}

/// Checks the lists of a message of any size. Errors as [`decode`].
pub(crate) fn check<M: Schema>(encoded: &[u8]) -> Result<()> {
    measure(encoded, M::field, MAX_DEPTH, &mut 0)
}

/// Adds the memory for the lists of a message to `total`.
fn measure(mut rest: &[u8], fields: fn(u32) -> Field, depth: u32, total: &mut usize) -> Result<()> {
    let depth = depth.checked_sub(1).ok_or_else(|| malformed("too deeply nested"))?;
    let mut strings = 0;
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(&mut rest).map_err(malformed)?;
        let content = if wire_type == WireType::LengthDelimited {
            let length = decode_varint(&mut rest).map_err(malformed)?;
            rest.split_off(..usize::try_from(length).unwrap_or(usize::MAX))
                .ok_or_else(|| malformed("truncated"))?
        } else {
            skip_field(wire_type, tag, &mut rest, DecodeContext::default()).map_err(malformed)?;
            &[]
        };
        match fields(tag) {
            Field::Scalar => {}
            Field::Message(inner) => measure(content, inner, depth, total)?,
            Field::Messages(inner, bytes) => {
                *total += bytes;
                measure(content, inner, depth, total)?;
            }
            Field::Strings => {
                *total += size_of::<Bytes>();
                strings += 1;
            }
            // A packed number takes at least one byte.
            Field::Numbers => *total += size_of::<u64>() * content.len().max(1),
        }
        if *total > LIST_BYTES || strings > MAX_STRINGS {
            return Err(Error::new(
                Kind::TooLarge,
                "the request has too many items; send fewer at once",
            ));
        }
    }
    Ok(())
}

fn malformed(cause: impl ToString) -> Error {
    Error::invalid_argument("cannot decode the request").because(cause.to_string())
}

/// The codec of the generated gRPC services, which sends `T` and receives `U`.
#[derive(Default)]
pub(crate) struct BoundedCodec<T, U>(PhantomData<(T, U)>);

impl<T: Schema + 'static, U: Schema + 'static> Codec for BoundedCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = Self;

    fn encoder(&mut self) -> ProstEncoder<T> {
        ProstEncoder::new(Default::default())
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<T, U: Schema> Decoder for BoundedCodec<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        decode(buffer.copy_to_bytes(buffer.remaining())).map(Some).map_err(|error| status(&error))
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::limits;

    use super::*;
    use crate::message::{self, Frame, Packet, execute, frame};

    #[test]
    fn too_many_items_are_refused_in_lists_of_every_kind() {
        let first = [0x0a, 0].repeat(MAX_STRINGS + 1);
        let second = [0x12, 0].repeat(1_100_000);
        let packed = message::Quiesced { awake: vec![0; 5_000_000] }.encode_to_vec();
        for refused in [
            decode::<message::WriteRequest>(second.into()).map(drop),
            decode::<message::GetManyRequest>(first.into()).map(drop),
            decode::<message::Quiesced>(packed.into()).map(drop),
        ] {
            assert_eq!(refused.unwrap_err().kind(), Kind::TooLarge);
        }
    }

    #[test]
    fn the_nested_lists_of_a_packet_count_together() {
        let changes = vec![message::Change::default(); limits::BATCH_OPERATIONS];
        let operation = Some(execute::Operation::Batch(message::Batch { changes, partition: 0 }));
        let body = Some(message::Execute { operation, ..Default::default() }.into());
        let body = Some(frame::Body::Request(message::Request { body, ..Default::default() }));
        let one = Packet { log_sequence: 0, frames: vec![Frame { call: 1, body }] }.encode_to_vec();
        assert_eq!(decode::<Packet>(one.repeat(20).into()).unwrap().frames.len(), 20);
        assert_eq!(decode::<Packet>(one.repeat(200).into()).unwrap_err().kind(), Kind::TooLarge);
    }

    #[test]
    fn small_messages_and_full_packets_are_within_the_limit() {
        assert!(UNCHECKED_BYTES / 2 * size_of::<Frame>() <= LIST_BYTES);
        let items = [
            size_of::<message::Value>(),
            size_of::<message::ReadResult>(),
            size_of::<message::Outcome>(),
        ];
        // The smallest frame takes six bytes.
        let per_byte = items.map(|item| item / 2).into_iter().chain([size_of::<Frame>() / 6]);
        assert!(per_byte.max().unwrap() * crate::link::PACKET_BYTES < LIST_BYTES / 2);
    }
}
