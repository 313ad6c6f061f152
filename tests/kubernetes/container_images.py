"""Assembles container images from this machine's files, so that none is pulled."""

import hashlib
import json
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

from commands import TIMEOUT, run

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
PYTHON = "/usr/bin/python"
# The names in examples/deploy. No registry is asked for them.
SHOP = "registry.example.com/shop:latest"
SERVER = "registry.example.com/distkv:latest"
SANDBOX = "registry.example.com/sandbox:latest"


class FileSystem:
    """The files of an image, in a directory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.root.mkdir()

    def path(self, inside: Path | str) -> Path:
        """Returns where a file of the image is, and creates the directory above it."""
        path = self.root / Path(inside).relative_to("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def add_program(self, program: Path | str, inside: Path | str) -> None:
        shutil.copy(program, self.path(inside))
        self.add_libraries([Path(program)])

    def add_tools(self, *names: str) -> None:
        for name in names:
            self.add_program(shutil.which(name) or name, f"/bin/{name}")

    def add_libraries(self, users: list[Path]) -> None:
        # ldd fails for a static program, which needs none.
        listing = subprocess.run(["ldd", *users], capture_output=True, text=True, timeout=TIMEOUT, check=False)
        for library in set(re.findall(r"(/\S+) \(0x", listing.stdout)):
            if not Path(library).is_relative_to(self.root):
                shutil.copy(library, self.path(library))

    def add_python(self) -> None:
        """Adds this interpreter, which finds its library relative to itself."""
        self.add_program(Path(sys.executable).resolve(), PYTHON)
        library = Path(sysconfig.get_path("stdlib"))
        unused = shutil.ignore_patterns("site-packages", "test", "idlelib", "ensurepip", "config-*", "*.opt-?.pyc")
        shutil.copytree(library, self.path(f"/usr/{sys.platlibdir}/{library.name}"), ignore=unused)
        self.add_libraries(list(library.glob("lib-dynload/*.so")))

    def save(self, name: str, config: dict[str, object]) -> Path:
        """Writes an archive in the format of `docker save` beside the directory, and deletes that."""
        archive = self.root.with_suffix(".tar")
        with TemporaryDirectory(dir=self.root.parent) as temporary:
            parts = Path(temporary)
            run("chmod", "--recursive", "a+rX", self.root)
            run("tar", "--create", "--file", parts / "layer", "--directory", self.root, ".")
            with (parts / "layer").open("rb") as layer:
                digest = hashlib.file_digest(layer, "sha256").hexdigest()
            description = {
                "os": "linux",
                "architecture": ARCHITECTURES[platform.machine()],
                "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
                "config": config,
            }
            (parts / "config").write_text(json.dumps(description))
            manifest = {"RepoTags": [name], "Config": "config", "Layers": ["layer"]}
            (parts / "manifest.json").write_text(json.dumps([manifest]))
            with tarfile.open(archive, "w") as output:
                for part in parts.iterdir():
                    output.add(part, part.name)
        shutil.rmtree(self.root)
        return archive


def build_sandbox(directory: Path) -> Path:
    """The process that holds a pod's namespaces."""
    files = FileSystem(directory / "sandbox")
    files.add_tools("sleep")
    return files.save(SANDBOX, {"Entrypoint": ["/bin/sleep", "infinity"], "User": "65535:65535"})


def build_server(directory: Path, program: Path) -> Path:
    """What the example Dockerfile builds."""
    files = FileSystem(directory / "server")
    files.add_program(program, "/bin/distkv")
    return files.save(SERVER, {"Entrypoint": ["distkv"], "Env": ["PATH=/bin"]})


def build_shop(directory: Path, wheel: Path) -> Path:
    """What the example Deployment asks for, and the test's own programs."""
    files = FileSystem(directory / "shop")
    files.add_tools("sh", "sleep")
    files.add_python()
    packages = files.path("/packages")
    versions = ROOT / "python/requirements-dev.txt"
    install = [sys.executable, "-m", "pip", "install", "--constraint", versions, "--target", packages]
    run(*install, "gunicorn", wheel)
    for script in (packages / "bin").iterdir():
        _, _, code = script.read_text().partition("\n")
        script.write_text(f"#!{PYTHON}\n{code}")
    files.add_libraries(list(packages.rglob("*.so")))
    for source in ROOT / "examples/deploy/shop.py", *HERE.glob("app/*.py"):
        shutil.copy(source, files.path(f"/app/{source.name}"))
    return files.save(SHOP, {"WorkingDir": "/app", "Env": ["PATH=/packages/bin:/usr/bin:/bin", "PYTHONPATH=/packages"]})
