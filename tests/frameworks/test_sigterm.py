"""A server with an ephemeral node drains on SIGTERM, although its work lasts until SIGKILL."""

import os
import signal
import socket
import sys
import sysconfig

import distkv
import pytest
from nodes import free_address
from processes import spawn, wait_until
from servers import get

SITE = """
import asyncio, os, pathlib, time
import distkv
from distkv.contrib.cachelib import Cache

LOCATION, OPEN = os.environ["LOCATION"], os.environ["OPEN"]

def start(**_):
    global db
    db = distkv.connect(LOCATION, timeout=30)
    pathlib.Path(f"{os.getpid()}.opened").touch()

if OPEN == "import":
    start()
elif OPEN == "adapter":
    cache = Cache(LOCATION, timeout=30)

def step():
    cache.inc("steps") if OPEN == "adapter" else db.increment("cachelib//steps")

def work():
    while True:
        step()
        time.sleep(0.05)

def wsgi(request, respond):
    if request["PATH_INFO"] == "/endless":
        work()
    respond("200 OK", [])
    return [b"%d" % os.getpid()]

async def asgi(scope, receive, send):
    if scope["type"] == "lifespan":
        await receive()
        if OPEN == "lifespan":
            await asyncio.to_thread(start)
        await send({"type": "lifespan.startup.complete"})
        await receive()
        return await send({"type": "lifespan.shutdown.complete"})
    while scope["path"] == "/endless":
        step()
        await asyncio.sleep(0.05)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"%d" % os.getpid()})
"""
TASKS = """
import os, pathlib, celery, distkv.contrib.celery, shop
app = celery.Celery(broker=os.environ["BROKER"])
app.conf.worker_proc_alive_timeout = 60
work = app.task(shop.work)
if shop.OPEN == "pool":
    celery.signals.worker_process_init.connect(shop.start)
on_ready = pathlib.Path("ready").touch if "IDLE" in os.environ else work.delay
celery.signals.worker_ready.connect(lambda **_: on_ready(), weak=False)
"""
GUNICORN = "{python} -m gunicorn shop:wsgi --bind={host}:{port} --workers=2 --timeout=600 --graceful-timeout=600"
UVICORN = "{python} -m uvicorn shop:asgi --host={host} --port={port}"
WORKERS = UVICORN + " --workers=2 --timeout-worker-healthcheck=60"
CELERY = "{python} -m celery -A tasks worker -c2 --without-mingle"
UWSGI = "uwsgi_python3 --master --processes=2 --http-socket={host}:{port} --module=shop:wsgi --pythonpath={packages}"


class Service:
    """One instance and its peer, which has no quorum if the instance ends without a drain."""

    def __init__(self, root, peer):
        self.root, self.peer, self.db, self.address = root, peer, peer.client(), free_address()
        self.location = f"distkv://{root}/data?ephemeral=true&listen={free_address()}&join={peer.address}"
        (root / "shop.py").write_text(SITE)
        (root / "tasks.py").write_text(TASKS)

    def spawn(self, command, opening, **env):
        host, port = self.address.split(":")
        names = {"python": sys.executable, "host": host, "port": port, "packages": sysconfig.get_path("purelib")}
        env |= {"LOCATION": self.location, "OPEN": opening}
        return spawn(*(word.format(**names) for word in command.split()), cwd=self.root, env=env)

    def members(self):
        return {it.id: (it.state, it.replicas) for it in self.db.members()}

    def await_copies(self, count):
        def settled():
            return sum(it.replicas for it in self.db.members()) == count and not self.db.status().moves

        wait_until(settled, f"{count} copies")

    def await_start(self, opens=0):
        wait_until(lambda: len(list(self.root.glob("*.opened"))) >= opens, f"{opens} opens")
        wait_until(lambda: get(self.address)[0] == 200, "the site")
        self.await_copies(2)

    def await_without_drain(self, condition):
        def holds():
            assert [state != "leaving" and replicas for state, replicas in self.members().values()] == [1, 1]
            return condition()

        wait_until(holds, "the workers to be replaced")

    def await_work(self):
        before = self.db.get("cachelib//steps", timeout=30)
        wait_until(lambda: self.db.get("cachelib//steps", timeout=30) != before, "a write of the instance")

    def assert_drains_while_working(self, server):
        self.await_work()
        self.await_copies(2)
        server.terminate()
        self.await_copies(1)
        self.await_work()
        assert server.poll() is None


@pytest.fixture
def service(tmp_path):
    with distkv.Node(tmp_path / "peer", partitions=1, ephemeral=True, drain_timeout=0.2) as peer:
        yield Service(tmp_path, peer)


@pytest.mark.parametrize(
    ("command", "opening", "opens"),
    [
        pytest.param(GUNICORN, "import", 2, id="gunicorn"),
        pytest.param(GUNICORN + " --threads=4", "adapter", 0, id="gunicorn-threads"),
        pytest.param(GUNICORN + " --worker-class=gevent", "import", 2, id="gunicorn-gevent"),
        pytest.param(GUNICORN + " --preload", "import", 1, id="gunicorn-preload"),
        pytest.param(GUNICORN + " --preload", "adapter", 0, id="gunicorn-preload-adapter"),
        pytest.param(UVICORN, "import", 1, id="uvicorn"),
        pytest.param(WORKERS, "lifespan", 2, id="uvicorn-workers"),
    ],
)
def test_a_server_drains_during_an_endless_request(service, command, opening, opens):
    with service.spawn(command, opening) as server:
        service.await_start(opens)
        with socket.create_connection(tuple(service.address.split(":"))) as request:
            request.sendall(b"GET /endless HTTP/1.1\r\nHost: shop\r\n\r\n")
            service.assert_drains_while_working(server)


@pytest.mark.parametrize("opening", ["import", "pool"])
@pytest.mark.parametrize("broker", ["member", "elsewhere"])
def test_celery_drains_during_an_endless_task(service, broker, opening):
    url = service.location if broker == "member" else f"distkv://{service.peer.address}"
    with service.spawn(CELERY, opening, BROKER=url) as worker:
        service.assert_drains_while_working(worker)


def test_an_idle_celery_worker_waits_for_the_drain_of_its_pool(service):
    with service.spawn(CELERY, "pool", BROKER=f"distkv://{service.peer.address}", IDLE=1) as worker:
        wait_until((service.root / "ready").exists, "the worker")
        service.await_copies(2)
        worker.terminate()
        assert worker.wait(60) == 0
    service.await_copies(1)
    assert service.db.increment("after", timeout=30) == 1


@pytest.mark.parametrize(
    "command", [GUNICORN, WORKERS, UWSGI + " --die-on-term --lazy-apps"], ids=["gunicorn", "uvicorn", "uwsgi"]
)
def test_only_stopping_all_workers_drains(service, command):
    with service.spawn(command, "import") as server:
        service.await_start(2)
        members = service.members()
        for opens, worker in enumerate(list(service.root.glob("*.opened")), 3):
            os.kill(int(worker.stem), signal.SIGTERM)
            service.await_without_drain(lambda opens=opens: len(list(service.root.glob("*.opened"))) >= opens)
        wait_until(lambda: service.members() == members, "the same members")
        server.terminate()
        assert server.wait(60) == 0
    service.await_copies(1)
    assert service.db.increment("after", timeout=30) == 1


def test_reloading_gunicorn_does_not_drain(service):
    with service.spawn(GUNICORN, "import") as server:
        service.await_start(2)
        old = [worker.stem for worker in service.root.glob("*.opened")]
        server.send_signal(signal.SIGHUP)
        service.await_without_drain(lambda: not any(os.access(f"/proc/{pid}", os.F_OK) for pid in old))
        service.await_start(4)
        wait_until(lambda: list(service.members().values()) == [("up", 1)] * 2, "two storing members")


@pytest.mark.parametrize(("flag", "warns"), [("", True), ("--set=die-on-term=false", True), ("--die-on-term", False)])
def test_uwsgi_warns_if_sigterm_would_reload_it(service, flag, warns):
    with service.spawn(f"{UWSGI} --logto=log {flag}", "import"):
        service.await_start()
    assert ("set uWSGI's option `die-on-term`" in (service.root / "log").read_text()) == warns
