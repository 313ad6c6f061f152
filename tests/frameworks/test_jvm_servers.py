"""The jar in Spring Boot, in Tomcat and on the module path."""

import json
import re
import shutil
import socket
import sys
import zipfile
from pathlib import Path

import distkv
import pytest
from nodes import Cluster, free_address
from processes import run, spawn, wait_until
from servers import get, under_load

SOURCES = Path(__file__).with_name("jvm")
JARS = Path(__file__).parents[2] / "dist/kotlin/lib"
CLI = Path(sys.executable).with_name("distkv")
QUICK = "-XX:TieredStopAtLevel=1"


@pytest.fixture(scope="module")
def boot(tmp_path_factory):
    """A directory with the jars and classes of a Spring Boot application."""
    directory = tmp_path_factory.mktemp("boot")
    shutil.copy(SOURCES / "pom.xml", directory)
    copy = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    run("mvn", "--batch-mode", "--quiet", copy, f"-DoutputDirectory={directory}", cwd=directory)
    for jar in [JARS / "distkv.jar", *JARS.glob("jna-*")]:
        shutil.copy(jar, directory)
    run("javac", "-cp", directory / "*", "-d", directory, SOURCES / "Visits.java", SOURCES / "Boot.java")
    return directory


def test_the_kotlin_libraries_of_spring_boot_have_all_that_the_jar_uses(boot):
    with zipfile.ZipFile(JARS / "distkv.jar") as jar:
        classes = [name.removesuffix(".class") for name in jar.namelist() if re.fullmatch(r"io/.*\.class", name)]
    code = run("javap", "-c", "-p", "-cp", JARS / "distkv.jar", *classes)
    used = set(re.findall(r'(?:Method|Field) (kotlin[\w/$]+)\."?([^":]+)"?:(\S+)', code))
    assert len(used) > 100
    assert run("java", "-cp", boot / "*", SOURCES / "Links.java", stdin="\n".join(map(" ".join, used))) == ""


def test_spring_boot_drains_and_finishes_its_requests(boot, tmp_path):
    address = free_address()
    host, port = address.split(":")
    with Cluster(tmp_path, 1) as cluster, under_load(address) as load:
        cluster.bootstrap(CLI)
        location = f"distkv://{tmp_path}/data?ephemeral=true&listen={free_address()}&join={cluster.endpoints}"
        for generation, leave_open in enumerate(["true", "false"], 1):
            (tmp_path / "slow").unlink(missing_ok=True)
            command = ["java", QUICK, f"-DleaveOpen={leave_open}", "-cp", f"{boot}:{boot}/*", "shop.Boot"]
            environment = {"LOCATION": location, "SERVER_ADDRESS": host, "SERVER_PORT": port}
            with spawn(*command, cwd=tmp_path, env=environment) as server:
                load.await_instances(generation)
                slow = load.start_slow_request(tmp_path)
                server.terminate()
                assert slow.result()[0] == 200
                assert server.wait(25) == 143
            assert len(json.loads(cluster.cli(CLI, "members", "--json"))) == 1
        assert int(cluster.cli(CLI, "get", "visits")) >= max(load.counts)


def test_spring_boot_drains_during_an_endless_request(boot, tmp_path):
    address = free_address()
    host, port = address.split(":")
    waits = ["-Ddistkv.shutdownWaitSeconds=600", "-Dspring.lifecycle.timeout-per-shutdown-phase=600s"]
    with distkv.Node(tmp_path / "peer", partitions=1) as peer, peer.client() as db:
        location = f"distkv://{tmp_path}/data?ephemeral=true&listen={free_address()}&join={peer.address}"
        environment = {"LOCATION": location, "SERVER_ADDRESS": host, "SERVER_PORT": port}
        with spawn("java", QUICK, *waits, "-cp", f"{boot}:{boot}/*", "shop.Boot", env=environment) as server:
            wait_until(lambda: get(address)[0] == 200, "the site")
            wait_until(lambda: sum(it.replicas for it in db.members()) == 2, "a second replica")
            with socket.create_connection((host, port)) as request:
                request.sendall(b"GET /endless HTTP/1.1\r\nHost: shop\r\n\r\n")
                wait_until(lambda: db.get("steps"), "the request")
                server.terminate()
                wait_until(lambda: sum(it.replicas for it in db.members()) == 1, "the drain")
                steps = db.get("steps")
                wait_until(lambda: db.get("steps") != steps, "a write after the drain")


def test_tomcat_redeploys_without_leaking_threads(boot, location, tmp_path):
    address, application = free_address(), tmp_path / "webapps/ROOT/WEB-INF"
    host, port = address.split(":")
    shutil.copytree(JARS, application / "lib")
    shutil.copytree(boot / "shop", application / "classes/shop", ignore=shutil.ignore_patterns("Boot*"))
    (application / "version").touch()
    for name in ("conf", "temp"):
        (tmp_path / name).mkdir()
    (tmp_path / "conf/context.xml").write_text(
        '<Context unloadDelay="20000"><WatchedResource>WEB-INF/version</WatchedResource></Context>'
    )
    (tmp_path / "conf/server.xml").write_text(
        f"""<Server port="-1"><Service name="shop"><Connector address="{host}" port="{port}"/>
        <Engine name="shop" defaultHost="shop" backgroundProcessorDelay="1"><Host name="shop"/></Engine>
        </Service></Server>"""
    )
    environment = {"CATALINA_BASE": tmp_path, "LOCATION": location, "JAVA_OPTS": QUICK}
    with (
        spawn("/usr/share/tomcat10/bin/catalina.sh", "run", cwd=tmp_path, env=environment) as server,
        under_load(address) as load,
    ):

        def threads():
            names = run("ps", "-L", "-o", "comm=", "-p", server.pid).split()
            return [names.count(name) for name in ("distkv-logs", "distkv-client", "distkv-shared")]

        load.await_instances(1)
        first = threads()
        for generation in range(2, 5):
            (application / "version").touch()
            load.await_instances(generation)
        assert first[0] == 1
        wait_until(lambda: all(map(int.__le__, threads(), first)), "the threads of earlier deployments to end")
        slow = load.start_slow_request(tmp_path)
        server.terminate()
        assert slow.result()[0] == 200
        assert server.wait(25) == 143


def test_a_module_needs_to_require_only_distkv(tmp_path):
    (tmp_path / "module-info.java").write_text("module shop { requires distkv; }")
    (tmp_path / "Main.java").write_text(
        """package shop; public class Main { public static void main(String[] args) {
        try (var db = io.distkv.java.DistkvClient.connect("./data")) { System.out.print(db.increment("n")); } } }"""
    )
    run("javac", "-p", JARS, "-d", "out", "module-info.java", "Main.java", cwd=tmp_path)
    assert run("java", "-p", f"{JARS}:out", "-m", "shop/shop.Main", cwd=tmp_path) == "1"
