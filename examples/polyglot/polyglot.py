"""One cluster of four programs, in Python, C++, Kotlin and Swift, each with a node inside. They share a secret.

They work off a queue that the cluster keeps. When a third of the jobs is done, one of the four is killed in the middle of a job,
which another one does when the job's claim expires. A picture shows how far each job is, a table who did how many.

Exit status: 0 if each job was done once, else 1.
"""

import argparse
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import quote

import distkv

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BUILT = ROOT / "dist" / "polyglot"
sys.path.append(str(ROOT / "examples" / "python"))

from demo import in_columns, say, tell, wait_until_settled  # noqa: E402
from members import Command, Member, MemberFailed, Members, first_line  # noqa: E402

WORKERS = {
    "Python": [sys.executable, f"{HERE}/worker.py"],
    "C++": [f"{BUILT}/worker"],
    "Kotlin": ["java", "-cp", f"{BUILT}/kotlin/classes:{ROOT}/dist/kotlin/lib/*", "WorkerKt"],
    "Swift": [f"{ROOT}/scripts/swift.sh", f"{BUILT}/swift/debug/worker"],
}
ENDS_WITHIN = 30.0
PROGRESS_WITHIN = 60.0


@dataclass
class Result:
    """Who did how many jobs."""

    jobs: int
    done: Counter[str]
    """By what is written on the jobs."""
    counted: dict[str, str]
    """What the workers say that are left. A job that was done twice is counted by two, and has one name on it."""
    killed: str | None
    seconds: float

    def good(self) -> bool:
        once = all(said == f"{name} did {self.done[name]} jobs" for name, said in self.counted.items())
        return once and self.done.total() == self.jobs

    def table(self, data: str) -> str:
        rows = [("jobs", f"{self.jobs}"), ("done once", f"{self.done.total()}")]
        for name in dict.fromkeys([*self.counted, *self.done]):
            rows.append((f"by {name}", f"{self.done[name]}{', then killed' if name == self.killed else ''}"))
        return in_columns([*rows, ("seconds", f"{self.seconds:.1f}"), ("data", data)])


def missing() -> dict[str, str]:
    """The languages that this machine lacks, and why: `make` leaves a note for each."""
    return {note.stem: note.read_text().strip() for note in BUILT.glob("*.missing")}


def new_secret_file(home: Path) -> Path:
    """Writes a new secret to a file that only its owner can read."""
    path = home / "secret"
    path.touch(mode=0o600)
    path.write_bytes(subprocess.check_output([ROOT / "dist" / "bin" / "distkv", "secret", "new"]))
    return path


def location(member: Member, secret_file: Path) -> str:
    """What a client of this member connects to."""
    return f"distkv://{member.address}?secret_file={quote(str(secret_file))}"


def worker(language: str, secret_file: Path) -> Command:
    """The command of the worker in a language."""
    return lambda data_dir, join: [*WORKERS[language], data_dir, str(secret_file), *join]


def run(home: Path, languages: Sequence[str], jobs: int) -> Result:
    secret_file = new_secret_file(home)
    with Members(home) as members:
        cluster: list[Member] = []
        for language in languages:
            join = [member.address for member in cluster]
            cluster.append(members.start(language, worker(language, secret_file), join))
            say(f"{language} is ready: node {cluster[-1].id} at {cluster[-1].address}")
        with distkv.connect(location(cluster[0], secret_file), timeout=30) as client:
            # Each newcomer gets its share at once: nobody works yet whom that could slow down.
            client.tune(moves_per_node=16)
            located = [replace(member, address=location(member, secret_file)) for member in cluster]
            wait_until_settled(located, lambda status: True)
            say(f"{len(cluster)} processes are one cluster, which gets {jobs} jobs")
            say(". is open, p taken by Python, P done by Python")
            began = time.monotonic()
            for n in range(jobs):
                client.queue("jobs").put(str(n))
            killed = watch(client, members, cluster, jobs)
            seconds = time.monotonic() - began
            for _ in cluster:
                client.queue("jobs").put("stop")
            done = Counter(name.decode() for _, name in client.scan(prefix="done/"))
        left = [member for member in cluster if member is not killed]
        # None may end before all are through: they are a majority only together.
        counted = {member.name: first_line(member.process, ENDS_WITHIN) for member in left}
        for member in left:
            end(member)
    return Result(jobs, done, counted, killed.name if killed else None, seconds)


def watch(client: distkv.Client, members: Members, cluster: Sequence[Member], count: int) -> Member | None:
    """Shows progress until `count` jobs are done. Kills one member during a job, and returns that member."""
    killed: Member | None = None
    letters = ["."] * count
    done, shown = 0, 0.0
    with client.watch(prefix="", initial=True) as events:
        while done < count:
            event = events.next(timeout=PROGRESS_WITHIN)
            if event is None:
                raise MemberFailed(f"no job has changed for {PROGRESS_WITHIN:.0f} seconds")
            state, _, job = event.key.decode().partition("/")
            if state not in ("taken", "done") or letters[int(job)].isupper():
                continue
            name = (event.value or b"").decode()
            letters[int(job)] = name[0] if state == "done" else name[0].lower()
            done += state == "done"
            if time.monotonic() - shown > 0.5 or done == count:
                say("".join(letters))
                shown = time.monotonic()
            # Of two members neither could go on without the other.
            if killed is None and len(cluster) > 2 and state == "taken" and 3 * done >= count:
                killed = next(member for member in cluster if member.name == name)
                members.kill(killed)
                say(f"killed {name}, which had just taken job {job}")
    return killed


def end(member: Member) -> None:
    """Lets a worker end that is through."""
    member.process.communicate(timeout=ENDS_WITHIN)
    if member.process.returncode != 0:
        raise MemberFailed(f"{member.name} has not ended well, but with {member.process.returncode}")


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--jobs", type=int, default=60, metavar="N", help="[default: 60]")
    parser.add_argument("--data-dir", type=Path, metavar="DIR", help="an empty directory in /tmp or this clone, kept")
    options = parser.parse_args()
    lacking = missing()
    for language, reason in lacking.items():
        say(f"without {language}: {reason}")
    languages = [language for language in WORKERS if language not in lacking]
    return tell(lambda home: run(home, languages, options.jobs), options.data_dir)


if __name__ == "__main__":
    sys.exit(main())
