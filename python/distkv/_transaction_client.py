"""Lets a `Map` use a transaction in place of a client."""

from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from ._entry import Entry
from ._native import Transaction

_T = TypeVar("_T")


class TransactionClient:
    """The methods of a client that `Map` and `JsonMap` call. The commit checks every read, so it has no revisions."""

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction
        self.get = transaction.get
        self.put = transaction.put

    def __contains__(self, key: bytes) -> bool:
        return key in self._transaction

    def __repr__(self) -> str:
        return repr(self._transaction)

    def get_entry(self, key: bytes) -> Entry | None:
        value = self.get(key)
        return None if value is None else Entry(value, 0, "linearizable")

    def delete(self, key: bytes, **_condition: int) -> bool:
        existed = key in self
        self._transaction.delete(key)
        return existed

    def delete_prefix(self, prefix: bytes, **_options: bool) -> None:
        for key in self._transaction.scan(prefix, keys_only=True):
            self._transaction.delete(key)

    def transact(self, function: Callable[[Transaction], _T]) -> _T:
        return function(self._transaction)

    def _scan_mapping(self, prefix: bytes, **options: Any) -> Iterator[Any]:
        return iter(self._transaction.scan(prefix, **options))

    def _count_mapping(self, prefix: bytes) -> int:
        return len(self._transaction.scan(prefix, keys_only=True))
