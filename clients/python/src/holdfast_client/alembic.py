"""Holdfast's tables in a project that Alembic migrates."""

from __future__ import annotations

from importlib import import_module

from . import migrate
from ._database import DEFAULT_SCHEMA
from ._migrate import definitions

__all__ = ["include_name", "upgrade"]


def upgrade(*, schema: str = DEFAULT_SCHEMA) -> None:
    """Creates or upgrades the tables. Call it in a revision, and in a new one after you upgrade Holdfast.

    With `--sql`, the output is that of `holdfast migrate --print`.
    """
    op = import_module("alembic.op")
    context = op.get_context()
    if not context.as_sql:
        return migrate(op.get_bind(), schema=schema)
    tables = definitions(context.dialect.name == "postgresql", schema)
    for statement in (tables["prelude"], *(text for version in tables["versions"] for text in version)):
        context.impl.static_output(statement + ";")


def include_name(name: str | None, type_: str, parent_names: object) -> bool:
    """Hides Holdfast's tables from autogenerate: `context.configure(…, include_name=include_name)`."""
    return not (type_ == "table" and name is not None and name.startswith("holdfast_"))
