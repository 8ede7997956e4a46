"""The location of Holdfast's tables."""

from __future__ import annotations

from dataclasses import dataclass

from ._checks import check, is_name


@dataclass(frozen=True)
class Tables:
    """The PostgreSQL schema in which `holdfast migrate` created the tables. SQLite has no schemas."""

    schema: str = "holdfast"

    def __post_init__(self) -> None:
        check("Tables", is_name("schema", self.schema, 63))


DEFAULT_TABLES = Tables()
