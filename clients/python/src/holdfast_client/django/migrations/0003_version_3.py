from typing import Any

from django.db import migrations

from holdfast_client import migrate

# The schema version in tables.json when this migration was written. A test compares them.
VERSION = 3


def upgrade(apps: object, schema_editor: Any) -> None:
    migrate(schema_editor.connection)


class Migration(migrations.Migration):
    # `migrate` then commits by itself, retries while a table is locked, and builds indexes concurrently.
    atomic = False
    dependencies = [("holdfast", "0002_version_2")]
    # Reversing keeps the tables, which the previous release can still use.
    operations = [migrations.RunPython(upgrade, migrations.RunPython.noop)]
