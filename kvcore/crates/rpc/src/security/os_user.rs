//! Finds the OS user at the other end of a local TCP connection.
//!
//! The kernel's socket diagnostics answer in microseconds. Where they are missing or forbidden, the tables in `/proc` are
//! read, which takes milliseconds even when they are empty.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use kvcore_runtime::os::{as_process, query_socket_diagnostics};
use kvcore_runtime::spawn_blocking;
use tokio::sync::Mutex;

/// The type of a request and of its successful reply. This and the layouts below are from `sock_diag(7)`.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const TCP_LISTEN: u8 = 10;
/// An `nlmsghdr` and an `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// An `nlmsghdr` and an `inet_diag_msg`, followed by the offsets of the fields that are used.
const REPLY_BYTES: usize = 88;
const REPLY_TYPE: usize = 4;
const REPLY_STATE: usize = 17;
const REPLY_USER: usize = 80;
const REPLY_INODE: usize = 84;

/// Who holds the other end of a connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum OsUser {
    /// This process's user, or root.
    Trusted,
    /// Any other user.
    Other,
    /// The peer has closed its socket.
    Gone,
    /// The socket is not on this machine, or the system does not list it.
    Unknown,
}

/// The kernel's record of a socket.
#[derive(Debug, PartialEq, Eq)]
struct Socket {
    user: u32,
    inode: u64,
}

impl Socket {
    fn holder(&self, own_user: u32) -> OsUser {
        if self.inode == 0 {
            // A socket that no process holds may be listed under root, whoever opened it.
            OsUser::Gone
        } else if self.user == own_user || self.user == 0 {
            OsUser::Trusted
        } else {
            OsUser::Other
        }
    }
}

/// Finds who holds the socket that is connected from `peer` to `local`. Fails if the tables cannot be opened now, as
/// without a free descriptor.
pub(super) async fn find(
    lookup: &Arc<Mutex<()>>,
    local: SocketAddr,
    peer: SocketAddr,
) -> io::Result<OsUser> {
    let mut found = from_diagnostics(local, peer);
    if found.is_none() {
        let permit = lookup.clone().lock_owned().await;
        let reading = spawn_blocking(move || {
            let _permit = permit;
            from_tables(local, peer)
        });
        found = reading.await.map_err(io::Error::other)??;
    }
    let own_user = as_process(rustix::process::geteuid).as_raw();
    Ok(found.map_or(OsUser::Unknown, |socket| socket.holder(own_user)))
}

fn from_diagnostics(local: SocketAddr, peer: SocketAddr) -> Option<Socket> {
    let mut buffer = [0; REPLY_BYTES];
    let length = query_socket_diagnostics(&request(local, peer), &mut buffer).ok()?;
    let reply = buffer.get(..length)?;
    let reply_type = u16::from_ne_bytes(field(reply, REPLY_TYPE)?);
    // Without such a connection, the kernel describes a listener at the peer's address, if there is one.
    if reply_type != SOCK_DIAG_BY_FAMILY || *reply.get(REPLY_STATE)? == TCP_LISTEN {
        return None;
    }
    Some(Socket {
        user: u32::from_ne_bytes(field(reply, REPLY_USER)?),
        inode: u32::from_ne_bytes(field(reply, REPLY_INODE)?).into(),
    })
}

fn field<const N: usize>(reply: &[u8], offset: usize) -> Option<[u8; N]> {
    reply.get(offset..)?.first_chunk().copied()
}

/// A request for the one socket that is connected from `peer` to `local`.
fn request(local: SocketAddr, peer: SocketAddr) -> Vec<u8> {
    let family = if peer.ip().to_canonical().is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut request = Vec::new();
    request.extend(REQUEST_BYTES.to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    // No sequence number or sender.
    request.extend([0u8; 8]);
    // No extensions, and padding.
    request.extend([family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    // Any state.
    request.extend([0xffu8; 4]);
    request.extend(peer.port().to_be_bytes());
    request.extend(local.port().to_be_bytes());
    for address in [peer, local] {
        let mut octets = match address.ip().to_canonical() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        octets.resize(16, 0);
        request.extend(octets);
    }
    // No interface, and any cookie.
    request.extend([0u8; 4]);
    request.extend([0xffu8; 8]);
    request
}

/// Blocks.
fn from_tables(local: SocketAddr, peer: SocketAddr) -> io::Result<Option<Socket>> {
    // A table is not read atomically and may skip a row.
    let mut tables = ["tcp", "tcp6"].into_iter().cycle().take(6);
    tables.find_map(|table| from_table(table, local, peer).transpose()).transpose()
}

fn from_table(table: &str, local: SocketAddr, peer: SocketAddr) -> io::Result<Option<Socket>> {
    let column = |address: SocketAddr| {
        let octets = match address.ip().to_canonical() {
            IpAddr::V4(ip) if table == "tcp" => ip.octets().to_vec(),
            IpAddr::V4(ip) => ip.to_ipv6_mapped().octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        let words =
            octets.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
        format!("{}:{:04X}", words.collect::<String>(), address.port())
    };
    let wanted = format!(" {} {} ", column(peer), column(local));
    let rows = match File::open(format!("/proc/self/net/{table}")) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
            ) =>
        {
            return Ok(None);
        }
        file => BufReader::new(file?).lines(),
    };
    let row = rows.map_while(Result::ok).find(|row| row.contains(&wanted));
    Ok(row.as_deref().and_then(parse_row))
}

fn parse_row(row: &str) -> Option<Socket> {
    let column = |index| row.split_whitespace().nth(index);
    Some(Socket { user: column(7)?.parse().ok()?, inode: column(9)?.parse().ok()? })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;

    use super::*;

    #[test]
    fn only_the_own_user_and_root_are_trusted() {
        for (user, inode, expected) in [
            (1000, 7, OsUser::Trusted),
            (0, 7, OsUser::Trusted),
            (1001, 7, OsUser::Other),
            (0, 0, OsUser::Gone),
        ] {
            assert_eq!(Socket { user, inode }.holder(1000), expected, "user {user}");
        }
    }

    #[test]
    fn both_sources_describe_the_socket_of_the_peer() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        let status = rustix::fs::fstat(client.as_fd()).unwrap();
        let expected = Some(Socket { user: status.st_uid, inode: status.st_ino });
        assert_eq!(from_diagnostics(local, peer), expected);
        assert_eq!(from_tables(local, peer).unwrap(), expected);
    }

    #[tokio::test]
    async fn a_listener_at_the_address_of_a_peer_is_not_that_peer() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [local, peer] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        assert_eq!(find(&Arc::default(), local, peer).await.unwrap(), OsUser::Unknown);
    }
}
