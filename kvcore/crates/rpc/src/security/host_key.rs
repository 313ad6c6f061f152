//! Authenticates the host of a shared store and a participant to each other, by a key in a file that only their OS user can read.
//!
//! The exchange precedes HTTP/2. The client sends [`MARKER`] and a nonce, the host a nonce and its proof, and the client its
//! proof. A proof is an HMAC of the sender's role, both nonces and both socket addresses, so it cannot be replayed or relayed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ring::hmac;
use ring::rand::{SystemRandom, generate};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The first byte, which starts neither TLS nor HTTP.
pub(super) const MARKER: u8 = 0xd1;

/// A random number that is new for each host.
#[derive(Clone, Copy)]
pub struct HostKey(pub u128);

/// Reads the published key. A client passes the address that it has dialed, and gets a key only if that is the host's. Blocks.
pub type HostKeys = Arc<dyn Fn(Option<&str>) -> Option<HostKey> + Send + Sync>;

/// The addresses of a connection's client and host.
type Endpoints = (SocketAddr, SocketAddr);

impl HostKey {
    /// A new random key.
    pub fn generate() -> io::Result<HostKey> {
        random().map(HostKey)
    }

    /// The client's side.
    pub(super) async fn connect(
        self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        endpoints: Endpoints,
    ) -> io::Result<()> {
        let nonce = random()?;
        stream.write_all(&[&[MARKER][..], &nonce.to_be_bytes()].concat()).await?;
        let key = self.for_connection([nonce, stream.read_u128().await?], endpoints);
        verify(stream, &key, b"host").await?;
        stream.write_all(hmac::sign(&key, b"client").as_ref()).await
    }

    /// The host's side.
    pub(super) async fn accept(
        self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        endpoints: Endpoints,
    ) -> io::Result<()> {
        let _marker = stream.read_u8().await?;
        let nonce = random()?;
        let key = self.for_connection([stream.read_u128().await?, nonce], endpoints);
        stream
            .write_all(&[&nonce.to_be_bytes(), hmac::sign(&key, b"host").as_ref()].concat())
            .await?;
        verify(stream, &key, b"client").await
    }

    fn for_connection(self, [first, second]: [u128; 2], (client, host): Endpoints) -> hmac::Key {
        let [client, host] = [client, host]
            .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0.to_be_bytes());
        let derived = hmac::sign(&key, format!("{first} {second} {client} {host}").as_bytes());
        hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
    }
}

async fn verify(
    stream: &mut (impl AsyncRead + Unpin),
    key: &hmac::Key,
    role: &[u8],
) -> io::Result<()> {
    let mut proof = [0; 32];
    stream.read_exact(&mut proof).await?;
    hmac::verify(key, role, &proof).map_err(|_| {
        io::Error::new(
            io::ErrorKind::PermissionDenied,
            "the other process does not have the shared store's key",
        )
    })
}

fn random() -> io::Result<u128> {
    let bytes = generate(&SystemRandom::new())
        .map_err(|_| io::Error::other("the system has no random numbers"))?;
    Ok(u128::from_be_bytes(bytes.expose()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(client_port: u16) -> Endpoints {
        (([127, 0, 0, 1], client_port).into(), ([127, 0, 0, 1], 7400).into())
    }

    async fn exchange(key: u128, client_port: u16) -> (bool, bool) {
        let (mut client, mut host) = tokio::io::duplex(128);
        tokio::join!(
            async move { HostKey(key).connect(&mut client, endpoints(client_port)).await.is_ok() },
            async move { HostKey(1).accept(&mut host, endpoints(1)).await.is_ok() },
        )
    }

    #[tokio::test]
    async fn both_sides_need_the_key_and_the_same_connection() {
        assert_eq!(exchange(1, 1).await, (true, true));
        assert_eq!(exchange(2, 1).await, (false, false));
        assert_eq!(exchange(1, 2).await, (false, false));
    }

    #[tokio::test]
    async fn the_host_refuses_its_own_proof() {
        let (mut client, mut host) = tokio::io::duplex(128);
        let echo = async {
            let mut answer = [0; 48];
            client.write_all(&[MARKER; 17]).await.unwrap();
            client.read_exact(&mut answer).await.unwrap();
            client.write_all(&answer[16..]).await.unwrap();
        };
        let (accepted, ()) = tokio::join!(HostKey(1).accept(&mut host, endpoints(1)), echo);
        assert_eq!(accepted.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    }
}
