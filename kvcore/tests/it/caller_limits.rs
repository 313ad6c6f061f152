//! A caller that uses up its share of a limit is refused, and other callers are served.

use futures::future::join_all;
use kvcore::api::{Change, Kind, NodeConfig, Permission, WatchOptions};
use kvcore_rpc::message::coordination_client::CoordinationClient;
use kvcore_rpc::message::watch_request::Target;
use kvcore_rpc::message::{WatchRequest, WatchResponse};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::cluster::{Cluster, block_on, long_timeout, timeout_ms};
use crate::tls_cluster::TlsCluster;

const KEYS: usize = 500;

/// A node with 5 MB of keys and a quota of 24 MiB.
fn filled() -> Cluster {
    let mut config = NodeConfig::default();
    config.storage.memory_limit = 64 << 20;
    let cluster = Cluster::start_with_config(&config, 1, 4, false);
    let puts = (0..KEYS)
        .map(|n| Change::Put { key: format!("k{n:03}").into(), value: vec![0; 10_000].into() });
    cluster.client(0).commit(Vec::new(), puts.collect(), long_timeout()).wait().unwrap();
    cluster
}

/// A connection that buffers 1 MiB of each stream, so that an unread listing stalls with pages of full size.
async fn connect(cluster: &Cluster) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", cluster.node(0).address())).unwrap();
    endpoint
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(1 << 30)
        .connect()
        .await
        .unwrap()
}

async fn watch(channel: &Channel) -> Result<Streaming<WatchResponse>, Status> {
    let request = WatchRequest {
        target: Some(Target::Prefix("k".into())),
        initial: true,
        ..Default::default()
    };
    Ok(CoordinationClient::new(channel.clone()).watch(request).await?.into_inner())
}

/// Reads a listing, which must be complete and in order unless it fails.
async fn read(stream: Result<Streaming<WatchResponse>, Status>) -> Result<(), Status> {
    let mut stream = stream?;
    let mut keys = Vec::new();
    while let Some(response) = stream.message().await? {
        keys.extend(response.events.into_iter().map(|event| event.key));
        if response.synced {
            break;
        }
    }
    assert_eq!(keys, Vec::from_iter((0..KEYS).map(|n| format!("k{n:03}"))));
    Ok(())
}

#[test]
fn unread_watches_end_at_their_callers_share_and_others_are_served() {
    let cluster = filled();
    block_on(async {
        let heavy = connect(&cluster).await;
        let light = connect(&cluster).await;
        let mut unread = Vec::new();
        // One caller's listings run in turn, so this one ends after the earlier ones have stalled.
        let refusal = loop {
            assert!(unread.len() < 200, "unread watches are not limited");
            unread.extend(join_all((0..8).map(|_| watch(&heavy))).await);
            if let Err(refusal) = read(watch(&heavy).await).await {
                break refusal;
            }
        };
        assert_eq!(refusal.code(), Code::ResourceExhausted);
        read(watch(&light).await).await.unwrap();
        unread.truncate(1);
        while read(watch(&heavy).await).await.is_err() {}
        read(unread.remove(0)).await.unwrap();
    });
    cluster.close();
}

#[test]
fn a_user_has_one_share_of_the_subscriptions_through_all_nodes() {
    let cluster = TlsCluster::start(2);
    block_on(async {
        let login = cluster.user("heavy", Permission::Read, "").await;
        cluster.user("light", Permission::Read, "").await;
        let key = |n: usize| format!("{n:016256}");
        let heavy =
            [0, 1].map(|node| CoordinationClient::new(cluster.connect(node, &login).channel));
        let watch = async |n: usize| {
            let request =
                WatchRequest { target: Some(Target::Key(key(n).into())), ..Default::default() };
            heavy[n % 2].clone().watch(request).await.map(drop)
        };
        // Each counts 16 KiB, so these take 7 of the 8 MiB.
        for n in 0..448 {
            watch(n).await.unwrap();
        }
        for refused in join_all([448, 449].map(watch)).await {
            assert!(refused.unwrap_err().message().contains("too many different keys"));
        }
        let light = cluster.client(&cluster.nodes[0].address(), "light").await.unwrap();
        light.watch(WatchOptions::key(key(448))).await.unwrap();
    });
}

#[test]
fn the_results_of_closed_clients_do_not_block_other_users() {
    let cluster = TlsCluster::start(1);
    block_on(async {
        let address = cluster.nodes[0].address();
        let mut commits = 0;
        for user in ["heavy", "light"] {
            cluster.user(user, Permission::Write, "").await;
        }
        let commit = async |user, options| {
            let deletes = vec![Change::Delete { key: "k".into() }; 10_000];
            cluster.client(&address, user).await?.commit(Vec::new(), deletes, options).await
        };
        while !commit("heavy", timeout_ms(2000))
            .await
            .is_err_and(|error| error.kind() == Kind::Overloaded)
        {
            commits += 1;
        }
        assert!(commits >= 183, "refused after {commits} commits");
        commit("light", long_timeout()).await.unwrap();
    });
}
