"""A proxy in front of the S3 server, which counts requests and causes outages, lost replies and refusals."""

import os
import ssl
import threading
from collections import Counter
from collections.abc import Callable
from email.message import Message
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from urllib.parse import urlsplit


class Request(NamedTuple):
    """What a client has sent. The path includes the query."""

    method: str
    path: str
    headers: Message
    body: bytes


class Reply(NamedTuple):
    """An answer in the server's place."""

    status: int
    headers: dict[str, str]
    body: bytes = b""


def refusal(status: int, code: str) -> Reply:
    """An error as S3 reports it."""
    return Reply(status, {}, f"<Error><Code>{code}</Code></Error>".encode())


class Proxy(ThreadingHTTPServer):
    """Serves on a free loopback port until it is closed."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.upstream = urlsplit(os.environ["AWS_ENDPOINT_URL"]).netloc
        self.requests: Counter[str] = Counter()
        self.uploaded = 0
        self.is_down = False
        # The reply to every so many successful writes is dropped; 0 for none.
        self.loses_every = 0
        self.lost = 0
        # Sees each request first. It may delay it, or answer it.
        self.intercept: Callable[[Request], Reply | None] = lambda _: None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        """Also stops the thread."""
        self.shutdown()
        super().server_close()

    def handle_error(self, *_: object) -> None:
        """Clients are killed in the middle of requests."""


class Forwarder(BaseHTTPRequestHandler):
    """Keeps the `Host` header, which is signed."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def forward(self) -> None:
        """Passes one request on, unless the proxy is set to fail."""
        proxy, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if proxy.is_down:
            self.close_connection = True
            return
        proxy.requests["LIST" if "list-type=" in self.path else self.command] += 1
        proxy.uploaded += len(body)
        if answer := proxy.intercept(Request(self.command, self.path, self.headers, body)):
            self.answer(answer)
            return
        upstream = HTTPConnection(proxy.upstream, timeout=30)
        try:
            upstream.request(self.command, self.path, body, dict(self.headers))
            response = upstream.getresponse()
            reply = response.read()
        finally:
            upstream.close()
        if self.command == "PUT" and proxy.loses_every and proxy.requests["PUT"] % proxy.loses_every == 0:
            proxy.lost += 1
            self.close_connection = True
            return
        self.answer(Reply(response.status, dict(response.getheaders()), reply))

    def answer(self, reply: Reply) -> None:
        """Sends a reply in one piece."""
        self.send_response_only(reply.status)
        for name, value in reply.headers.items():
            if name.lower() != "transfer-encoding" and (name.lower() != "content-length" or self.command == "HEAD"):
                self.send_header(name, value)
        if self.command != "HEAD":
            self.send_header("Content-Length", str(len(reply.body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(reply.body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    def log_message(self, *_: object) -> None:
        """Logs nothing."""
