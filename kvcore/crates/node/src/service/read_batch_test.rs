//! Tests of the node's side of read batches.

use futures::FutureExt;
use kvcore_client::{AsyncClient, RoutingMode};
use kvcore_rpc::message::execute;
use kvcore_rpc::{Identity, Peer, Pool};
use kvcore_types::Limits;

use super::*;
use crate::service::dispatch::tests::{start_node, test_env};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn send_batch(peer: &Peer, batch: message::ReadBatch) -> Result<Vec<Option<Answer>>> {
    let operation = Some(execute::Operation::ReadBatch(batch));
    let execute = message::Execute { operation, ..message::Execute::default() };
    let executed: message::Executed = peer.call(execute.into(), TIMEOUT).await?.try_into()?;
    let Some(executed::Result::ReadResults(all)) = executed.result else { panic!("{executed:?}") };
    Ok(all.results.into_iter().map(|read| read.result).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_answered_in_order_and_within_its_limits() {
    let node = start_node(2, &[]).await;
    let pool = Pool::new(Identity::default(), None, &Limits::default(), test_env());
    let peer = pool.address_peer(node.address());
    let client = AsyncClient::new(RoutingMode::Here(peer.clone()), Limits::default(), test_env());
    let large = Bytes::from(vec![7; BATCH_BYTES * 2 / 5]);
    for (key, value) in [("a", "1".into()), ("b", "2".into()), ("large", large)] {
        client.put(key.into(), value, None, TIMEOUT).await.unwrap();
    }
    let of_keys = |keys: &[&'static str]| message::ReadBatch {
        keys: keys.iter().map(|key| Bytes::from(*key)).collect(),
        ..message::ReadBatch::default()
    };
    let scan = |partition| message::Scan {
        partition,
        end: Some("c".into()),
        pairs: 10,
        bytes: 1000,
        ..message::Scan::default()
    };

    let batch =
        message::ReadBatch { scans: vec![scan(0), scan(1)], ..of_keys(&["b", "none", "a"]) };
    let mut values = Vec::new();
    let mut scanned = Vec::new();
    for answer in send_batch(&peer, batch).await.unwrap() {
        match answer.unwrap() {
            Answer::Value(value) => values.push(value.found.then_some(value.value)),
            Answer::Page(page) => scanned.extend(convert::unpack(&page).unwrap().pairs),
        }
    }
    assert_eq!(values, [Some("2".into()), None, Some("1".into())]);
    let scanned: BTreeSet<_> = scanned.into_iter().map(|pair| (pair.key, pair.value)).collect();
    assert_eq!(scanned, [("a".into(), "1".into()), ("b".into(), "2".into())].into());

    let answers = send_batch(&peer, of_keys(&["large"; 4])).await.unwrap();
    assert!(answers.iter().map(Option::is_some).eq([true, true, false, false]));

    for (batch, kind) in [
        (of_keys(&["a"; limits::READ_BATCH + 1]), Kind::TooLarge),
        (of_keys(&["a", ""]), Kind::InvalidArgument),
        (message::ReadBatch { scans: vec![scan(16_384)], ..of_keys(&[]) }, Kind::InvalidArgument),
        // A split unknown to this node could have created it.
        (message::ReadBatch { scans: vec![scan(2)], ..of_keys(&[]) }, Kind::Unavailable),
        (message::ReadBatch { consistency: 9, ..of_keys(&["a"]) }, Kind::Unsupported),
    ] {
        assert_eq!(send_batch(&peer, batch).await.unwrap_err().kind(), kind);
    }
    pool.close().await;
    node.stop().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_partition_delays_the_others_only_briefly() {
    let ms = Duration::from_millis;
    let margin = SLOW_PARTITION.as_millis() as u64;
    for (delays, expected, took) in [
        (vec![1, 2, 60_000], vec![1, 2], 1 + margin),
        // The margin grows with the round-trip time.
        (vec![300, 500, 700], vec![300, 500], 600),
        // The reads of a partition that has failed are waiting to be sent elsewhere.
        (vec![0, 60_000], vec![], margin),
    ] {
        let started = Instant::now();
        let confirmation =
            |delay| tokio::time::sleep(ms(delay)).map(move |()| (delay > 0).then_some(delay));
        assert_eq!(without_slow(delays.into_iter().map(confirmation).collect()).await, expected);
        assert_eq!(started.elapsed(), ms(took));
    }
}
