"""A Django site that uses its cache in `AppConfig.ready`, under uWSGI and under Apache with mod_wsgi."""

import signal
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import distkv
import pytest
from nodes import free_address
from processes import spawn, wait_until
from servers import get, under_load

PACKAGES = sysconfig.get_path("purelib")
SITE = """
import os, pathlib, time
from django.apps import AppConfig
from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import re_path

class Shop(AppConfig):
    name = __name__
    def ready(self):
        cache.add("visits", 0, None)

def visit(request):
    if request.path == "/slow":
        pathlib.Path(__file__).with_name("slow").touch()
        time.sleep(2)
    return HttpResponse(f"{cache.incr('visits')} {os.getpid()}")

urlpatterns = [re_path("", visit)]
settings.configure(
    ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], INSTALLED_APPS=[__name__ + ".Shop"],
    CACHES={"default": {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": %r, "OPTIONS": %r}},
)
application = get_wsgi_application()
"""


@pytest.fixture
def root():
    """Apache's workers are never root, and cannot enter `tmp_path`."""
    with tempfile.TemporaryDirectory() as path:
        Path(path).chmod(0o777)
        yield Path(path)


def write_site(root, location, **options):
    (root / "shop.py").write_text(SITE % (location, options))
    (root / "shop.wsgi").write_text("from shop import application")


# Threads are enabled by default since uWSGI 2.0.27.
@pytest.mark.parametrize("flags", ["", "--enable-threads", "--enable-threads --lazy-apps"])
@pytest.mark.parametrize("kind", ["directory", "member"])
def test_uwsgi(root, flags, kind):
    address, workers, fifo = free_address(), 4 if "lazy" in flags else 16, root / "fifo"
    if kind == "member":
        write_site(root, f"distkv://{root}/data?listen={free_address()}&ephemeral=true")
    else:
        write_site(root, f"{root}/data", fail_open=True)
    with (
        spawn(
            *("uwsgi_python3", "--master", f"--processes={workers}", f"--http-socket={address}", "--module=shop"),
            *(f"--pythonpath={PACKAGES}", f"--master-fifo={fifo}", "--disable-logging", "--thunder-lock"),
            *flags.split(),
            cwd=root,
        ) as master,
        under_load(address) as load,
    ):
        for generation in range(1, 4):
            load.await_instances(generation * workers)
            master.send_signal(signal.SIGHUP)
        load.await_instances(4 * workers)
        slow = load.start_slow_request(root)
        fifo.write_text("q")
        assert slow.result()[0] == 200
        assert master.wait(50) == 0


@pytest.mark.parametrize("flags", ["", "--lazy-apps"], ids=["master", "busy worker"])
def test_uwsgi_drains_on_sigterm(root, flags):
    address = free_address()
    with distkv.Node(root / "peer", partitions=1) as peer:
        write_site(root, f"distkv://{root}/data?listen={free_address()}&join={peer.address}&ephemeral=true")
        flags += f" --master --die-on-term --enable-threads --http-socket={address} --module=shop"
        with (
            spawn("uwsgi_python3", *flags.split(), f"--pythonpath={PACKAGES}", cwd=root) as master,
            ThreadPoolExecutor() as pool,
        ):
            wait_until(lambda: get(address)[0] == 200, "the site")
            assert len(peer.client().members()) == 2
            pool.submit(get, address, "/slow")
            wait_until((root / "slow").exists, "the slow request")
            master.terminate()
            assert master.wait(50) == 0
        assert len(peer.client().members()) == 1


def test_uwsgi_closes_the_masters_node_before_a_reload(root):
    address, log = free_address(), root / "log"
    with distkv.Node(root / "peer", partitions=1) as peer:
        write_site(root, f"distkv://{root}/data?listen={free_address()}&join={peer.address}&ephemeral=true")
        flags = f"--master --enable-threads --http-socket={address} --module=shop --logto={log} --disable-logging"
        with (
            spawn("uwsgi_python3", *flags.split(), f"--pythonpath={PACKAGES}", cwd=root) as master,
            under_load(address) as load,
        ):
            load.await_instances(1)
            before = {member.id for member in peer.client().members()}
            master.send_signal(signal.SIGHUP)
            load.await_instances(2)
            after = {member.id for member in peer.client().members()}
            assert (len(before), len(after), len(before & after)) == (2, 2, 1)
            slow = load.start_slow_request(root)
            assert slow.result()[0] == 200
    assert "panicked" not in log.read_text()


def test_uwsgi_starts_a_member_without_a_request(root):
    member = free_address()
    (root / "shop.py").write_text(
        f"from distkv.contrib.cachelib import Cache; application = Cache('distkv://{root}/data?http_listen={member}')"
    )
    flags = ["--master", "--processes=2", f"--socket={root}/socket", "--module=shop", f"--pythonpath={PACKAGES}"]
    with spawn("uwsgi_python3", *flags, cwd=root):
        wait_until(lambda: get(member, "/servez")[0] == 200, "the member")


def apache(root, address, sites):
    modules = ("mpm_event", "authz_core", "wsgi")
    lines = [f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in modules]
    lines += [f"Listen {address}", "ServerName shop", "User nobody", "Group nogroup", "PidFile pid", "ErrorLog log"]
    lines += [f"WSGISocketPrefix {root}/wsgi", "WSGISocketRotation Off", f"WSGIPythonPath {root}:{PACKAGES}"]
    (root / "httpd.conf").write_text("\n".join(lines + sites))
    return spawn("/usr/sbin/apache2", "-d", root, "-f", "httpd.conf", "-DFOREGROUND")


ONE_PROCESS = ["StartServers 1", "ServerLimit 4", "ThreadsPerChild 8", "MaxRequestWorkers 8"]


def test_mod_wsgi_refuses_a_second_site_in_one_process(root):
    address = free_address()
    write_site(root, f"{root}/data")
    # mod_wsgi 4.9 cannot end a subinterpreter in which a request imports `threading`, so it is preloaded.
    sites = [
        f"WSGIScriptAlias /second {root}/shop.wsgi application-group=%{{GLOBAL}}",
        f"WSGIScriptAlias / {root}/shop.wsgi application-group=first process-group=%{{GLOBAL}}",
    ]
    with apache(root, address, ONE_PROCESS + sites) as server:
        wait_until((root / "pid").exists, "Apache to listen")
        # This goes first: a thread of mod_wsgi that began in a subinterpreter also runs `%{GLOBAL}` requests there.
        assert get(address, "/second")[0] == 500
        assert "its own WSGIDaemonProcess" in (root / "log").read_text()
        assert get(address)[0] == 200
        with under_load(address) as load:
            load.await_instances(1)
            server.send_signal(signal.SIGUSR1)
            load.await_instances(2)
            slow = load.start_slow_request(root)
            server.send_signal(signal.SIGWINCH)
            assert slow.result()[0] == 200
            assert server.wait(50) == 0
    assert "exit signal" not in (root / "log").read_text()


def test_mod_wsgi_with_a_daemon_for_each_site(root):
    address, sites = free_address(), ["WSGIApplicationGroup %{GLOBAL}"]
    write_site(root, f"{root}/data")
    for name, path in [("second", "/second"), ("first", "/")]:
        sites += [f"WSGIDaemonProcess {name} python-path={root}:{PACKAGES}"]
        sites += [f"WSGIScriptAlias {path} {root}/shop.wsgi process-group={name} application-group=%{{GLOBAL}}"]
    with apache(root, address, sites) as server:
        with under_load(address) as load:
            for generation in range(1, 4):
                load.await_instances(generation)
                assert get(address, "/second")[0] == 200
                (root / "shop.wsgi").touch()
            load.await_instances(4)
        server.send_signal(signal.SIGWINCH)
        wait_until(lambda: server.poll() == 0, "Apache to stop")
    assert "Traceback" not in (root / "log").read_text()
