"""`distkv load --resume` against a node."""

import subprocess
import sys


def test_resume_refuses_an_edit_of_the_same_length(node, db, tmp_path):
    file = tmp_path / "pairs.tsv"

    def load(text, *flags):
        file.write_text(text)
        command = [sys.executable, "-m", "distkv", "load", file, "--format=tsv", f"--endpoints={node.address}", *flags]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    assert "no tab" in load("a\t1\nb\t2\nc 3\n").stderr
    assert "checkpoint does not match" in load("a\t9\nb\t2\nc\t3\n", "--resume").stderr
    assert db == {b"a": b"1", b"b": b"2"}
    assert load("a\t1\nb\t2\nc\t3\n", "--resume").stdout == "loaded 1, after 2 before\n"

    (tmp_path / "pairs.tsv.progress").write_text('{"offset":4,"lines":1}\n')
    assert load("a\t1\nb\t2\nc\t3\n", "--resume").stdout == "loaded 2, after 1 before\n"
