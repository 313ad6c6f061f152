"""Live configuration with asyncio: a local copy of the keys under `config/` that updates itself.

    live_configuration.py ENDPOINTS

Change it with `distkv put config/NAME VALUE`. Keys update independently, so store settings that must change
together in one value.
"""

import asyncio
import sys
from collections.abc import AsyncIterator

import distkv
from distkv import aio


async def configurations(db: aio.Client, prefix: str) -> AsyncIterator[dict[str, str]]:
    """Yields the complete configuration: now, and after every change."""
    while True:
        settings: dict[str, str] = {}
        synced = False
        try:
            async for event in db.watch(prefix=prefix, initial=True, mark_synced=True):
                name = event.key.decode().removeprefix(prefix)
                if event.synced:
                    synced = True
                elif event.value is None:
                    settings.pop(name, None)
                else:
                    settings[name] = event.value.decode()
                if synced:
                    yield dict(settings)
        except distkv.NotFoundError:
            continue  # the watch fell too far behind: list the keys again


async def main(endpoints: str) -> None:
    async with aio.connect(endpoints) as db:
        async for settings in configurations(db, "config/"):
            print(settings, flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    asyncio.run(main(sys.argv[1]))
