"""The hash of an input is stored, so it must be the same as in TypeScript and in earlier releases."""

import base64
import hashlib

import pytest

from holdfast_client._codec import hash_of


@pytest.mark.parametrize(
    ("value", "canonical"),
    [
        ({"b": 1, "a": [True, None]}, '{"a":[true,null],"b":1}'),
        ([10.0, -0.0, -10.0, 1.05, 0.5], "[10,0,-10,1.05,0.5]"),
        ([1e-5, 1e-7, 1e16, -1.5e21], "[0.00001,1e-7,10000000000000000,-1.5e+21]"),
        (["1.0", 'say "2.0', "\\", 3.0, "1e-05"], '["1.0","say \\"2.0","\\\\",3,"1e-05"]'),
        ({"\uffff": 1, "🍲": 2.0}, '{"🍲":2,"\uffff":1}'),
        ({"z": 1, "$holdfast": 2}, '{"$holdfast":"Object","value":[["z",1],["$holdfast",2]]}'),
    ],
)
def test_hashes_the_canonical_form(value, canonical):
    digest = hashlib.sha256(canonical.encode()).digest()
    assert hash_of(value) == base64.urlsafe_b64encode(digest).decode().rstrip("=")
