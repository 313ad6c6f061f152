"""In the cells of a notebook: a kernel of Jupyter's runs them, with an event loop that never ends."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import distkv
import pytest
from jupyter_client.blocking.client import BlockingKernelClient
from jupyter_client.manager import KernelManager, start_new_kernel

Kernel = tuple[KernelManager, BlockingKernelClient]


@pytest.fixture
def kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Kernel]:
    for name in ("IPYTHONDIR", "JUPYTER_RUNTIME_DIR", "JUPYTER_CONFIG_DIR"):
        monkeypatch.setenv(name, str(tmp_path / name))
    manager, client = start_new_kernel(kernel_name="python3", cwd=str(tmp_path))
    yield manager, client
    client.stop_channels()
    manager.shutdown_kernel(now=True)


def run(client: BlockingKernelClient, cell: str, result: str | None = None) -> dict[str, Any]:
    """What the kernel answers to a cell, which must go well; `result` is an expression to be read after it."""
    expressions = {"result": result} if result else {}
    told = client.execute_interactive(cell, user_expressions=expressions, timeout=60, output_hook=lambda _: None)
    assert told["content"]["status"] == "ok", told["content"]
    return dict(told["content"])


def test_cells_wait_and_await(kernel: Kernel, node: distkv.Node) -> None:
    client = kernel[1]
    run(client, f"import asyncio, distkv; from distkv import aio; db = await aio.connect('{node.address}')")
    run(client, "revisions = await asyncio.gather(*(db.put(bytes([n]), 'awaited') for n in range(9)))")
    run(client, f"waiting = distkv.connect('{node.address}'); waiting['z'] = 'waited for'")
    found = run(client, "found = [value async for _, value in db.scan()]", "found[0], len(found), found[-1]")
    assert found["user_expressions"]["result"]["data"]["text/plain"] == "(b'awaited', 10, b'waited for')"
    run(client, "waiting.close(); await db.close()")


def test_a_cell_that_waits_is_interrupted_and_the_next_one_runs(kernel: Kernel) -> None:
    manager, client = kernel
    run(client, "import distkv; node = distkv.Node(partitions=4); db = node.client()")
    # By default the kernel aborts the cells that arrive just after an error.
    waits = client.execute("print('waiting', flush=True); node.wait_departed()", stop_on_error=False)
    while True:
        said = client.get_iopub_msg(timeout=60)
        if said["header"]["msg_type"] == "stream" and said["parent_header"].get("msg_id") == waits:
            break
    manager.interrupt_kernel()
    told = client.get_shell_msg(timeout=60)
    assert told["content"]["ename"] == "KeyboardInterrupt", told["content"]
    found = run(client, "db.put('a', 'after')", "db.get('a')")
    assert found["user_expressions"]["result"]["data"]["text/plain"] == "b'after'"
    run(client, "node.close()")
