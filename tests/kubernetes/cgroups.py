"""Control groups of version 1, below those of this process, so that its limits also bind the cluster."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from commands import wait_until

MOUNTS = Path("/sys/fs/cgroup")
PREFIX = "distkv-kubernetes-"
# The kubelet and runc need these.
CONTROLLERS = {"cpu", "cpuacct", "cpuset", "devices", "freezer", "memory", "pids"}
# By default, a whole group gets as much of a busy CPU as one process does, which has 1024.
CPU_SHARES = 4096


@dataclass(frozen=True)
class Hierarchy:
    controllers: str  # such as `memory`, `cpu,cpuacct` or `name=systemd`
    own_group: str

    @property
    def mount_point(self) -> Path:
        return MOUNTS / self.controllers.removeprefix("name=")

    @property
    def directory(self) -> Path:
        return self.mount_point / self.own_group.lstrip("/")


def hierarchies() -> list[Hierarchy]:
    """Those of version 1 that are mounted."""
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    found = [Hierarchy(controllers, group) for _, controllers, group in rows if controllers]
    return [hierarchy for hierarchy in found if hierarchy.directory.is_dir()]


def missing_controllers() -> set[str]:
    writable = [hierarchy for hierarchy in hierarchies() if os.access(hierarchy.directory, os.W_OK)]
    return CONTROLLERS - {name for hierarchy in writable for name in hierarchy.controllers.split(",")}


@dataclass(frozen=True)
class Group:
    """A group with a directory in each hierarchy."""

    directories: list[Path]

    @contextmanager
    def child(self, name: str) -> Iterator["Group"]:
        """Creates a group below this one. Its processes must be ending when the context does."""
        child = Group([directory / name for directory in self.directories])
        try:
            for directory in child.directories:
                directory.mkdir()
                # A new cpuset has no CPU and no memory.
                for limit in "cpuset.cpus", "cpuset.mems":
                    if (directory / limit).exists():
                        (directory / limit).write_text((directory.parent / limit).read_text())
            yield child
        finally:
            wait_until(child.remove, f"the processes of {name} to end")

    def add(self, pid: int) -> None:
        for directory in self.directories:
            (directory / "cgroup.procs").write_text(str(pid))

    def remove(self) -> bool:
        """Removes it with all groups below it. Raises `OSError` while one of them has a process."""
        for directory in self.directories:
            for group, _, _ in os.walk(directory, topdown=False):
                os.rmdir(group)
        return True


@contextmanager
def cluster_group() -> Iterator[Group]:
    own = Group([hierarchy.directory for hierarchy in hierarchies()])
    remove_abandoned(own)
    with own.child(f"{PREFIX}{os.getpid()}") as group:
        for directory in group.directories:
            if (directory / "cpu.shares").exists():
                (directory / "cpu.shares").write_text(str(CPU_SHARES))
        yield group


def remove_abandoned(parent: Group) -> None:
    """A run that got SIGKILL leaves no process behind, but its empty groups."""
    for directory in parent.directories:
        for group in directory.glob(f"{PREFIX}*"):
            if not Path("/proc", group.name.removeprefix(PREFIX)).exists():
                with suppress(OSError):
                    Group([group]).remove()
