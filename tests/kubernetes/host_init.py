"""Process 1 of a host: `host_init.py NAME DISK SHARED HIERARCHY...`, in new namespaces.

It confines the host, prints its process id as seen from outside, and starts a daemon for each line of its input. It
exits when that input ends, also if the test was killed. The kernel then kills every other process of the host.
"""

import json
import os
import signal
import socket
import sys
from pathlib import Path

import cgroups
from commands import run

# The kubelet refuses to start with other values. It gets files that have them, and the kernel's stay as they are.
EXPECTED_SETTINGS = {
    "kernel/keys/root_maxbytes": 25_000_000,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
}


def bind(source: Path | str, target: Path | str) -> None:
    run("mount", "--bind", source, target)


def make_read_only(mount_point: str) -> None:
    run("mount", "--options=remount,bind,ro", mount_point)


def mount_disk(disk: Path, shared: Path) -> None:
    """Gives the host its own /run, /var/lib and /var/log. Beside those, it can write only to `shared`."""
    bind(shared, shared)
    run("mount", "--types=tmpfs", "tmpfs", "/run")
    for name in "lib", "log":
        (disk / name).mkdir()
        bind(disk / name, f"/var/{name}")


def mount_sys(hierarchies: list[cgroups.Hierarchy]) -> None:
    """Replaces /sys by a read-only one, in which the host's own control groups are the roots."""
    run("umount", "--lazy", "/sys")
    run("mount", "--types=sysfs", "--read-only", "sysfs", "/sys")
    run("mount", "--types=tmpfs", "tmpfs", cgroups.MOUNTS)
    for hierarchy in hierarchies:
        hierarchy.mount_point.mkdir()
        options = hierarchy.controllers
        if options.startswith("name="):
            options = f"none,{options}"
        run("mount", "--types=cgroup", f"--options={options}", "cgroup", hierarchy.mount_point)


def mount_proc() -> None:
    """Mounts the host's /proc, in which only the settings of its own network can be changed."""
    run("mount", "--types=proc", "proc", "/proc")
    bind("/proc/sys", "/proc/sys")
    bind("/proc/sys/net", "/proc/sys/net")
    make_read_only("/proc/sys")
    for setting, value in EXPECTED_SETTINGS.items():
        file = Path("/run", setting.replace("/", "."))
        file.write_text(f"{value}\n")
        bind(file, f"/proc/sys/{setting}")
    # The kubelet follows the kernel's log.
    bind("/dev/null", "/dev/kmsg")


def start_daemon(command: list[str], log: str) -> None:
    streams = [
        (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
        (os.POSIX_SPAWN_OPEN, 1, log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644),
        (os.POSIX_SPAWN_DUP2, 1, 2),
    ]
    environment = {"PATH": os.environ["PATH"], "HOME": "/run", "TMPDIR": "/run"}
    ignored = [signal.SIGCHLD, signal.SIGPIPE, signal.SIGXFSZ]
    os.posix_spawnp(command[0], command, environment, file_actions=streams, setsigdef=ignored)


def main(name: str, disk: Path, shared: Path, controllers: list[str]) -> None:
    outer_pid = os.readlink("/proc/self")
    socket.sethostname(name)
    mount_disk(disk, shared)
    mount_proc()
    mount_sys([cgroups.Hierarchy(names, "/") for names in controllers])
    make_read_only("/")
    # The kubelet's mounts must reach the containers. `unshare` has already cut them off from the machine's.
    run("mount", "--make-rshared", "/")
    os.chdir(disk)
    # This makes the kernel reap the orphans, such as containerd's shims.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    print(outer_pid, flush=True)
    for line in sys.stdin:
        start_daemon(**json.loads(line))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]), sys.argv[4:])
