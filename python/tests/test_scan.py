"""scan: the keys of a range, in order, page by page."""

import gc
import random
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import distkv
import pytest


def numbered(own: bytes, count: int) -> dict[bytes, bytes]:
    return {own + b"%05d" % n: b"value %d" % n for n in range(count)}


def test_keys_come_in_the_order_of_their_bytes(kv: distkv.Client, own: bytes) -> None:
    tails = [b"", b"\0", b"\0\0", b"a", b"a\0", b"aa", b"b", b"caf\xc3\xa9", b"\x7f", b"\x80", b"\xff", b"\xff\xff"]
    pairs = {own + tail: tail[::-1] for tail in tails}
    shuffled = list(pairs.items())
    random.Random(7).shuffle(shuffled)
    kv.put_many(shuffled)
    assert list(kv.scan(prefix=own)) == list(pairs.items())
    assert list(kv.scan(prefix=own, reverse=True)) == list(pairs.items())[::-1]
    assert list(kv.scan(prefix=own.decode(), keys_only=True)) == list(pairs)
    assert list(kv.scan(prefix=bytearray(own), keys_only=True, reverse=True)) == list(pairs)[::-1]


def test_pairs_are_tuples_of_bytes(kv: distkv.Client, own: bytes) -> None:
    kv.put(own, "")
    (pair,) = kv.scan(prefix=own)
    assert pair == (own, b"")
    assert [type(pair), *map(type, pair)] == [tuple, bytes, bytes]


def test_a_range_has_its_start_and_not_its_end(kv: distkv.Client, own: bytes) -> None:
    a, b, c, d = (own + tail for tail in (b"a", b"b", b"c", b"d"))
    kv.put_many({key: b"" for key in (a, b, c, d)})
    assert list(kv.scan(start=b, end=d, keys_only=True)) == [b, c]
    assert list(kv.scan(start=b, end=d, keys_only=True, reverse=True)) == [c, b]
    assert list(kv.scan(start=b + b"\0", end=d + b"\0", keys_only=True)) == [c, d]
    assert list(kv.scan(start=d, end=b)) == []
    assert list(kv.scan(start=b, end=b)) == []


def test_a_whole_store_and_its_edges(tmp_path: Path) -> None:
    keys = [b"\0", b"a", b"\xfe\xff", b"\xfe\xff\xff", b"\xff", b"\xff\xff", b"\xff\xff\0", b"\xff\xff\xff"]
    with distkv.open(tmp_path, partitions=8) as db, distkv.connect(db.status().address) as thin:
        assert list(db.scan()) == []
        db.put_many({key: b"" for key in keys})
        for kv in (db, thin):

            def scanned(*, kv: distkv.Client = kv, **options: Any) -> list[bytes]:
                return list(kv.scan(keys_only=True, **options))

            assert scanned() == scanned(prefix=b"") == scanned(start="", end=None) == keys
            assert scanned(reverse=True) == keys[::-1]
            assert scanned(start=b"b") == keys[2:]
            assert scanned(end=b"b") == keys[:2]
            assert scanned(end=b"\xff\xff", reverse=True, limit=2) == [b"\xff", b"\xfe\xff\xff"]
            assert scanned(prefix=b"\xff") == keys[4:]
            assert scanned(prefix=b"\xff\xff") == keys[5:]
            assert scanned(prefix=b"\xff\xff\xff") == keys[7:]
            assert scanned(prefix=b"\xff\xff\xff\xff") == []
            assert scanned(prefix=b"\xff\xff", reverse=True) == keys[:4:-1]
            assert scanned(prefix=b"\xfe\xff") == keys[2:4]


def test_more_than_a_page(kv: distkv.Client, own: bytes) -> None:
    pairs = numbered(own, 3500)
    kv.put_many(pairs, timeout=30)
    assert list(kv.scan(prefix=own)) == list(pairs.items())
    assert list(kv.scan(prefix=own, reverse=True)) == list(pairs.items())[::-1]
    for limit in (0, 1, 2, 999, 1000, 1001, 3499, 3500, 3501, 2**62):
        assert list(kv.scan(prefix=own, keys_only=True, limit=limit)) == list(pairs)[:limit]
    newest = kv.scan(prefix=own, keys_only=True, limit=1500, reverse=True)
    assert list(newest) == list(pairs)[:1999:-1]


def test_large_values(kv: distkv.Client, own: bytes) -> None:
    pairs = {own + bytes([n]): bytes([n]) * 700_000 for n in range(12)}
    kv.put_many(pairs, timeout=30)
    assert dict(kv.scan(prefix=own, timeout=30)) == pairs


def test_reads_may_be_stale_or_near(kv: distkv.Client, own: bytes) -> None:
    pairs = numbered(own, 50)
    # A stale read may miss a part of a transaction that has just committed.
    kv.put_many(pairs, by_partition=True)
    for options in ({"consistency": "stale"}, {"consistency": "lease"}, {"prefer": "nearest"}):
        assert dict(kv.scan(prefix=own, **options)) == pairs  # type: ignore[call-overload]


def test_nothing_is_read_before_it_is_wanted(kv: distkv.Client, own: bytes) -> None:
    scan = kv.scan(prefix=own)
    kv.put(own, "late")
    assert next(scan) == (own, b"late")
    assert next(scan, None) is None
    kv.put(own + b"too late", "")
    assert next(scan, None) is None


def test_what_is_there_all_along_comes_once(kv: distkv.Client, own: bytes) -> None:
    pairs = numbered(own, 3000)
    kv.put_many(pairs, timeout=30)
    seen = []
    for n, key in enumerate(kv.scan(prefix=own, keys_only=True)):
        if n % 100 == 0:
            # In front of where it is, and behind.
            kv.batch([("put", own + b"%05d." % (n * 7919 % 3000), ""), ("put", own + b"%05d" % n, "anew")])
        seen.append(key)
    assert seen == sorted(set(seen))
    assert set(pairs) <= set(seen)


def test_two_scans_do_not_mind_each_other(kv: distkv.Client, own: bytes) -> None:
    pairs = numbered(own, 10)
    kv.put_many(pairs)
    up, down = kv.scan(prefix=own), kv.scan(prefix=own, reverse=True)
    both = list(zip(up, down, strict=True))
    assert [pair for pair, _ in both] == [pair for _, pair in both][::-1] == list(pairs.items())


@pytest.mark.parametrize("option", ["prefix", "start", "end"])
@pytest.mark.parametrize("bad", [1, ["k"], 1.5])
def test_a_bound_of_the_wrong_type(db: distkv.Client, option: str, bad: Any) -> None:
    with pytest.raises(TypeError, match=f"{option} must be bytes, .*not `{type(bad).__name__}`"):
        db.scan(**{option: bad})


@pytest.mark.parametrize(
    "options", [{"limit": "1"}, {"limit": 1.5}, {"reverse": 1}, {"keys_only": None}, {"unknown": 1}]
)
def test_an_option_of_the_wrong_type(db: distkv.Client, options: dict[str, Any]) -> None:
    with pytest.raises(TypeError):
        db.scan(**options)


def test_start_and_end_narrow_a_prefix(kv: distkv.Client, own: bytes) -> None:
    prefix = own + b"b/"
    keys = [prefix + b"%d" % n for n in range(7)]
    kv.put_many(dict.fromkeys([own + b"a", *keys, own + b"c"], ""))
    pages, start = [], b""
    while page := list(kv.scan(prefix=prefix, start=start, limit=3, keys_only=True)):
        pages.append(page)
        start = page[-1] + b"\0"
    assert pages == [keys[:3], keys[3:6], keys[6:]]
    assert list(kv.scan(prefix=prefix, end=keys[2], reverse=True, keys_only=True)) == [keys[1], keys[0]]
    assert list(kv.scan(prefix=prefix, start=own + b"c")) == []
    assert kv.transact(lambda tx: tx.scan(prefix=prefix, start=keys[5], keys_only=True)) == keys[5:]


def test_options_that_make_no_sense(db: distkv.Client) -> None:
    scan: Any = db.scan
    with pytest.raises(TypeError):
        scan(b"start", b"end")
    with pytest.raises(distkv.InvalidArgumentError, match="argument=`limit` value=`-1`"):
        scan(limit=-1)
    with pytest.raises(distkv.InvalidArgumentError, match="argument=`timeout`"):
        scan(timeout=-1)
    with pytest.raises(TypeError):
        distkv.Scan()


def test_after_its_client_is_closed(node: distkv.Node) -> None:
    client = node.client()
    client.put_many({f"closing {n}": "" for n in range(10)})
    scans = [client.scan(), client.scan()]
    next(scans[0])
    client.close()
    for scan in scans:
        for _ in range(2):
            with pytest.raises(distkv.ClosedError, match="the client is closed"):
                next(scan)
    scans[0].close()


def test_closing(db: distkv.Client) -> None:
    db.put_many({f"closing {n}": "" for n in range(10)})
    with db.scan(prefix="closing") as scan:
        assert iter(scan) is scan
        assert next(scan)[0] == b"closing 0"
        assert repr(scan) == "<distkv.Scan>"
    assert repr(scan) == "<distkv.Scan closed>"
    scan.close()
    calls: list[Callable[[], object]] = [lambda: next(scan), lambda: list(scan), scan.__enter__]
    for call in calls:
        with pytest.raises(distkv.ClosedError, match="the scan is closed"):
            call()
    assert db.get("closing 0") == b""
    with pytest.raises(ZeroDivisionError), db.scan() as scan:
        1 / 0  # noqa: B018
    assert repr(scan) == "<distkv.Scan closed>"


def test_a_scan_keeps_its_client_alive() -> None:
    def scan() -> distkv.Scan[tuple[bytes, bytes]]:
        client = distkv.Node().client()
        client.put_many({str(n): "" for n in range(10)})
        return client.scan()

    pairs = scan()
    gc.collect()
    assert [key for key, _ in pairs] == [str(n).encode() for n in range(10)]


def test_a_scan_is_for_one_thread_at_a_time(halved: distkv.Node) -> None:
    raised: list[type[BaseException]] = []
    with halved.client() as client:
        scan = client.scan(timeout=3)

        def read() -> None:
            try:
                next(scan)
            except distkv.Error as error:
                raised.append(type(error))

        threads = [threading.Thread(target=read) for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    first, last = raised
    assert first is distkv.InvalidArgumentError
    assert last in (distkv.TimeoutError, distkv.UnavailableError)


def test_a_scan_that_fails_may_be_asked_again(partly: distkv.Client) -> None:
    scan = partly.scan(keys_only=True, timeout=1)
    for _ in range(2):
        with pytest.raises((distkv.TimeoutError, distkv.UnavailableError)) as caught:
            next(scan)
        assert caught.value.answers is None


def test_annotations_may_say_what_it_gives() -> None:
    assert str(distkv.Scan[bytes]) == "distkv.Scan[bytes]"
