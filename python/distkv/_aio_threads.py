"""Runs a close without blocking the event loop."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor


async def close_on_thread(close: Callable[[], None]) -> None:
    """Blocks the loop only if no thread can start. The loop's own executor would need another thread to shut down."""
    executor = ThreadPoolExecutor(1, "distkv-close")
    try:
        closing = asyncio.get_running_loop().run_in_executor(executor, close)
    except RuntimeError:
        close()
    else:
        await closing
    finally:
        executor.shutdown(wait=False)
