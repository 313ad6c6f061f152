"""The hosts under test. A function that takes a directory may create it and build there."""

import os
import shutil
import subprocess
from pathlib import Path

from pod_template import DIST, ROOT, SERVICES, Image, read_deployment


def released(commit: str, part: str) -> Path:
    """Returns a part of a release, and builds it if necessary."""
    return Path(subprocess.check_output([ROOT / "scripts/older.sh", commit, part], text=True, timeout=3600).strip())


def example() -> Image:
    """The example's command, with only short requests."""
    *command, _ = read_deployment()["template"]["spec"]["containers"][0]["command"]
    return Image([*command, *os.environ.get("ROLLOUT_GUNICORN", "").split(), "rollout_wsgi:app"], busy=False)


def gunicorn(directory: Path) -> Image:
    command = [*example().command, "--workers=2", "--threads=4"]
    *_, limit = (word.partition("=")[2] for word in command if word.startswith("--graceful-timeout="))
    return Image(command, kills_workers_after=int(limit))


def gunicorn_without_preload(directory: Path) -> Image:
    """Unlike in the example, a worker hosts the node."""
    image = gunicorn(directory)
    return Image([word for word in image.command if word != "--preload"], kills_workers_after=image.kills_workers_after)


def uvicorn(directory: Path) -> Image:
    return Image(["uvicorn", "--host=0.0.0.0", "--port=8000", "--workers=2", "--no-access-log", "rollout_asgi:app"])


def celery(directory: Path) -> Image:
    command = ["celery", "--app=rollout_tasks", "worker", "--concurrency=2", "--hostname=0.0.0.0", "--loglevel=INFO"]
    # A killed worker's tasks are delivered again after 30 s.
    return Image(command, web=False, stores_within=120)


def spring(directory: Path) -> Image:
    directory.mkdir()
    jars = DIST / "kotlin/lib"
    for file in ROOT / "tests/frameworks/jvm/pom.xml", jars / "distkv.jar", *jars.glob("jna-*"):
        shutil.copy(file, directory)
    copy = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    _build(directory, "mvn", "--batch-mode", "--quiet", copy, f"-DoutputDirectory={directory}")
    _build(directory, "javac", "-cp", directory / "*", "-d", directory, SERVICES / "Shop.java")
    small = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m"]
    files = ["-XX:-UsePerfData", "-Djava.io.tmpdir=/var/lib/distkv", "-Djna.tmpdir=/var/lib/distkv"]
    # By default, both would stop waiting for the request before SIGKILL.
    waits = ["-Dspring.lifecycle.timeout-per-shutdown-phase=1h", "-Ddistkv.shutdownWaitSeconds=3600"]
    address = ["-Dserver.address=0.0.0.0", "-Dserver.port=8000"]
    return Image(["java", *small, *files, *waits, *address, "-cp", f"{directory}:{directory}/*", "shop.Shop"])


def shell(directory: Path, source: Path = ROOT, library: Path = DIST / "lib/libdistkv.so.0") -> Image:
    directory.mkdir()
    _build(directory, "cc", f"-I{source}/include", SERVICES / "shop.c", library, "-o", "shop")
    # The trap stands for the kernel's rule that a container's first process ignores signals without a handler.
    script = 'trap : TERM; LD_LIBRARY_PATH="$1" "$0"'
    return Image(["sh", "-c", script, str(directory / "shop"), str(library.parent)], web=False)


def _build(directory: Path, *command: str | Path) -> None:
    subprocess.run(command, cwd=directory, check=True, timeout=600)
