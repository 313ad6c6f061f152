"""Lists the commands and flags in a binary's help. `python cli_help.py BINARY` prints a fixture for a release."""

import re
import sys
from pathlib import Path

from builds import FIXTURES, RELEASE
from processes import run

# The options of each command, such as "distkv user add".
Interface = dict[str, set[str]]


def options(help_text: str) -> set[str]:
    """Lists the flags, with whether they take a value, their choices and their environment variables."""
    found = set()
    for entry in re.split(r"\n {2,6}(?=[-<\[])", help_text)[1:]:
        declaration = re.split(r"  |\n", entry)[0]
        for flag in re.findall(r"--?\w[\w-]*", declaration) or ["positional"]:
            found.add(f"{flag} VALUE" if " <" in declaration else flag)
            found.update(f"{flag} ${variable}" for variable in re.findall(r"\[env:\s+(\w+)", entry))
            for choices in re.findall(r"\[possible\s+values:([^\]]*)", entry):
                found.update(f"{flag}={choice.strip()}" for choice in choices.split(","))
    return found


def interface(binary: Path, *command: str) -> Interface:
    """Reads the help of a command and of all commands below it."""
    text = run(binary, *command, "-h")
    found = {" ".join(["distkv", *command]): options(text)}
    # Matches the commands under any heading, whether the help has one list or several groups.
    for name in re.findall(r"^  ([a-z][a-z-]*)  ", text, re.MULTILINE):
        if name != "help":
            found |= interface(binary, *command, name)
    return found


def recorded_interface() -> Interface:
    lines = (FIXTURES / f"cli-{RELEASE}.txt").read_text().splitlines()
    return {command: set(flags.split(", ")) for command, flags in (line.split(": ", 1) for line in lines)}


if __name__ == "__main__":
    for command, flags in sorted(interface(Path(sys.argv[1])).items()):
        print(f"{command}: {', '.join(sorted(flags))}")
