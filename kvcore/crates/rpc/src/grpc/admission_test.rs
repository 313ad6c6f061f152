#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use futures::{StreamExt, stream};
use tonic_types::StatusExt;

use super::*;

fn reason(status: &Status) -> String {
    status.get_error_details().error_info().unwrap().reason.clone()
}

fn request_body(
    budget: &Budget,
    chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> (RequestBody, Arc<MemoryPermit>) {
    let permit = Arc::new(budget.take(0).unwrap());
    (RequestBody::new(Body::new(AxumBody::from_stream(chunks)), permit.clone(), false), permit)
}

fn prefixed(length: u32) -> Vec<u8> {
    [&[0], length.to_be_bytes().as_slice()].concat()
}

#[test]
fn timeout_header_parses_every_unit_and_ignores_invalid_values() {
    let read = |text: &str| {
        let mut headers = http::HeaderMap::new();
        headers.insert("grpc-timeout", text.parse().unwrap());
        parse_timeout(&headers)
    };
    assert_eq!(read("2H"), Some(Duration::from_secs(7200)));
    assert_eq!(read("3M"), Some(Duration::from_secs(180)));
    assert_eq!(read("4S"), Some(Duration::from_secs(4)));
    assert_eq!(read("500m"), Some(Duration::from_millis(500)));
    assert_eq!(read("7u"), Some(Duration::from_micros(7)));
    assert_eq!(read("8n"), Some(Duration::from_nanos(8)));
    assert_eq!(read("99999999H"), Some(MAX_TIMEOUT));
    for invalid in ["", "S", "5", "-1S", "1x", "1 S"] {
        assert_eq!(read(invalid), None, "{invalid}");
    }
    assert_eq!(parse_timeout(&http::HeaderMap::new()), None);
}

#[tokio::test(start_paused = true)]
async fn response_deadline_precedes_the_callers_deadline() {
    let now = Instant::now();
    let mut headers = http::HeaderMap::new();
    let (work, end, explicit) = deadline(&headers);
    assert!(work == now + DEFAULT_TIMEOUT && end > work && !explicit);
    for (text, millis, min_ms) in [("10S", 10_000, 9_900), ("100m", 100, 90), ("1m", 1, 0)] {
        headers.insert("grpc-timeout", text.parse().unwrap());
        let (work, end, explicit) = deadline(&headers);
        assert!(work >= now + Duration::from_millis(min_ms) && work < end, "{text}");
        assert!(end < now + Duration::from_millis(millis) && explicit, "{text}");
    }
}

#[tokio::test]
async fn request_reserves_memory_once_its_length_is_known() {
    let budget = Budget::new(1000);
    // The prefix arrives in two chunks, and the message never does.
    let prefix = prefixed(900);
    let pieces = [&prefix[..3], &prefix[3..]].map(|piece| Ok(Bytes::copy_from_slice(piece)));
    let (mut one, permit) = request_body(&budget, stream::iter(pieces).chain(stream::pending()));
    one.next().await.unwrap().unwrap();
    assert!(budget.take(1000).is_ok());
    one.next().await.unwrap().unwrap();
    assert!(budget.take(100).is_ok() && budget.take(101).is_err());

    let (mut other, _) = request_body(&budget, stream::iter([Ok(prefixed(101).into())]));
    let refused = other.next().await.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(reason(&refused), "OVERLOADED");
    drop((one, permit));
    assert!(budget.take(1000).is_ok());
}

#[tokio::test]
async fn oversized_or_second_message_is_rejected() {
    let budget = Budget::new(usize::MAX);
    let too_large = prefixed(limits::MESSAGE_BYTES as u32 + 1);
    let (mut large, _) = request_body(&budget, stream::iter([Ok(too_large.into())]));
    assert_eq!(reason(&large.next().await.unwrap().unwrap_err()), "TOO_LARGE");
    assert!(budget.take(usize::MAX).is_ok());

    let two = [prefixed(2), b"ab".to_vec(), prefixed(0)].map(|piece| Ok(Bytes::from(piece)));
    let (two, _) = request_body(&budget, stream::iter(two));
    let received: Vec<_> = two.collect().await;
    assert!(received[0].is_ok() && received[1].is_ok());
    assert_eq!(reason(received[2].as_ref().unwrap_err()), "INVALID_ARGUMENT");
}

#[tokio::test]
async fn compressed_flag_without_an_encoding_is_an_internal_status() {
    let chunks = stream::iter([Ok(Bytes::from_static(&[1, 0, 0, 0, 0]))]);
    let (mut body, _) = request_body(&Budget::new(1000), chunks);
    let error = body.next().await.unwrap().unwrap_err();
    assert_eq!((error.code(), reason(&error).as_str()), (Code::Internal, "INVALID_ARGUMENT"));
}

#[tokio::test(start_paused = true)]
async fn stalled_request_times_out() {
    let budget = Budget::new(1000);
    let first = stream::iter([Ok(Bytes::from(prefixed(10)))]);
    let (mut stalled, _) = request_body(&budget, first.chain(stream::pending()));
    stalled.next().await.unwrap().unwrap();
    let started = Instant::now();
    let error = stalled.next().await.unwrap().unwrap_err();
    assert_eq!((reason(&error).as_str(), started.elapsed()), ("UNAVAILABLE", STALL_TIMEOUT));
}
