"""Speeds up password hashing in the forks that repeat a test's request.

By design, hashing takes longer than the rest of a request. The test process therefore writes each key that it
derives to a file, and the forks look keys up there. So each password that a test has stored still matches,
even if the test stored it after the fork.

A key that is not in the file has a salt that some fork has generated. Only forks compare such a key, so they
all derive it with the lowest cost parameters.
"""

import os
import tempfile

from holdfast_hunt_base import SETTINGS, wrap


def patch_hashlib(hashlib):
    # The file has no name, and every fork inherits its descriptor.
    shared = tempfile.TemporaryFile("a+b", buffering=0)

    def derive(arguments, exactly, cheaply):
        texts = [bytes(one) if isinstance(one, (bytearray, memoryview)) else one for one in arguments]
        name = hashlib.sha256(repr(texts).encode()).hexdigest()
        if "run" not in SETTINGS:
            key = exactly()
            shared.write(f"{name} {key.hex()}\n".encode())
            return key
        lines = os.pread(shared.fileno(), os.fstat(shared.fileno()).st_size, 0).decode().splitlines()
        known = dict(line.split(" ") for line in lines)
        return bytes.fromhex(known[name]) if name in known else cheaply()

    def pbkdf2_hmac(original, hash_name, password, salt, iterations, dklen=None):
        return derive(
            (hash_name, password, salt, iterations, dklen),
            lambda: original(hash_name, password, salt, iterations, dklen),
            lambda: original(hash_name, password, salt, 1, dklen),
        )

    def scrypt(original, password, *, salt, n, r, p, maxmem=0, dklen=64):
        return derive(
            (password, salt, n, r, p, dklen),
            lambda: original(password, salt=salt, n=n, r=r, p=p, maxmem=maxmem, dklen=dklen),
            lambda: original(password, salt=salt, n=2, r=1, p=1, dklen=dklen),
        )

    for around in (pbkdf2_hmac, scrypt):
        if hasattr(hashlib, around.__name__):  # scrypt depends on the version of OpenSSL
            wrap(hashlib, around.__name__, around)
