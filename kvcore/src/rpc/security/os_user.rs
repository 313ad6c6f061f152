//! Finds the OS user of a local TCP client in the kernel's socket tables. An unlisted socket is refused.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::sync::Mutex;

use crate::tasks::spawn_blocking;
use crate::types::os::as_process;

/// Whether the socket that connected from `peer` to `local` belongs to this process's user. Fails if the tables
/// cannot be opened now, as without a free descriptor.
pub(super) async fn is_same(
    lookup: Arc<Mutex<()>>,
    local: SocketAddr,
    peer: SocketAddr,
) -> io::Result<bool> {
    let permit = lookup.lock_owned().await;
    let found = spawn_blocking(move || {
        let _permit = permit;
        // A table is not read atomically and may skip a row.
        let mut tables = ["tcp", "tcp6"].into_iter().cycle().take(6);
        tables.find_map(|table| owner(table, local, peer).transpose()).transpose()
    });
    let owner = found.await.map_err(io::Error::other)??;
    Ok(owner == Some(as_process(rustix::process::geteuid).as_raw()))
}

fn owner(table: &str, local: SocketAddr, peer: SocketAddr) -> io::Result<Option<u32>> {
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
    // Only state 01, established: a socket that was closed is listed under user 0.
    let wanted = format!(" {} {} 01 ", column(peer), column(local));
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
    Ok(row.and_then(|row| row.split_whitespace().nth(7)?.parse().ok()))
}
