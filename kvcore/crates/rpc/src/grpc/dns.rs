//! Host name resolution.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use hyper_util::client::legacy::connect::dns::Name;
use kvcore_types::{Error, Kind};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tonic::codegen::Service;

/// How long a caller waits for a lookup, if the name's previous result is known.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// At this many names, the previous results are discarded.
const MAX_NAMES: usize = 1024;

/// The host of a `host:port`.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

type LookupResult = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// Runs the system resolver on a dedicated thread per name; concurrent lookups of a name share it. A lookup can take
/// 30 s and cannot be interrupted, so on one of the runtime's threads it would block shutdown.
///
/// Each use starts a lookup. If that is slow, the caller gets the previous result, and the next caller the new one. So
/// lookups that outlast every timeout delay only the first use of a name.
#[derive(Clone, Default)]
pub struct Resolver {
    in_flight: Arc<Mutex<HashMap<String, Shared<oneshot::Receiver<LookupResult>>>>>,
    previous: Arc<Mutex<HashMap<String, LookupResult>>>,
    /// How often each name with several addresses was dialed. Each dial begins with the next address.
    dials: Arc<Mutex<HashMap<String, usize>>>,
    /// The answer for every name, if set.
    fixed: Option<IpAddr>,
}

impl Resolver {
    /// A resolver that always returns `ip`.
    pub(crate) fn fixed(ip: IpAddr) -> Resolver {
        Resolver { fixed: Some(ip), ..Resolver::default() }
    }

    /// All addresses of a host, with port 0.
    pub async fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Some(ip) = self.fixed {
            return Ok(vec![(ip, 0).into()]);
        }
        let system = |name: &str| (name, 0).to_socket_addrs().map(Iterator::collect);
        self.clone().look_up(host.to_owned(), system).await.map(Iterator::collect)
    }

    /// Whether the first lookup of the host of a `host:port` is still running.
    pub(crate) fn is_pending(&self, address: &str) -> bool {
        let running = self.in_flight.lock().contains_key(host(address));
        running && !self.previous.lock().contains_key(host(address))
    }

    /// The error for a dial that has timed out.
    pub(crate) fn timed_out(&self, address: &str) -> Error {
        match self.is_pending(address) {
            true => Error::slow_lookup(),
            false => Error::new(Kind::Unavailable, "timed out waiting for the peer"),
        }
    }

    fn remember(&self, name: &str, found: &LookupResult) {
        let mut previous = self.previous.lock();
        if previous.len() >= MAX_NAMES {
            previous.clear();
        }
        previous.insert(name.to_owned(), found.clone());
    }

    async fn look_up(
        self,
        name: String,
        system: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<vec::IntoIter<SocketAddr>> {
        let found = match self.in_flight.lock().entry(name.clone()) {
            Entry::Occupied(pending) => pending.get().clone(),
            Entry::Vacant(free) => {
                let (sender, found) = oneshot::channel();
                let resolver = self.clone();
                let name = name.clone();
                let look_up = move || {
                    kvcore_runtime::os::block_signals();
                    let found = system(&name).map_err(Arc::new);
                    resolver.remember(&name, &found);
                    resolver.in_flight.lock().remove(&name);
                    // The receivers are gone if the dial timed out.
                    drop(sender.send(found));
                };
                std::thread::Builder::new().name("distkv-names".into()).spawn(look_up)?;
                free.insert(found.shared()).clone()
            }
        };
        let previous = self.previous.lock().get(&name).cloned();
        let found = match previous {
            Some(previous) => {
                tokio::time::timeout(REFRESH_TIMEOUT, found).await.unwrap_or(Ok(previous))
            }
            None => found.await,
        };
        let Ok(found) = found else {
            self.in_flight.lock().remove(&name);
            return Err(io::Error::other("the DNS lookup panicked"));
        };
        found.map(Vec::into_iter).map_err(|error| io::Error::new(error.kind(), error))
    }
}

impl Service<Name> for Resolver {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolver = self.clone();
        Box::pin(async move {
            let mut found = resolver.resolve(name.as_str()).await?;
            if let count @ 2.. = found.len() {
                let mut dials = resolver.dials.lock();
                let dial_count = dials.entry(name.to_string()).or_default();
                found.rotate_left(*dial_count % count);
                *dial_count = dial_count.wrapping_add(1);
            }
            Ok(found.into_iter())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn concurrent_lookups_of_a_name_are_coalesced() {
        let resolver = Resolver::default();
        let (answer, answers) = mpsc::channel();
        let blocking = move |_: &str| answers.recv().unwrap();
        let mut first = resolver.clone().look_up("host".into(), blocking).boxed();
        assert!(first.as_mut().now_or_never().is_none());
        let mut second =
            resolver.clone().look_up("host".into(), |_| panic!("duplicate lookup")).boxed();
        assert!(second.as_mut().now_or_never().is_none());
        // The first caller times out.
        drop(first);
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        answer.send(Ok(vec![address])).unwrap();
        assert_eq!(second.await.unwrap().collect::<Vec<_>>(), [address]);

        let not_found = |_: &str| Err(io::Error::new(io::ErrorKind::NotFound, "no such host"));
        let error = resolver.look_up("host".into(), not_found).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.to_string()),
            (io::ErrorKind::NotFound, "no such host".into())
        );
    }
}
