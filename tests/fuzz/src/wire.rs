//! Fuzzes the decoding of network packets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{
    Execute, Executed, Frame, Packet, Ping, Pong, Reply, Request, executed, frame, read_result,
    reply, request,
};
use kvcore_rpc::{Answer, Caller, Handler, Identity, convert, fuzzing};
use kvcore_state::metadata::{Change, Decision};
use kvcore_types::{ClusterId, Command, Epoch, Error, Kind, NodeId, Outcome, Result};

/// The wall clock, in milliseconds since 1970.
const NOW: u64 = 1_800_000_000_000;

/// Checks that packets, and the core types decoded from them, round-trip. After any packet, a connection must either
/// still respond or be closed.
pub fn wire(input: &[u8]) {
    stream(input);
    let within_limit = fuzzing::is_within_list_limit(input);
    let packet = match fuzzing::decode(Bytes::copy_from_slice(input)) {
        Ok(packet) => packet,
        Err(error) => return assert_eq!(error.kind(), Kind::Unavailable),
    };
    assert!(within_limit, "a valid packet is refused");
    let written = fuzzing::encode(&packet);
    assert_eq!(fuzzing::decode(written).unwrap(), packet);
    check_handshake(&packet);
    for frame in packet.frames.clone() {
        match frame.body {
            Some(frame::Body::Request(Request { body: Some(request), .. })) => {
                let kind = decode_request(request).err().map(|error| error.kind());
                assert_ne!(kind, Some(Kind::Internal), "a bad request caused an internal error");
            }
            Some(frame::Body::Reply(Reply { body: Some(reply) })) => drop(decode_reply(reply)),
            Some(frame::Body::Failure(failure)) => {
                let error = convert::error(failure);
                let again = convert::error(convert::failure(&error));
                assert_eq!((again.kind(), again.revision()), (error.kind(), error.revision()));
                assert_eq!(again.reason(), error.reason());
            }
            _ => {}
        }
    }
    let calls = packet.frames.iter().map(|frame| frame.call);
    let free = (1..).find(|call| !calls.clone().any(|taken| taken == *call)).unwrap();
    let ends = packet.frames.iter().any(|frame| matches!(frame.body, Some(frame::Body::Hello(_))));
    let ping = Request { relay_to: 0, timeout_ms: 60_000, body: Some(Ping::default().into()) };
    let last = Frame { call: free, body: Some(frame::Body::Request(ping)) };
    let response = fuzzing::run_link(Arc::new(DecodingHandler), vec![packet], last).unwrap();
    let expected = frame::Body::Reply(Reply { body: Some(Pong::default().into()) });
    assert_eq!(response, (!ends).then_some(expected));
}

/// A stream of a well-framed message and arbitrary bytes decodes the same in chunks of any size.
fn stream(input: &[u8]) {
    let length = u32::try_from(input.len()).unwrap().to_be_bytes();
    let message = fuzzing::decode(Bytes::copy_from_slice(input)).ok();
    let framed = [&[0], &length[..], input, input].concat();
    assert_eq!(fuzzing::decode_stream(&framed, usize::MAX).0.first(), message.as_ref());
    for stream in [input, &framed] {
        let [whole, chunked] = [usize::MAX, 1 + input.len() % 11].map(|size| {
            let (packets, error) = fuzzing::decode_stream(stream, size);
            (packets, error.map(|error| error.to_string()))
        });
        assert_eq!(whole, chunked);
    }
}

fn check_handshake(packet: &Packet) {
    let local = Identity {
        node: Some(NodeId(1)),
        cluster: Some(ClusterId(1)),
        address: "127.0.0.1:7400".into(),
    };
    match fuzzing::check_handshake(&local, packet.clone(), NOW) {
        Ok(caller) => assert!(caller.cluster.is_none_or(|remote| remote == ClusterId(1))),
        // The peer may reject the handshake with any error kind.
        Err(error) => assert!(!error.message().contains("panicked"), "{error}"),
    }
}

/// Responds to pings. Decodes other requests, then fails them.
struct DecodingHandler;

impl Handler for DecodingHandler {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let response = match request {
            request::Body::Ping(_) => Ok(Pong::default().into()),
            request => {
                decode_request(request).and(Err(Error::new(Kind::Unsupported, "no handler")))
            }
        };
        Box::pin(std::future::ready(response))
    }
}

/// Runs the stateless part of request decoding.
fn decode_request(request: request::Body) -> Result<()> {
    match request {
        request::Body::Execute(execute) => {
            let command = Command::try_from(execute)?;
            assert_eq!(Command::try_from(Execute::from(command.clone())).unwrap(), command);
            Ok(())
        }
        request::Body::Propose(propose) => Change::decode(&propose.command).map(drop),
        request::Body::Join(join) => {
            convert::required(convert::node_id(join.node), "node").map(drop)
        }
        request => kvcore_raft::fuzzing::read(request),
    }
}

/// Decodes a reply as a client does.
fn decode_reply(reply: reply::Body) -> Result<()> {
    match reply {
        reply::Body::Executed(Executed {
            result: Some(executed::Result::ReadResults(all)),
            ..
        }) => {
            for read in all.results {
                if let Some(read_result::Result::Page(packed)) = read.result {
                    assert_eq!(convert::pack(&convert::unpack(&packed)?), packed);
                }
            }
            Ok(())
        }
        reply::Body::Executed(executed) => {
            let outcome = Outcome::try_from(executed)?;
            let again = convert::executed(outcome.clone(), Epoch(1)).unwrap();
            assert_eq!(Outcome::try_from(again).unwrap(), outcome);
            Ok(())
        }
        reply::Body::Routes(routes) => convert::cluster_id(&routes.cluster).map(drop),
        reply::Body::Proposed(proposed) => Decision::decode(&proposed.outcome).map(drop),
        other => Pong::try_from(other).map(drop),
    }
}
