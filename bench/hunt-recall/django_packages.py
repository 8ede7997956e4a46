"""Plain sequential tests of Django and two of its packages. The argument selects one."""
import datetime, os, sys, time
from unittest.mock import patch

import django, psycopg2.extensions
from django.conf import settings

NAME = sys.argv[1]
address = psycopg2.extensions.parse_dsn(os.environ["DATABASE_URL"])
apps = {"totp": ["django_otp", "django_otp.plugins.otp_totp"], "update-or-create": []}.get(NAME, ["oauth2_provider"])
settings.configure(
    SECRET_KEY="only for this benchmark",
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    USE_I18N=False,
    USE_TZ=True,
    TIME_ZONE="UTC",
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", *apps],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": address.pop("dbname"), "OPTIONS": address}},
    OAUTH2_PROVIDER={
        "RESOURCE_SERVER_INTROSPECTION_URL": "http://auth.test",
        "RESOURCE_SERVER_AUTH_TOKEN": "token",
        "REFRESH_TOKEN_GRACE_PERIOD_SECONDS": 3600,
    },
)
django.setup()

from django.contrib.auth.models import User
from django.core.management import call_command
from django.db.backends.postgresql import base
from django.http import JsonResponse
from django.test import Client
from django.urls import path
from django.utils import timezone

base.utc_tzinfo_factory = lambda offset: timezone.utc  # Django 2 predates psycopg2 2.9.
urlpatterns = []
call_command("migrate", verbosity=0)
User.objects.all().delete()
ada = User.objects.create(username="ada")


def post(view, data=None, **headers):
    urlpatterns.append(path(view.__name__, view))
    response = Client().post(f"/{view.__name__}", data, **headers)
    assert response.status_code == 200, response.content


def totp():
    from django_otp import match_token, oath

    def verify(request):
        return JsonResponse({}, status=200 if match_token(ada, request.POST["code"]) else 403)

    post(verify, {"code": oath.totp(ada.totpdevice_set.create().bin_key)})


def introspection():
    from oauth2_provider.decorators import protected_resource

    @protected_resource()
    def profile(request):
        return JsonResponse({})

    with patch("requests.post") as server:
        server().status_code = 200
        server().json.return_value = {"active": True, "username": "ada", "exp": int(time.time()) + 3600}
        post(profile, HTTP_AUTHORIZATION="Bearer issued-elsewhere")


def refresh_token():
    from oauth2_provider import models, views

    client = models.Application.objects.create(user=ada, client_type="public", authorization_grant_type="password")
    expires = timezone.now() + datetime.timedelta(hours=1)
    access = models.AccessToken.objects.create(user=ada, application=client, token="access", scope="read", expires=expires)
    models.RefreshToken.objects.create(user=ada, application=client, token="refresh", access_token=access)
    post(views.TokenView.as_view(), {"grant_type": "refresh_token", "refresh_token": "refresh", "client_id": client.client_id})


def update_or_create():
    def invite(request):
        User.objects.get_or_create(username=request.POST["username"])
        User.objects.filter(username=request.POST["username"]).update(last_name="Lennon")
        return JsonResponse({})

    def rename(request):
        User.objects.update_or_create(username=request.POST["username"], defaults={"first_name": "John"})
        return JsonResponse({})

    post(invite, {"username": "john"})
    post(rename, {"username": "john"})


globals()[NAME.replace("-", "_")]()
