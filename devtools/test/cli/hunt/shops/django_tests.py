"""An ordinary Django test: a test database, no socket, no CSRF token, and all rows are rolled back."""
from pathlib import Path
from django.contrib.auth.models import User
from django.db import connection
from django.test import TestCase


def setUpModule():
    connection.cursor().execute(Path("schema.sql").read_text())


class Shop(TestCase):
    def test_each_endpoint(self):
        self.client.force_login(User.objects.create(username="exists only in this test"))
        for path in ["/withdraw", "/signup", "/reserve", "/transfer/1/2", "/transfer/2/1", "/view"]:
            self.assertLess(self.client.post(path).status_code, 300)
