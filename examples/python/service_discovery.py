"""Service discovery: instances register under a lease, and clients watch the list.

service_discovery.py ENDPOINTS register SERVICE ADDRESS
service_discovery.py ENDPOINTS discover SERVICE
"""

import sys
from collections.abc import Iterator

import distkv

TTL = 5.0  # seconds until a crashed instance disappears


def register(db: distkv.Client, service: str, address: str) -> None:
    """Keeps an instance registered until the process ends. A server would run this on a thread."""
    while True:
        try:
            with db.lease(ttl=TTL) as lease:
                db.put(f"services/{service}/{address}", "", lease=lease)
                lease.wait_lost()  # after a long pause or outage: register again
        except (distkv.NotFoundError, distkv.UnavailableError, distkv.TimeoutError) as error:
            print(f"retrying: {error}", file=sys.stderr)


def discover(db: distkv.Client, service: str) -> Iterator[list[str]]:
    """Yields the addresses of a service: now, and after every change."""
    prefix = f"services/{service}/"
    addresses: set[str] = set()
    synced = False
    with db.watch(prefix=prefix, initial=True, mark_synced=True) as events:
        for event in events:
            address = event.key.decode().removeprefix(prefix)
            if event.synced:
                synced = True
            elif event.value is None:
                addresses.discard(address)
            else:
                addresses.add(address)
            if synced:
                yield sorted(addresses)


def main() -> None:
    match sys.argv[1:]:
        case [endpoints, "register", service, address]:
            with distkv.connect(endpoints) as db:
                register(db, service, address)
        case [endpoints, "discover", service]:
            with distkv.connect(endpoints) as db:
                for addresses in discover(db, service):
                    print(addresses, flush=True)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
