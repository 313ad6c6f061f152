//! Decompresses gzip requests. Tonic could, but without counting the result against the memory quota.

use std::io::Write;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flate2::write::MultiGzDecoder;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use kvcore_types::{Error, Kind, MemoryPermit, Result};
use tonic::codegen::http::HeaderMap;
use tonic::{Code, Status};

use super::PREFIX;
use super::status::status;

const ENCODING: &str = "grpc-encoding";
/// Compressed bytes that are decoded at once, into 1 MiB at most. Other tasks run in between.
const STEP: usize = 1024;

/// The chunks of a request's body.
pub(super) type Chunks = BoxStream<'static, Result<Bytes, Status>>;

/// Removes the encoding header, and returns whether it is gzip.
///
/// # Errors
/// `Unsupported` for another compression.
pub(super) fn take_encoding(headers: &mut HeaderMap) -> Result<bool> {
    match headers.remove(ENCODING).as_ref().map(|name| name.as_bytes()) {
        None | Some(b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(name) => Err(Error::new(Kind::Unsupported, "unknown compression; use gzip or none")
            .with("encoding", name.escape_ascii())),
    }
}

/// Decompresses messages of up to `limit` bytes each, and charges them to `permit` if given.
pub(super) fn decompress(
    chunks: Chunks,
    limit: usize,
    permit: Option<Arc<MemoryPermit>>,
) -> Chunks {
    let decoder = Decoder { chunks, buffer: BytesMut::new(), limit, permit };
    let next = |mut decoder: Decoder| async move {
        Ok(decoder.next().await?.map(|message| (message, decoder)))
    };
    stream::try_unfold(decoder, next).boxed()
}

/// gRPC's specification requires `INTERNAL` for a message that cannot be decompressed. The details keep the error's kind.
pub(super) fn malformed(error: &Error) -> Status {
    let status = status(error);
    Status::with_details(Code::Internal, status.message(), status.details().to_vec().into())
}

struct Decoder {
    chunks: Chunks,
    buffer: BytesMut,
    limit: usize,
    permit: Option<Arc<MemoryPermit>>,
}

impl Decoder {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(&[compressed, ref length @ ..]) = self.buffer.first_chunk::<PREFIX>() {
                let length = u32::from_be_bytes(*length) as usize;
                self.check(length).map_err(|error| status(&error))?;
                if self.buffer.len() >= PREFIX + length {
                    let message = self.buffer.split_to(PREFIX + length).freeze();
                    return match compressed {
                        1 => self.inflate(message.slice(PREFIX..)).await,
                        _ => Ok(message),
                    }
                    .map(Some)
                    .map_err(|error| match error.kind() {
                        Kind::InvalidArgument => malformed(&error),
                        _ => status(&error),
                    });
                }
            }
            match self.chunks.try_next().await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None if self.buffer.is_empty() => return Ok(None),
                None => {
                    let error = Error::invalid_argument("the request is truncated");
                    return Err(status(&error));
                }
            }
        }
    }

    /// Takes `&mut self` because the chunks are not `Sync`.
    async fn inflate(&mut self, compressed: Bytes) -> Result<Bytes> {
        let invalid = |error: std::io::Error| {
            Error::invalid_argument("the request is not valid gzip").because(error)
        };
        let mut decoder = MultiGzDecoder::new(vec![0; PREFIX]);
        let mut counted = 0;
        let mut slices = compressed.chunks(STEP).peekable();
        while let Some(slice) = slices.next() {
            decoder.write_all(slice).map_err(invalid)?;
            match slices.peek() {
                Some(_) => tokio::task::yield_now().await,
                None => decoder.try_finish().map_err(invalid)?,
            }
            let length = decoder.get_ref().len() - PREFIX;
            self.check(length)?;
            self.permit.iter().try_for_each(|permit| permit.grow(length - counted))?;
            counted = length;
        }
        let mut message = decoder.finish().map_err(invalid)?;
        let length = u32::try_from(message.len() - PREFIX).unwrap_or(u32::MAX).to_be_bytes();
        message.iter_mut().skip(1).zip(length).for_each(|(slot, byte)| *slot = byte);
        Ok(message.into())
    }

    fn check(&self, length: usize) -> Result<()> {
        if length > self.limit {
            let error = Error::new(Kind::TooLarge, "the request is too large");
            return Err(error.with("limit", self.limit));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use kvcore_types::Budget;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn framed(flag: u8, payload: &[u8]) -> Vec<u8> {
        [&[flag], &(payload.len() as u32).to_be_bytes()[..], payload].concat()
    }

    fn gzipped(payload: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(payload).unwrap();
        framed(1, &encoder.finish().unwrap())
    }

    fn decode(body: &[u8], limit: usize, quota: usize) -> Result<Vec<Bytes>, Code> {
        let chunks: Vec<_> = body.chunks(7).map(|part| Ok(Bytes::copy_from_slice(part))).collect();
        let permit = Arc::new(Budget::new(quota).take(0).unwrap());
        let messages = decompress(stream::iter(chunks).boxed(), limit, Some(permit)).try_collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(messages).map_err(|status| status.code())
    }

    #[test]
    fn decodes_mixed_compressed_and_uncompressed_messages() {
        let large: Vec<u8> = (0..4096_u32).flat_map(|number| number.pow(2).to_le_bytes()).collect();
        let body = [gzipped(&large), framed(0, b"plain"), gzipped(b"")].concat();
        let expected = [framed(0, &large), framed(0, b"plain"), framed(0, b"")];
        assert_eq!(decode(&body, large.len(), large.len()).unwrap(), expected);
    }

    #[test]
    fn the_decompressed_size_counts_against_the_limit_and_the_quota() {
        let body = gzipped(&vec![0; 4 * STEP]);
        assert_eq!(decode(&body, STEP, usize::MAX), Err(Code::OutOfRange));
        assert_eq!(decode(&body, usize::MAX, STEP), Err(Code::ResourceExhausted));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_truncated_or_changed_payload_is_never_misread(at in PREFIX..40, byte: u8, cut: bool) {
            let payload = b"a value that is long enough for this test";
            let mut body = gzipped(payload);
            body.splice(at..if cut { body.len() } else { at + 1 }, [byte]);
            match decode(&body, STEP, usize::MAX) {
                Ok(messages) => prop_assert_eq!(messages, [framed(0, payload)]),
                Err(code) => prop_assert_eq!(code, if cut { Code::InvalidArgument } else { Code::Internal }),
            }
        }
    }
}
