"""What the conformance scripts cannot check of `keep_ttl`: Python's own forms of the arguments."""

import distkv
import pytest


def test_the_mapping_form_of_update_refuses_the_option_but_not_the_key():
    with distkv.Node() as node, node.client() as db:
        with pytest.raises(TypeError, match="option of put"):
            db.update({"a": "1"}, keep_ttl=True)
        db.update(keep_ttl="yes")
        assert dict(db) == {b"keep_ttl": b"yes"}
