"""The summary of a backup."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupInfo:
    """A summary of a complete backup."""

    format: int
    """The version of the file format."""
    cluster: str
    """The id of the source cluster, in hexadecimal."""
    created_ms: int
    """When the backup was taken, in Unix milliseconds."""
    partitions: int
    """The partition count of the source cluster."""
    replication_factor: int
    """The replication factor of the source cluster."""
    revision: int
    """An upper bound of the revisions and fencing tokens that the source cluster had issued."""
    salvaged: bool
    """Whether the backup was salvaged from stopped nodes, and so may be incomplete."""
    keys: int
    """The number of keys."""
    bytes: int
    """Bytes of keys and values, uncompressed."""
    omitted: int
    """The number of leased keys, locks and elections that were left out."""
    users: int
    """The number of users, without `root`."""
    file_bytes: int
    """The size of the backup file."""
