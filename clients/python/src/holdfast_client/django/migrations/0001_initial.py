"""Each schema version has a migration of its own, because Django runs each migration once."""

from typing import Any

from django.db import migrations

from holdfast_client import migrate

# The schema version in tables.json when this migration was written. A test compares them.
VERSION = 1


def upgrade(apps: object, schema_editor: Any) -> None:
    migrate(schema_editor.connection)


class Migration(migrations.Migration):
    initial = True
    # Reversing keeps the tables, because they may hold events and unfinished work.
    operations = [migrations.RunPython(upgrade, migrations.RunPython.noop)]
