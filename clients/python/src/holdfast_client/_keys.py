"""Idempotency keys for calls to other systems."""

import hashlib
import uuid


def key_of(text: str) -> str:
    """Returns a hash as a version 8 UUID (RFC 9562), as `idempotencyKey` in TypeScript does."""
    digest = bytearray(hashlib.sha256(text.encode()).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x80
    digest[8] = digest[8] & 0x3F | 0x80
    return str(uuid.UUID(bytes=bytes(digest)))
