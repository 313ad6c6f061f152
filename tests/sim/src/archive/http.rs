//! As much of HTTP/1.1 as the object store needs.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use crate::machine;

pub struct Request {
    pub method: String,
    /// Without the query.
    pub path: String,
    pub query: BTreeMap<String, String>,
    /// The names are in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

pub struct Response {
    pub status: u16,
    pub headers: Vec<(&'static str, String)>,
    pub body: Vec<u8>,
}

impl Response {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Response {
        Response { status, headers: Vec::new(), body: body.into() }
    }
}

/// The server's end of a connection.
pub struct Connection(BufReader<Blocking>);

impl Connection {
    pub fn new(stream: TcpStream) -> Connection {
        Connection(BufReader::new(Blocking(stream)))
    }

    /// Fails once the client has closed the connection.
    pub fn receive(&mut self) -> io::Result<Request> {
        let first = self.line()?;
        let (method, rest) = first.split_once(' ').unwrap();
        let (target, _version) = rest.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = query.split_terminator('&').map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decode(name), decode(value))
        });
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = self.line()?.split_once(':') {
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
        assert!(!headers.contains_key("transfer-encoding"), "S3 needs the length of a body");
        let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
        let mut body = vec![0; length];
        self.0.read_exact(&mut body)?;
        let query = query.collect();
        Ok(Request { method: method.into(), path: decode(path), query, headers, body })
    }

    pub fn send(&mut self, request: &Request, response: &Response) -> io::Result<()> {
        let mut bytes = Vec::new();
        write!(bytes, "HTTP/1.1 {} \r\n", response.status)?;
        for (name, value) in &response.headers {
            write!(bytes, "{name}: {value}\r\n")?;
        }
        write!(bytes, "content-length: {}\r\n\r\n", response.body.len())?;
        if request.method != "HEAD" {
            bytes.extend(&response.body);
        }
        self.0.get_mut().write_all(&bytes)
    }

    /// Sends nothing until the client gives up.
    pub fn stall(&mut self) {
        drop(io::copy(&mut self.0, &mut io::sink()));
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let complete = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(complete.to_owned())
    }
}

/// Replaces percent escapes. All names in the archive are ASCII.
fn decode(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut decoded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (digits, rest) = piece.split_at(2);
        decoded.push(u8::from_str_radix(digits, 16).unwrap().into());
        decoded.push_str(rest);
    }
    decoded
}

/// A simulated socket whose calls wait.
struct Blocking(TcpStream);

impl Read for Blocking {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        machine::block_on_socket(&self.0, |mut stream| stream.read(buffer))
    }
}

impl Write for Blocking {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        machine::block_on_socket(&self.0, |mut stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
