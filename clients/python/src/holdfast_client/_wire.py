"""Thrift messages in memory. Types are `Any`, because thriftpy2 builds them at run time."""

from pathlib import Path
from typing import Any

try:
    import thriftpy2
    from thriftpy2.protocol.binary import TBinaryProtocol
    from thriftpy2.thrift import TType
except ImportError as error:
    raise ImportError("Thrift needs thriftpy2; run: pip install thriftpy2") from error

IDL_PATH = Path(__file__).with_name("holdfast.thrift")
IDL: Any = thriftpy2.load(str(IDL_PATH), module_name="holdfast_client_thrift")
THRIFT: Any = thriftpy2.thrift
LIMIT_BYTES = 17 * 1_048_576  # the output of a saga has up to 16 MiB

_FIXED_BYTES = {TType.BOOL: 1, TType.BYTE: 1, TType.DOUBLE: 8, TType.I16: 2, TType.I32: 4, TType.I64: 8}
_DEPTH_MAX = 64


class Memory:
    """An in-memory Thrift transport. It reads from `frame` and writes to `written`."""

    def __init__(self, frame: bytes = b"") -> None:
        self._frame = frame
        self.offset = 0
        self.written = bytearray()

    def read(self, size: int) -> bytes:
        if not 0 <= size <= len(self._frame) - self.offset:
            raise ValueError("a length field is larger than the rest of the frame")
        self.offset += size
        return self._frame[self.offset - size : self.offset]

    def write(self, chunk: bytes) -> None:
        self.written += chunk

    def flush(self) -> None:
        pass


def protocol_of(memory: Memory) -> Any:
    protocol: Any = TBinaryProtocol
    return protocol(memory)


def check_struct(memory: Memory, struct: Any) -> None:
    """Raises ValueError unless the next bytes are a valid encoding of `struct`.

    Input that passes this check can be decoded in linear time.
    """
    start = memory.offset
    _check(memory, TType.STRUCT, (TType.STRUCT, struct), 0)
    memory.offset = start


def _check(memory: Memory, kind: int, expected: Any, depth: int) -> None:
    """Checks one encoded value.

    `expected` is either a Thrift type, or a tuple of a type and the specification of its members. It is None
    for an unknown field.
    """
    wanted, spec = expected if isinstance(expected, tuple) else (expected, None)
    if depth > _DEPTH_MAX:
        raise ValueError("the message is nested too deeply")
    if wanted is not None and kind != (TType.STRING if wanted == TType.BINARY else wanted):
        raise ValueError("a value has the wrong type")
    if kind in _FIXED_BYTES:
        memory.read(_FIXED_BYTES[kind])
    elif kind == TType.STRING:
        memory.read(int.from_bytes(memory.read(4), "big"))
    elif kind == TType.STRUCT:
        fields = spec.thrift_spec if spec else {}
        while (member := memory.read(1)[0]) != TType.STOP:
            field = fields.get(int.from_bytes(memory.read(2), "big", signed=True))
            _check(memory, member, field and (field[0], field[2]), depth + 1)
    elif kind in (TType.LIST, TType.SET, TType.MAP):
        specs = (spec or (None, None)) if kind == TType.MAP else (spec,)
        members = list(zip(memory.read(len(specs)), specs, strict=True))
        for _ in range(int.from_bytes(memory.read(4), "big")):
            for member, member_spec in members:
                _check(memory, member, member_spec, depth + 1)
    else:
        raise ValueError("a value has an unknown type")
