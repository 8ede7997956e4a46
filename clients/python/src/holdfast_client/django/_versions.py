"""Optimistic locking, which Django does not have."""

from collections.abc import Mapping
from typing import Any

from django.db import models, router, transaction

from .._checks import INT64_MAX, check, is_count
from ..errors import VersionConflictError

_AS_LOADED: Any = object()
"""The default of `expected`. It is not None, because an empty form field must not select the default."""


def update_versioned(
    instance: models.Model,
    changes: Mapping[str, object],
    *,
    expected: int = _AS_LOADED,
    field: str = "version",
) -> None:
    """Applies `changes` to the instance's row if the row still has the expected version, and increases it.

    `expected` is the version that the editor saw. By default, it is the version with which `instance` was
    loaded. On success, the instance gets the changes and the new version. Like `QuerySet.update`, this sends
    no signals, but it does set `auto_now` fields. Every other writer of the row must increase the version.

    Raises VersionConflictError if the row was changed or deleted. The row and the instance are then
    unchanged, and the transaction stays usable. Raises InvalidArgumentError if `expected` is not an int.
    """
    meta: Any = instance._meta
    column = meta.get_field(field)
    # Read from `vars`: if the field is deferred, `getattr` would load the current version, which always
    # matches.
    version: Any = vars(instance).get(column.attname) if expected is _AS_LOADED else expected
    source = f"the version (was {field} deferred?)" if expected is _AS_LOADED else "expected"
    check(
        "update_versioned",
        not instance._state.adding or "the instance must be saved first",
        isinstance(column, models.IntegerField) or f"{field} must be an integer field",
        is_count(source, version, -INT64_MAX, INT64_MAX - 1),
        not any(name in (field, "pk") or meta.get_field(name).primary_key for name in changes)
        or "changes must not contain the version or the primary key",
    )
    using = router.db_for_write(type(instance), instance=instance)
    # Use a throwaway instance, because `pre_save` modifies the instance that it gets.
    scratch = type(instance).__new__(type(instance))
    stamps = {
        f.name: f.pre_save(scratch, False) for f in meta.concrete_fields if getattr(f, "auto_now", False)
    }
    values = {**stamps, **changes}
    # With multi-table inheritance, Django first selects the ids and then updates without the condition. So
    # check and increase the version in the table that has it. That locks the row, and a second statement can
    # then safely apply the changes.
    owner = column.model._meta.concrete_model
    is_one_table = not meta.concrete_model._meta.parents
    with transaction.atomic(using):
        seen = owner._base_manager.using(using).filter(
            pk=getattr(instance, owner._meta.pk.attname, instance.pk)
        )
        if not seen.filter(**{field: version}).update(
            **(values if is_one_table else {}), **{field: version + 1}
        ):
            raise VersionConflictError(
                f"{meta.label} with version {version} was changed or deleted", details={"expected": version}
            )
        if values and not is_one_table:
            type(instance)._base_manager.using(using).filter(pk=instance.pk).update(**values)
        computed = [name for name, value in values.items() if hasattr(value, "resolve_expression")]
        if computed:
            instance.refresh_from_db(using, computed)
    for name, value in {**values, field: version + 1}.items():
        if name not in computed:
            setattr(instance, name, value)
