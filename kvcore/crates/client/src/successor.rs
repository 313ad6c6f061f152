//! Replaces a client whose node has joined a recovered cluster.
//!
//! A client belongs to one cluster, because its session, partitions, cache and watches mean nothing in another. New calls
//! go to its successor. The calls and handles of the old client end with `WrongCluster`, or with `Timeout` if an attempt may
//! have been applied.

use futures::future::BoxFuture;

use super::operations::AsyncClient;

impl AsyncClient {
    /// This client, or the last of those that have replaced it.
    #[inline]
    pub fn latest(&self) -> &AsyncClient {
        let mut latest = self;
        while let Some(successor) = latest.background.successor() {
            latest = successor;
        }
        latest
    }

    /// Replaces the latest client, and returns true. If that is closed, it closes `successor` instead.
    pub fn replace(&self, successor: AsyncClient) -> bool {
        let is_open = self.latest().background.set_successor(successor.clone());
        if is_open {
            tracing::info!("the client continues in the recovered cluster");
        } else {
            successor.close();
        }
        is_open
    }

    /// Runs a task that replaces this client, until it is closed. To be called inside the runtime.
    pub fn spawn_follower(&self, task: BoxFuture<'static, ()>) {
        self.background.spawn(task);
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.background.successor().is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use futures::FutureExt;
    use kvcore_rpc::message::request;
    use kvcore_rpc::{Answer, Caller, Handler, Peer};
    use kvcore_types::Limits;
    use kvcore_types::clock::frozen;
    use kvcore_types::{Error, Kind};

    use super::*;
    use crate::RoutingMode;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Counts its requests, and fails each with the same kind.
    struct Failing(Kind, AtomicUsize);

    impl Handler for Failing {
        fn handle(&self, _: &Arc<Caller>, _: request::Body, _: Duration) -> Answer {
            self.1.fetch_add(1, Ordering::Relaxed);
            std::future::ready(Err(Error::new(self.0, "no"))).boxed()
        }
    }

    fn failing_client(kind: Kind) -> (AsyncClient, Arc<Failing>) {
        let node = Arc::new(Failing(kind, AtomicUsize::new(0)));
        let routing = RoutingMode::Here(Peer::local(node.clone(), Arc::default()));
        (AsyncClient::new(routing, Limits::default(), frozen::environment()), node)
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_in_flight_ends_without_reaching_the_successor() {
        for (attempts, outcome) in
            [(Kind::Unavailable, Kind::WrongCluster), (Kind::Timeout, Kind::Timeout)]
        {
            let (client, old_node) = failing_client(attempts);
            let (successor, new_node) = failing_client(Kind::Conflict);
            let replace = async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                assert!(client.replace(successor));
                old_node.1.load(Ordering::Relaxed)
            };
            let (deleted, sent) = tokio::join!(client.delete("key".into(), None, TIMEOUT), replace);
            assert_eq!(deleted.unwrap_err().kind(), outcome);
            assert_eq!(old_node.1.load(Ordering::Relaxed), sent);
            assert_eq!(new_node.1.load(Ordering::Relaxed), 0);
            let later = client.latest().delete("key".into(), None, TIMEOUT).await;
            assert_eq!(later.unwrap_err().kind(), Kind::Conflict);
        }
    }

    #[tokio::test]
    async fn a_close_includes_the_successor() {
        let client = || failing_client(Kind::Conflict).0;
        let first = client();
        assert!(first.replace(client()));
        first.close();
        assert!(!first.replace(client()));
    }
}
