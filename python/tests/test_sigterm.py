"""SIGTERM drains an ephemeral node before the program gets it. tests/frameworks has the same for servers."""

import signal
import subprocess
import sys

import pytest
from instances import DATA, is_whole, until

PRELUDE = """
import asyncio, ctypes, faulthandler, os, signal, sys, threading, time
import distkv
from signal import SIGTERM

def start(**settings):
    global db
    db = distkv.open(sys.argv[1], **{"ephemeral": True, "join": sys.argv[2]} | settings)

def start_on_a_thread():
    thread = threading.Thread(target=start)
    thread.start()
    thread.join()

def action():
    return ctypes.CFUNCTYPE(ctypes.c_size_t, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))(SIGTERM)

def is_wrapped():
    info = (ctypes.c_char_p * 4)()
    return bool(ctypes.CDLL(None).dladdr(ctypes.c_void_p(action()), info)) and b"_native" in info[0]

def ready():
    while not is_wrapped():
        time.sleep(0.01)
    os.write(1, b"ready\\n")

def serve():
    ready()
    while True:
        time.sleep(0.01)

def end(*_):
    os._exit(7 if db.get("key 1", timeout=30) == b"value" else 1)

def raise_again(*_):
    signal.signal(SIGTERM, signal.SIG_DFL)
    signal.raise_signal(SIGTERM)

async def serve_in_a_loop():
    global db
    async with distkv.aio.open(sys.argv[1], ephemeral=True, join=sys.argv[2]):
        asyncio.get_running_loop().add_signal_handler(SIGTERM, os._exit, 7)
        ready()
        await asyncio.Event().wait()
"""
KILLED = -signal.SIGTERM


@pytest.fixture
def peer(service):
    db = service.node(0, join=[], bootstrap_expect=None, ephemeral=True, partitions=1, drain_timeout=0.2).client()
    db.put_many(DATA, timeout=30)
    return db


@pytest.fixture
def launch(service, peer):
    def launch(program, prefix=()):
        command = [*prefix, sys.executable, "-c", PRELUDE + program, service.dir(1), service.address(0)]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        process = service.enter_context(subprocess.Popen(command, text=True, **pipes))
        service.callback(process.kill)
        assert process.stdout.readline() == "ready\n", process.stderr.read()
        until(lambda: copies(peer) == 2 and not peer.status().moves)
        return process

    return launch


def copies(db):
    return sum(member.replicas for member in db.members())


def assert_drained(peer):
    """Without a drain, the peer is left without a quorum."""
    until(lambda: copies(peer) == 1)
    assert is_whole(peer)


@pytest.mark.parametrize(
    ("program", "status"),
    [
        ("start(); serve()", KILLED),
        ("start_on_a_thread(); serve()", KILLED),
        ("signal.signal(SIGTERM, end); start(); assert signal.getsignal(SIGTERM) is end; serve()", 7),
        ("start(shared=True); signal.signal(SIGTERM, end); serve()", 7),
        ("start(); signal.signal(SIGTERM, raise_again); serve()", KILLED),
        ("signal.signal(SIGTERM, end); start(); faulthandler.register(SIGTERM, chain=True); serve()", 7),
        ("asyncio.run(serve_in_a_loop())", 7),
        ("start(); ready(); signal.pause()", KILLED),
    ],
    ids=["default", "thread", "earlier", "later", "raised again", "chained", "asyncio", "pause"],
)
def test_the_signal_has_its_effect_after_the_drain(launch, peer, program, status):
    process = launch(program)
    process.terminate()
    assert process.wait(60) == status
    assert_drained(peer)


def test_further_signals_do_not_end_the_drain(launch, peer):
    process = launch("start_on_a_thread(); serve()")
    assert until(lambda: process.terminate() or process.poll()) == KILLED
    assert_drained(peer)


@pytest.mark.parametrize("handler", ["signal.SIG_IGN", "lambda *_: None"])
def test_a_program_that_keeps_running_drains_although_it_holds_the_gil(launch, peer, handler):
    process = launch(f"""
signal.signal(SIGTERM, {handler}); start(); signal.siginterrupt(SIGTERM, False); ready()
ctypes.PyDLL(None).getchar()
end()""")
    process.terminate()
    assert_drained(peer)
    process.communicate("\n", timeout=60)
    assert process.returncode == 7


def test_the_first_process_of_a_container_drains_and_exits(launch, peer):
    unshare = ["unshare", "--pid", "--kill-child"]
    if sys.platform != "linux" or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("root: cannot create a PID namespace")
    process = launch(
        "start_on_a_thread(); ready(); input(); os.system('kill 1' * (os.getpid() == 1)); serve()", unshare
    )
    process.communicate("\n", timeout=60)
    assert process.returncode == 128 + signal.SIGTERM
    assert_drained(peer)


def test_a_shared_store_drains_when_its_last_process_is_told_to_stop(launch, peer):
    program = "signal.signal(SIGTERM, lambda *_: print('stopping', flush=True)); start(shared=True); serve()"
    host, worker = launch(program), launch(program)
    host.terminate()
    assert host.stdout.readline() == "stopping\n"
    assert [(it.state, it.replicas) for it in peer.members()] == [("up", 1)] * 2
    worker.terminate()
    assert_drained(peer)


def test_a_forked_child_ends_without_a_drain(launch, peer):
    launch("""
start_on_a_thread()
if not (child := os.fork()):
    time.sleep(60)
os.kill(child, SIGTERM)
assert os.waitstatus_to_exitcode(os.wait()[1]) == -SIGTERM
serve()""")
    assert [it.state for it in peer.members()] == ["up"] * 2


def test_a_forked_worker_that_gets_no_signal_does_not_prevent_the_drain(launch, peer):
    process = launch("""
signal.signal(SIGTERM, lambda *_: None); start(shared=True)
if not os.fork():
    start(shared=True); ready()
sys.stdin.read(); os._exit(0)""")
    process.terminate()
    assert_drained(peer)


def test_the_action_is_wrapped_only_while_an_ephemeral_node_is_open():
    program = """
signal.signal(SIGTERM, end); own = action()
with distkv.Node():
    assert action() == own
for _ in range(2):
    with distkv.Node(ephemeral=True, in_memory=True):
        ready()
    while action() != own:
        time.sleep(0.01)
"""
    subprocess.run([sys.executable, "-c", PRELUDE + program], check=True, timeout=60)


@pytest.mark.parametrize("shared", [False, True])
def test_a_node_that_waits_for_its_peers_does_not_delay_the_signal(service, shared):
    program = f"""
threading.Thread(target=lambda: (time.sleep(0.2), ready())).start()
start(shared={shared}, bootstrap_expect=3, drain_timeout=600, start_timeout=600)"""
    command = [sys.executable, "-c", PRELUDE + program, service.dir(1), service.address(0)]
    process = service.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
    service.callback(process.kill)
    process.stdout.readline()
    process.terminate()
    assert process.wait(60) == KILLED


@pytest.mark.parametrize("ending", ["db.close()", "sys.exit()", "ctypes.CDLL(None).exit(0)"])
def test_an_exit_that_drains_is_silent(launch, peer, ending):
    assert launch(f"start(); ready(); input(); {ending}").communicate("\n", timeout=60)[1] == ""
    assert_drained(peer)


@pytest.mark.parametrize(
    "ending",
    [
        "sys.exit()",
        "ctypes.CDLL(None).exit(0)",
        "ctypes.PyDLL(None).exit(0)",
        "os.system(f'kill {os.getpid()}'); serve()",
    ],
)
def test_an_exit_with_an_undrained_node_warns(launch, peer, ending):
    process = launch(f"signal.signal(SIGTERM, raise_again); start(drain_timeout='1ms'); ready(); input(); {ending}")
    until(lambda: peer.drain() is None)  # no member is left to take the data
    assert "drain" in process.communicate("\n", timeout=60)[1]
