"""Holdfast's tables in a project that Alembic migrates."""

from importlib import import_module

from . import migrate
from ._connect import blocking
from ._database import DEFAULT_SCHEMA
from ._migrate import apply_versions
from ._schema import definitions

__all__ = ["include_name", "upgrade"]


def upgrade(*, schema: str = DEFAULT_SCHEMA) -> None:
    """Creates or upgrades the tables. Call it in a revision, and in a new one after you upgrade Holdfast.

    If an upgrade adds an index to a large table, it commits Alembic's transaction, and then builds the index
    without blocking writers. With `--sql`, the output is that of `holdfast migrate --print`.
    """
    op = import_module("alembic.op")
    context = op.get_context()
    if context.as_sql:
        for statement in definitions(context.dialect.name == "postgresql", schema)["script"]:
            context.impl.static_output(statement + ";")
    elif blocking(apply_versions)(op.get_bind(), schema=schema):
        with context.autocommit_block():
            migrate(op.get_bind(), schema=schema)


def include_name(name: str | None, type_: str, parent_names: object) -> bool:
    """Hides Holdfast's tables from autogenerate: `context.configure(…, include_name=include_name)`."""
    return not (type_ == "table" and name is not None and name.startswith("holdfast_"))
