#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use futures::SinkExt;
use tonic::service::AxumBody;

use super::*;
use crate::message::{self, Failure, frame};

fn packet(bytes: usize) -> Packet {
    let failure = Failure { message: "x".repeat(bytes), ..Failure::default() };
    let frame = message::Frame { call: 7, body: Some(frame::Body::Failure(failure)) };
    Packet { log_sequence: 1, frames: vec![frame] }
}

async fn received(chunks: Vec<Result<Bytes, Status>>) -> Vec<Result<Packet>> {
    packets(Body::new(AxumBody::from_stream(stream::iter(chunks)))).collect().await
}

#[tokio::test]
async fn packets_arrive_whole_however_the_stream_is_chunked() {
    let sent = [packet(0), Packet::default(), packet(300), packet(3), Packet::default()];
    let bytes = sent.each_ref().map(|packet| encode(packet).unwrap()).concat();
    for size in 1..=bytes.len() {
        let chunks = bytes.chunks(size).map(|chunk| Ok(Bytes::copy_from_slice(chunk)));
        let received = received(chunks.collect()).await;
        assert_eq!(Vec::from_iter(received.into_iter().map(Result::unwrap)), sent);
    }
}

#[test]
fn a_large_packet_leaves_no_buffer_behind() {
    let [large, small] = [packet(2 << 20), packet(100)].map(|packet| encode(&packet).unwrap());
    let mut chunk = Bytes::from([&large, &small[..50]].concat());
    let mut decoder = Decoder::default();
    assert!(decoder.decode(&mut chunk).unwrap().is_some());
    assert_eq!(decoder.message.capacity(), 0);
    assert!(decoder.decode(&mut chunk).unwrap().is_none());
    assert_eq!(decoder.message.capacity(), small.len() - PREFIX);
    let length = large.len();
    assert_eq!(large.try_into_mut().unwrap().capacity(), length);
}

#[tokio::test]
async fn a_malformed_stream_ends_the_link_with_its_cause() {
    let good = encode(&packet(10)).unwrap();
    for (bad, cause) in [
        (&[1, 0, 0, 0, 0][..], "compression flag"),
        (&[0, 255, 255, 255, 255], "exceeds the limit"),
        (&[0, 0, 0, 0, 1, 255], "failed to decode"),
        (&good[..3], "ended within a packet"),
        (&good[..8], "ended within a packet"),
    ] {
        let received = received(vec![Ok(good.clone()), Ok(Bytes::copy_from_slice(bad))]).await;
        let [Ok(_), Err(error)] = &received[..] else { panic!("{received:?}") };
        assert_eq!(error.kind(), Kind::Unavailable);
        assert!(error.to_string().contains(cause), "{error}");
    }
    assert_eq!(encode(&packet(MAX_PACKET_BYTES)).unwrap_err().code(), Code::OutOfRange);
}

#[tokio::test]
async fn trailers_end_a_response_with_their_status() {
    let (mut outgoing, mut body) = response_body();
    outgoing.feed(stream::iter([packet(5).into()]).boxed()).await.unwrap();
    drop(outgoing);
    let mut frames = stream::poll_fn(|context| Pin::new(&mut body).poll_frame(context));
    assert!(frames.next().await.unwrap().unwrap().is_data());
    let trailers = frames.next().await.unwrap().unwrap().into_trailers().unwrap();
    assert_eq!(Status::from_header_map(&trailers).unwrap().code(), Code::Ok);
    let body = super::body(Some(trailers)).1;
    assert!(packets(body).next().await.is_none());

    let mut trailers = HeaderMap::new();
    Status::unavailable("the node is closing").add_header(&mut trailers).unwrap();
    let body = super::body(Some(trailers)).1;
    let error = packets(body).next().await.unwrap().unwrap_err();
    assert!(error.to_string().contains("the node is closing"), "{error}");
}

#[tokio::test]
async fn malformed_status_details_are_ignored() {
    let mut trailers = HeaderMap::new();
    Status::unavailable("the node is closing").add_header(&mut trailers).unwrap();
    trailers.insert(Status::GRPC_STATUS_DETAILS, HeaderValue::from_static("not base64!"));
    let body = body(Some(trailers)).1;
    let error = packets(body).next().await.unwrap().unwrap_err();
    assert!(error.to_string().contains("the node is closing"), "{error}");
}
