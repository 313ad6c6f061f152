//! The syntax of the addresses in options.

use std::net::SocketAddr;

use crate::error::{Error, Result};

/// Parses the value of an option that names an address to listen on.
pub fn listen_address(name: &str, address: &str) -> Result<SocketAddr> {
    let text = address.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
    let text = text.as_deref().unwrap_or(address);
    text.parse().map_err(|_| {
        Error::invalid_argument("listen address does not parse")
            .with(name, address)
            .with("expected", "IP:PORT")
    })
}

/// Whether the host of a valid `host:port` is a name that may stand for several nodes.
pub fn is_dns_name(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:")
}

/// Checks that an address is `host:port`: the host may be a name, the port is 1 to 65535.
///
/// # Errors
/// `InvalidArgument` naming the address.
pub fn check_address(address: &str) -> Result<()> {
    let bad = || {
        Error::invalid_argument("address does not parse")
            .with("address", address)
            .with("expected", "HOST:PORT")
    };
    if let Ok(socket) = address.parse::<SocketAddr>() {
        return if socket.port() == 0 { Err(bad()) } else { Ok(()) };
    }
    let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
    let port: u16 = port.parse().map_err(|_| bad())?;
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.' || c == '_';
    if port == 0 || host.is_empty() || !host.chars().all(is_host_char) {
        return Err(bad());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn addresses_are_host_and_port() {
        for good in ["127.0.0.1:7400", "[::1]:7400", "node-1.example:80", "localhost:1"] {
            check_address(good).unwrap();
        }
        for bad in ["", "7400", "host", "host:", "host:0", "host:x", ":1", "a b:1", "127.0.0.1:0"] {
            assert_eq!(check_address(bad).unwrap_err().kind(), Kind::InvalidArgument, "{bad}");
        }
    }
}
