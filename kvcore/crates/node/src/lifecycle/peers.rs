//! The part of the setting `peers` that needs a running node: this instance's own address, and the warning of a missing probe.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use futures::future::join_all;
use itertools::Itertools;
use kvcore_rpc::{Resolver, answering_probes};
use kvcore_runtime::blocking;
use kvcore_runtime::os::as_process;
use kvcore_types::config::{NodeConfig, listen_address};
use kvcore_types::{Error, Kind, Result};
use tokio::time::Instant;

use super::waiting::{Waiting, warn};
use crate::service::dispatch::Handlers;
use crate::storage::identity::Identity;
use crate::storage::network::recorded_listen;

/// The HTTP port is this far above the node's: 7480 for 7400.
const HTTP_PORT_OFFSET: u16 = 80;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// How long a started instance may go without a readiness probe before it warns.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);
/// Addresses that are reserved for documentation, so the default route leads to them.
const ELSEWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Sets `listen` and `http_listen` for an instance with `peers`, unless they are given.
///
/// # Errors
/// `Unavailable` if the peers have no address by the deadline; `InvalidArgument` if several are on this machine.
pub(super) async fn choose_addresses(
    options: &mut NodeConfig,
    waiting: &Waiting,
    deadline: Instant,
) -> Result<()> {
    if !options.has_peers {
        return Ok(());
    }
    if !options.listen_chosen {
        let given = options.clone();
        let http = blocking(move || Ok(interim_http_address(&given))).await?;
        let finding = Box::pin(own_address(options, waiting, deadline));
        let (own, entries) = answering_probes(http, finding).await?;
        options.listen = own.to_string();
        options.listen_chosen = true;
        // A node must find itself at its entry, which a loopback address would not lead to.
        for (entry, found) in options.join.iter_mut().zip(&entries) {
            if is_loopback_name(found) && !own.ip().is_loopback() {
                *entry = own.to_string();
            }
        }
    }
    let listen = options.listen_address()?;
    let port = listen.port().checked_add(HTTP_PORT_OFFSET).filter(|_| listen.port() != 0);
    let http = port.map(|port| SocketAddr::new(listen.ip(), port).to_string());
    options.http_listen = options.http_listen.take().or(http);
    Ok(())
}

/// Where probes are answered while DNS lists no instance: by default, at the address of the default route. Blocks.
fn interim_http_address(options: &NodeConfig) -> Option<SocketAddr> {
    if let Some(given) = &options.http_listen {
        return listen_address("http_listen", given).ok();
    }
    let (_, port) = split(options.join.first()?)?;
    let ip = ELSEWHERE.into_iter().find_map(source_address)?;
    Some(SocketAddr::new(ip, port.checked_add(HTTP_PORT_OFFSET)?))
}

/// Also returns the addresses of each entry.
async fn own_address(
    options: &NodeConfig,
    waiting: &Waiting,
    deadline: Instant,
) -> Result<(SocketAddr, Vec<Vec<SocketAddr>>)> {
    let resolver = Resolver::default();
    let peers = options.join.join(",");
    loop {
        let entries = join_all(options.join.iter().map(|entry| look_up(&resolver, entry))).await;
        let found = entries.clone();
        let options_now = options.clone();
        let chosen = blocking(move || {
            Ok(choose(&found, source_address)?.or_else(|| as_member(&options_now)))
        });
        if let Some(address) = chosen.await.map_err(|error| error.with("peers", &peers))? {
            return Ok((address, entries));
        }
        if Instant::now() + PAUSE >= deadline {
            let message = "peers has no address that this machine can reach; the name must list every instance, also those that are not ready";
            return Err(Error::new(Kind::Unavailable, message)
                .with("peers", peers)
                .with("start_timeout_ms", options.start_timeout.as_millis()));
        }
        waiting.set(format_args!("DNS to list the instances peers=`{peers}`"));
        tokio::time::sleep(PAUSE).await;
    }
}

/// The addresses of a `host:port`. A slow lookup continues, for a later call.
async fn look_up(resolver: &Resolver, entry: &str) -> Vec<SocketAddr> {
    let Some((host, port)) = split(entry) else { return Vec::new() };
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, resolver.resolve(host)).await;
    found
        .into_iter()
        .flatten()
        .flatten()
        .map(|address| SocketAddr::new(address.ip(), port))
        .collect()
}

fn split(entry: &str) -> Option<(&str, u16)> {
    let (host, port) = entry.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

/// `target` if it belongs to this machine, and otherwise the address from which the machine would send to it. Connecting
/// a UDP socket sends nothing.
fn source_address(target: IpAddr) -> Option<IpAddr> {
    let (any, elsewhere): (IpAddr, _) = match target {
        IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), ELSEWHERE[0]),
        IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), ELSEWHERE[1]),
    };
    let bind = |ip| as_process(|| UdpSocket::bind((ip, 0))).ok();
    // The route to a secondary address starts at the primary one. With `ip_nonlocal_bind`, any address can be bound.
    if bind(target).is_some() && bind(elsewhere).is_none() {
        return Some(target);
    }
    let socket = bind(any)?;
    socket.connect((target, 1)).and_then(|()| socket.local_addr()).ok().map(|address| address.ip())
}

/// `/etc/hosts` often gives the machine's own name a loopback address, which other machines cannot reach.
fn is_loopback_name(found: &[SocketAddr]) -> bool {
    !found.is_empty() && found.iter().all(|address| address.ip().is_loopback())
}

/// This machine's address among those of the entries, or else the one that leads to them. IPv6 is used only if no IPv4
/// address is listed, because all instances must choose alike, and their own records may come in any order.
fn choose(
    entries: &[Vec<SocketAddr>],
    source: impl Fn(IpAddr) -> Option<IpAddr>,
) -> Result<Option<SocketAddr>> {
    let one_machine = entries.iter().all(|addresses| is_loopback_name(addresses));
    let usable =
        entries.iter().flatten().filter(|address| one_machine || !address.ip().is_loopback());
    let mut routed = Vec::from_iter(
        usable.sorted().filter_map(|address| Some((*address, source(address.ip())?))),
    );
    let Some(&(first, leading)) = routed.first() else { return Ok(None) };
    routed.retain(|(peer, source)| {
        peer.is_ipv4() == first.is_ipv4() && (one_machine || peer.ip() == *source)
    });
    let own = Vec::from_iter(routed.into_iter().map(|(peer, _)| peer));
    if !own.iter().map(SocketAddr::port).all_equal() || (one_machine && !own.iter().all_equal()) {
        let cause =
            "several addresses in peers belong to this machine; set listen to this instance's";
        return Err(Error::invalid_argument(cause));
    }
    let own_name = entries
        .iter()
        .find(|addresses| is_loopback_name(addresses))
        .and_then(|addresses| addresses.first());
    let port = own_name.unwrap_or(&first).port();
    Ok(Some(own.first().copied().unwrap_or(SocketAddr::new(leading, port))))
}

/// A member does not wait for DNS: it knows the others, and may have only seconds to drain. Blocks.
fn as_member(options: &NodeConfig) -> Option<SocketAddr> {
    let dir = options.data_dir.as_deref()?;
    Identity::load(dir).ok()??.membership?;
    let recorded = recorded_listen(dir).map(|address| address.ip());
    let ip = recorded.into_iter().chain(ELSEWHERE).find_map(source_address)?;
    Some(SocketAddr::new(ip, split(options.join.first()?)?.1))
}

/// Warns of a missing readiness probe, which only the operator can supply.
pub(super) async fn warn_of_risks(options: &NodeConfig, handlers: &Handlers) {
    tokio::time::sleep(PROBE_TIMEOUT).await;
    if let Some(http) = options.http_listen.as_ref().filter(|_| !handlers.was_probed()) {
        warn(format!(
            "no readiness probe has arrived, so a deploy may stop the next instance before this one has the data; probe http://{http}/servez"
        ))
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a machine with 10.0.0.5 and fd00::5, and with 192.168.0.5 towards that network.
    fn chosen(entries: &[&str]) -> Result<Option<String>> {
        let parse =
            |entry: &&str| entry.split_whitespace().map(|word| word.parse().unwrap()).collect();
        let source = |target: IpAddr| {
            let own = match target.to_string().split(['.', ':']).next()? {
                "10" => "10.0.0.5",
                "192" => "192.168.0.5",
                "fd00" => "fd00::5",
                "127" => "127.0.0.1",
                "" => "::1",
                _ => return None,
            };
            own.parse().ok()
        };
        let entries = Vec::from_iter(entries.iter().map(parse));
        Ok(choose(&entries, source)?.map(|address| address.to_string()))
    }

    #[test]
    fn an_instance_takes_its_listed_address_or_the_one_that_leads_to_its_peers() {
        for (entries, expected) in [
            (&["10.0.0.4:1 10.0.0.5:1 10.0.0.6:1"][..], Some("10.0.0.5:1")),
            (&["10.0.0.4:1"], Some("10.0.0.5:1")),
            (&["10.0.0.4:1", "10.0.0.5:2"], Some("10.0.0.5:2")),
            (&["10.0.0.4:1 192.168.0.5:1"], Some("192.168.0.5:1")),
            (&["[fd00::5]:1 10.0.0.5:1"], Some("10.0.0.5:1")),
            (&["[fd00::4]:1 172.16.0.1:1"], Some("[fd00::5]:1")),
            (&["[fd00::5]:1 [fd00::4]:1 10.0.0.4:1"], Some("10.0.0.5:1")),
            (&["127.0.1.1:2", "10.0.0.6:1"], Some("10.0.0.5:2")),
            (&["[::1]:1 127.0.0.1:1"], Some("127.0.0.1:1")),
            (&["127.0.1.1:1", ""], None),
            (&["172.16.0.1:1"], None),
            (&[""], None),
        ] {
            assert_eq!(chosen(entries).unwrap().as_deref(), expected, "{entries:?}");
        }
    }

    #[test]
    fn several_instances_on_one_machine_need_listen() {
        for entries in [&["10.0.0.5:1", "10.0.0.5:2"][..], &["127.0.0.1:1 127.0.0.2:1"]] {
            assert!(chosen(entries).unwrap_err().message().contains("set listen"));
        }
    }
}
