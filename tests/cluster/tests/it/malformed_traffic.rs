//! Malformed traffic on a node's port does not affect its clients.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use cluster::{Cluster, Load, Plan, TestEnv, connect, eventually};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The HTTP/2 connection preface (RFC 9113, section 3.4).
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[test]
fn malformed_and_idle_connections_do_not_affect_clients() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    let load = Load::start(cluster.default_client(), Plan::endless("garbage"));
    load.wait_for_more(100, TIMEOUT);

    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    for address in &addresses {
        for seed in 1..=10 {
            send(address, &noise(seed, 4096));
            send(address, &[HTTP2, &noise(seed, 4096)].concat());
        }
        send(address, b"GET / HTTP/1.1\r\nHost: here\r\n\r\n");
        send(address, b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03");
        // A frame header with the maximum length and no payload.
        send(address, &[HTTP2, b"\xff\xff\xff\x00\x00\x00\x00\x00\x01"].concat());
    }
    load.wait_for_more(100, TIMEOUT);

    let half_open: Vec<_> = addresses.iter().map(|address| half_open(address)).collect();
    load.wait_for_more(100, TIMEOUT);

    let idle: Vec<_> =
        (0..200).map(|_| TcpStream::connect(&addresses[0]).expect("a connection")).collect();
    load.wait_for_more(100, TIMEOUT);
    eventually(TIMEOUT, "a new client to be served beside 200 idle connections", || {
        connect(&addresses[0]).and_then(|client| client.status().wait())
    });
    drop((idle, half_open));

    load.wait_for_more(100, TIMEOUT);
    let write_log = load.stop();
    assert!(write_log.failed.is_empty(), "the load had errors: {:?}", write_log.failed);
    assert!(cluster.nodes.iter_mut().all(|node| node.is_running()), "a node is gone");
    write_log.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
    cluster.wait_settled();
}

/// Sends bytes and waits briefly for a response or a close. The response is ignored.
fn send(address: &str, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    stream.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    stream.set_write_timeout(Some(Duration::from_secs(5))).unwrap();
    // The node may close the connection during the write.
    drop(stream.write_all(bytes));
    drop(stream.read(&mut [0; 1024]));
}

/// A connection that sends a partial preface and shuts down only its write side.
fn half_open(address: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    stream.write_all(HTTP2.split_at(10).0).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    stream
}

/// Noise that is the same in every run (xorshift64; Marsaglia, 2003).
fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[0]
    };
    std::iter::repeat_with(next).take(bytes).collect()
}
