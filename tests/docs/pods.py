"""Runs the README's example in pods, each with an address, a `/var/lib` and a `/run/secrets` of its own.

Usage, as root of new user, network and mount namespaces: pods.py SCENARIO SERVER URL
The working directory has `example.py`, and gets the pods' disks and logs.
"""

import ctypes
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import distkv

ROOT = Path.cwd()
RESOLVER = Path(__file__).resolve().parents[1] / "rollout/resolver.c"
PR_SET_PDEATHSIG = 1
WEB, PROBE = 8000, 7480
SERVERS = {
    "gunicorn": ["gunicorn", "-w2", f"--bind=0.0.0.0:{WEB}", "--no-control-socket", "service:wsgi"],
    "uvicorn": ["uvicorn", "--workers=2", "--host=0.0.0.0", f"--port={WEB}", "--no-access-log", "service:asgi"],
}
SERVICE = """
import asyncio
from example import db

def answer(method, key):
    if method == "PUT":
        db.put(key, key)
    return db.get(key, consistency="lease") or b"absent"

def wsgi(environ, start_response):
    body = answer(environ["REQUEST_METHOD"], environ["PATH_INFO"])
    start_response("200 OK", [])
    return [body]

async def asgi(scope, receive, send):
    if scope["type"] == "http":
        body = await asyncio.to_thread(answer, scope["method"], scope["path"])
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": body})
"""
# It waits for a line, by which time its interface is in its namespace. That also gets a secondary address.
ENTRY = """
echo; read -r _
ip link set lo up; ip address add "$0/16" dev "$1"; ip address add "10.1.1.${0##*.}/16" dev "$1"; ip link set "$1" up
mount --bind "$2/disk" /var/lib; mount --bind "$2/run" /run; mount --bind "$2/hosts" /etc/hosts
shift 2; exec "$@" >&2
"""


def run(line: str) -> str:
    return subprocess.run(line.split(), check=True, timeout=60, stdout=subprocess.PIPE, text=True).stdout


def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def request(host: str, port: int, method: str, path: str) -> tuple[int, str]:
    with closing(HTTPConnection(host, port, timeout=30)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Pod:
    def __init__(self, number: int, command: list[str], url: str, secrets: list[str]) -> None:
        self.host, self.dir, self.log = f"10.1.0.{number}", ROOT / f"pod{number}", ROOT / f"pod{number}.log"
        self.in_flight: set[str] = set()
        for name in "disk", "run/secrets":
            (self.dir / name).mkdir(parents=True)
        (self.dir / "run/secrets/shop").write_text("".join(secrets))
        # Debian gives a machine's own name this address.
        hosts = (f"{'127.0.1.1' if it == number else f'10.1.0.{it}'} host{it}\n" for it in range(2, 5))
        (self.dir / "hosts").write_text("".join(hosts))
        env = os.environ | {"STORE_URL": url, "LD_PRELOAD": str(ROOT / "resolver.so"), "HOME": str(self.dir)}
        env |= {"ROLLOUT_NAME": "shop-peers", "ROLLOUT_RECORDS": str(ROOT / "records")}
        entry = ["unshare", "--net", "--mount", "sh", "-ec", ENTRY, self.host, f"pod{number}", str(self.dir)]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*entry, sys.executable, "-Bm", *command],
                env=env,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdout.readline()
        run(f"ip link add name port{number} type veth peer name pod{number} netns {self.process.pid}")
        run(f"ip link set dev port{number} master hub up")
        os.write(self.process.stdin.fileno(), b"\n")

    def is_ready(self, prefix: str) -> bool:
        assert self.process.poll() is None, self.log.read_text()
        with suppress(OSError, HTTPException):
            host = self.host.replace("10.1.0.", prefix)
            return request(host, PROBE, "GET", "/servez")[0] == request(self.host, WEB, "GET", "/")[0] == 200
        return False


class Service:
    """The orchestrator and the load balancer. It repeats no request."""

    def __init__(self, server: str) -> None:
        self.command, self.numbers, self.lock = SERVERS[server], count(2), threading.Lock()
        self.pods: list[Pod] = []
        self.ready: list[Pod] = []
        self.written: list[str] = []
        self.failures: list[object] = []
        # Without a MAC address of its own, a bridge takes one of its ports'. If that pod ends, the others send
        # their replies to the old address until their ARP entries expire.
        run("ip link add name hub address 02:00:00:00:00:01 type bridge")
        for line in "link set lo up", "address add 10.1.0.1/16 dev hub":
            run(f"ip {line}")
        run("ip link set dev hub up")
        run(f"cc -shared -fPIC -o resolver.so {shutil.copy(RESOLVER, '.')} -ldl")
        Path("service.py").write_text(SERVICE)

    def publish(self) -> None:
        Path("records.new").write_text("\n".join(pod.host for pod in self.pods))
        Path("records.new").replace("records")

    def start(self, number: int, url: str, secrets: list[str], prefix: str = "10.1.0.") -> None:
        new = [Pod(next(self.numbers), self.command, url, secrets) for _ in range(number)]
        self.pods += new
        self.publish()
        for pod in new:
            until(partial(pod.is_ready, prefix), f"{pod.host} to be ready")
        self.ready += new

    def stop(self, pods: list[Pod]) -> None:
        with self.lock:
            self.ready = [pod for pod in self.ready if pod not in pods]
        until(lambda: not any(pod.in_flight for pod in pods), "requests to end")
        for pod in pods:
            pod.process.terminate()
        for pod in pods:
            # The default grace period of Kubernetes.
            assert pod.process.wait(30) == 0, pod.log.read_text()
            shutil.rmtree(pod.dir)
            self.pods.remove(pod)
            self.publish()

    def deploy(self, url: str, secrets: list[str]) -> None:
        before = len(self.written)
        for old in list(self.pods):
            self.start(1, url, secrets)
            self.stop([old])
        assert len(self.written) > before
        assert not self.failures, self.failures[:5]

    def call(self, method: str, key: str) -> tuple[int, str]:
        with self.lock:
            pod = random.choice(self.ready)
            pod.in_flight.add(key)
        try:
            return request(pod.host, WEB, method, key)
        except (OSError, HTTPException) as error:
            return 0, f"{pod.host}: {error!r}"
        finally:
            pod.in_flight.discard(key)

    @contextmanager
    def load(self) -> Iterator[None]:
        """Writes each key once, and reads it from another process."""
        keys, done = count(), threading.Event()

        def write() -> None:
            while not done.wait(0.02):
                key = f"/{next(keys)}"
                for method in "PUT", "GET":
                    if (answer := self.call(method, key)) != (200, key):
                        self.failures.append((time.strftime("%X"), method, key, answer))
                self.written.append(key)

        writers = [threading.Thread(target=write, daemon=True) for _ in range(2)]
        for writer in writers:
            writer.start()
        yield
        done.set()
        for writer in writers:
            writer.join()
        assert not self.failures, self.failures[:5]

    def assert_refuses(self, secret: str | list[str] | None = None) -> None:
        for pod in self.pods:
            with suppress(distkv.UnauthenticatedError), distkv.connect(f"{pod.host}:7400", secret=secret):
                raise AssertionError(f"{pod.host} has accepted the credentials")

    def assert_stored(self, secret: str) -> None:
        with distkv.connect([f"{pod.host}:7400" for pod in self.pods], secret=secret, timeout=60) as db:
            assert {key.decode() for key, _ in db.scan(prefix="/")} == set(self.written)
            assert db.get("flags/checkout") == b"on"
        print(f"{len(self.written)} keys were written and read back, and no request failed")


def new_secret() -> str:
    return run(f"{sys.executable} -m distkv secret new")


def deploy_and_scale_to_zero(service: Service, url: str) -> list[str]:
    secret = new_secret()
    service.start(3, url, [secret])
    service.assert_refuses()
    service.assert_refuses(secret=new_secret())
    with service.load():
        service.deploy(url, [secret])
    service.stop(list(service.pods))
    service.start(3, url, [secret])
    service.assert_stored(secret)
    return [secret]


def adopt_and_rotate(service: Service, url: str) -> list[str]:
    old, new, mixed = new_secret(), new_secret(), f"{url}&allow_plaintext=true"
    [file] = parse_qs(urlsplit(url).query)["secret_file"]
    service.start(3, mixed.replace(f"&secret_file={file}", ""), [])
    with service.load():
        service.deploy(mixed, [old])
        service.deploy(url, [old])
        service.assert_refuses()
        for secrets in [old, new], [new, old], [new]:
            service.deploy(url, secrets)
    service.assert_refuses(secret=old)
    service.assert_refuses(secret=[old, new])
    service.assert_stored(new)
    return [old, new]


def list_hosts_and_secondary_addresses(service: Service, url: str) -> list[str]:
    secret = new_secret()
    service.start(3, url.replace("shop-peers:7400", "host2:7400,host3:7400,host4:7400"), [secret])
    assert service.call("PUT", "/key") == (200, "/key")
    service.stop(list(service.pods))
    service.start(3, url.replace("shop-peers:7400", "10.1.1.5:7400,10.1.1.6:7400,10.1.1.7:7400"), [secret], "10.1.1.")
    assert service.call("GET", "/key") == (200, "/key")
    return [secret]


def main(scenario: str, server: str, url: str) -> None:
    # The test ends this process's group, but may itself be killed.
    signal.signal(signal.SIGHUP, lambda *_: os.killpg(0, signal.SIGKILL))
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGHUP)
    service = Service(server)
    secrets = globals()[scenario](service, url)
    texts = [file.read_bytes() for pattern in ("*.log", "*/disk/*/*.json") for file in ROOT.glob(pattern)]
    assert not any(secret.strip().encode() in text for secret in secrets for text in texts)


if __name__ == "__main__":
    main(*sys.argv[1:])
