//! Host name resolution.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::vec;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tonic::codegen::Service;

/// What a name was found to be; whoever has asked for it gets it.
type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// Looks names up as the system does, each on a thread of its own. That may take half a minute where nobody
/// answers, and cannot be interrupted; who ends a runtime waits for those of its threads that are at work.
/// Until it is over, whoever asks for the same name waits for the same thread: there is at most one for each.
#[derive(Clone, Default)]
pub(in crate::rpc) struct Names {
    in_flight: Arc<Mutex<HashMap<String, Shared<oneshot::Receiver<Found>>>>>,
    /// How often each name with several addresses was dialed. Each dial begins with the next address.
    dials: Arc<Mutex<HashMap<String, usize>>>,
    /// The answer for every name, if set.
    fixed: Option<IpAddr>,
}

impl Names {
    /// A resolver that leads to one address.
    pub(in crate::rpc) fn fixed(ip: IpAddr) -> Names {
        Names { fixed: Some(ip), ..Names::default() }
    }

    /// All addresses of a host, with port 0.
    pub(in crate::rpc) async fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Some(ip) = self.fixed {
            return Ok(vec![(ip, 0).into()]);
        }
        let system = |name: &str| (name, 0).to_socket_addrs().map(Iterator::collect);
        self.clone().look_up(host.to_owned(), system).await.map(Iterator::collect)
    }

    async fn look_up(
        self,
        name: String,
        system: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<vec::IntoIter<SocketAddr>> {
        let found = match self.in_flight.lock().entry(name.clone()) {
            Entry::Occupied(under_way) => under_way.get().clone(),
            Entry::Vacant(free) => {
                let (tell, found) = oneshot::channel();
                let (names, name) = (self.clone(), name.clone());
                let look_up = move || {
                    let found = system(&name).map_err(Arc::new);
                    names.in_flight.lock().remove(&name);
                    // Nobody waits any more if the time for the connection is up.
                    drop(tell.send(found));
                };
                std::thread::Builder::new().name("distkv-names".into()).spawn(look_up)?;
                free.insert(found.shared()).clone()
            }
        };
        let Ok(found) = found.await else {
            self.in_flight.lock().remove(&name);
            return Err(io::Error::other("the DNS lookup panicked"));
        };
        found.map(Vec::into_iter).map_err(|error| io::Error::new(error.kind(), error))
    }
}

impl Service<Name> for Names {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let names = self.clone();
        Box::pin(async move {
            let mut found = names.resolve(name.as_str()).await?;
            if let count @ 2.. = found.len() {
                let mut dials = names.dials.lock();
                let turn = dials.entry(name.to_string()).or_default();
                found.rotate_left(*turn % count);
                *turn = turn.wrapping_add(1);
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
    async fn a_name_is_looked_up_once_at_a_time() {
        let names = Names::default();
        let (answer, answers) = mpsc::channel();
        let silent = move |_: &str| answers.recv().unwrap();
        let mut first = names.clone().look_up("host".into(), silent).boxed();
        assert!(first.as_mut().now_or_never().is_none());
        let mut second =
            names.clone().look_up("host".into(), |_| panic!("one is under way")).boxed();
        assert!(second.as_mut().now_or_never().is_none());
        // The first has no more time.
        drop(first);
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        answer.send(Ok(vec![address])).unwrap();
        assert_eq!(second.await.unwrap().collect::<Vec<_>>(), [address]);

        let gone = |_: &str| Err(io::Error::new(io::ErrorKind::NotFound, "no such host"));
        let error = names.look_up("host".into(), gone).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.to_string()),
            (io::ErrorKind::NotFound, "no such host".into())
        );
    }
}
