"""The location of Holdfast's tables."""

from __future__ import annotations

from dataclasses import dataclass

from ._checks import check, is_name


@dataclass(frozen=True)
class Tables:
    """The `--prefix` and `--schema` with which `holdfast migrate` created the tables."""

    prefix: str = "holdfast_"
    schema: str | None = None

    def __post_init__(self) -> None:
        check(
            "Tables",
            self.prefix == "" or is_name("prefix", self.prefix),
            self.schema is None or is_name("schema", self.schema, 63),
        )
        check("Tables", len(self.prefix.encode()) <= 32 or "prefix must have at most 32 bytes")


DEFAULT_TABLES = Tables()
