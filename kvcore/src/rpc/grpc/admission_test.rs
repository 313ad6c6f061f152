#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use futures::{StreamExt, stream};
use tonic_types::StatusExt;

use super::*;

fn reason(status: &Status) -> String {
    status.get_error_details().error_info().unwrap().reason.clone()
}

fn receiving(
    budget: &Budget,
    chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> (Receiving, Arc<Room>) {
    let room = Arc::new(budget.take(0).unwrap());
    (Receiving::new(Body::new(AxumBody::from_stream(chunks)), room.clone()), room)
}

fn prefixed(length: u32) -> Vec<u8> {
    [&[0], length.to_be_bytes().as_slice()].concat()
}

#[test]
fn a_deadline_is_read_in_every_unit_and_nonsense_is_none() {
    let read = |text: &str| {
        let mut headers = http::HeaderMap::new();
        headers.insert("grpc-timeout", text.parse().unwrap());
        said(&headers)
    };
    assert_eq!(read("2H"), Some(Duration::from_secs(7200)));
    assert_eq!(read("3M"), Some(Duration::from_secs(180)));
    assert_eq!(read("4S"), Some(Duration::from_secs(4)));
    assert_eq!(read("500m"), Some(Duration::from_millis(500)));
    assert_eq!(read("7u"), Some(Duration::from_micros(7)));
    assert_eq!(read("8n"), Some(Duration::from_nanos(8)));
    assert_eq!(read("99999999H"), Some(LONGEST));
    for nonsense in ["", "S", "5", "-1S", "1x", "1 S"] {
        assert_eq!(read(nonsense), None, "{nonsense}");
    }
    assert_eq!(said(&http::HeaderMap::new()), None);
}

#[tokio::test(start_paused = true)]
async fn a_call_is_answered_before_its_caller_gives_up() {
    let now = Instant::now();
    let mut headers = http::HeaderMap::new();
    let (work, end, said) = deadline(&headers);
    assert!(work == now + TIMEOUT && end > work && !said);
    for (text, millis, least) in [("10S", 10_000, 9_900), ("100m", 100, 90), ("1m", 1, 0)] {
        headers.insert("grpc-timeout", text.parse().unwrap());
        let (work, end, said) = deadline(&headers);
        assert!(work >= now + Duration::from_millis(least) && work < end, "{text}");
        assert!(end < now + Duration::from_millis(millis) && said, "{text}");
    }
}

#[tokio::test]
async fn a_request_takes_room_as_soon_as_it_says_how_long_it_is() {
    let budget = Budget::new(1000);
    // The length comes in two pieces, and nothing of the message itself.
    let prefix = prefixed(900);
    let pieces = [&prefix[..3], &prefix[3..]].map(|piece| Ok(Bytes::copy_from_slice(piece)));
    let (mut one, room) = receiving(&budget, stream::iter(pieces).chain(stream::pending()));
    one.next().await.unwrap().unwrap();
    assert!(budget.take(1000).is_ok());
    one.next().await.unwrap().unwrap();
    assert!(budget.take(100).is_ok() && budget.take(101).is_err());

    let (mut other, _) = receiving(&budget, stream::iter([Ok(prefixed(101).into())]));
    let refused = other.next().await.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(reason(&refused), "OVERLOADED");
    drop((one, room));
    assert!(budget.take(1000).is_ok());
}

#[tokio::test]
async fn what_is_no_single_message_within_the_limit_is_refused() {
    let budget = Budget::new(usize::MAX);
    let too_large = prefixed(limits::MESSAGE_BYTES as u32 + 1);
    let (mut large, _) = receiving(&budget, stream::iter([Ok(too_large.into())]));
    assert_eq!(reason(&large.next().await.unwrap().unwrap_err()), "TOO_LARGE");
    assert!(budget.take(usize::MAX).is_ok());

    let two = [prefixed(2), b"ab".to_vec(), prefixed(0)].map(|piece| Ok(Bytes::from(piece)));
    let (two, _) = receiving(&budget, stream::iter(two));
    let came: Vec<_> = two.collect().await;
    assert!(came[0].is_ok() && came[1].is_ok());
    assert_eq!(reason(came[2].as_ref().unwrap_err()), "INVALID_ARGUMENT");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_stops_coming_is_given_up() {
    let budget = Budget::new(1000);
    let first = stream::iter([Ok(Bytes::from(prefixed(10)))]);
    let (mut stalled, _) = receiving(&budget, first.chain(stream::pending()));
    stalled.next().await.unwrap().unwrap();
    let began = Instant::now();
    let error = stalled.next().await.unwrap().unwrap_err();
    assert_eq!((reason(&error).as_str(), began.elapsed()), ("UNAVAILABLE", STALLED));
}
