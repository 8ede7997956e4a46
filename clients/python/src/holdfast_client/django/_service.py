from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections
from django.db.backends.base.base import BaseDatabaseWrapper
from django.http import HttpRequest, HttpResponse
from django.urls import include, re_path
from django.views.decorators.csrf import csrf_exempt

from .. import _http
from .._coroutines import run_blocking


class Service(_http.Service[BaseDatabaseWrapper]):
    """A `Service` whose calls run in `transaction.atomic(using)`, so your functions can use the models.

    After each call, the connection is closed or returned to its pool, as after a request.
    """

    def __init__(
        self,
        name: str,
        *,
        token: str | Sequence[str] | None,
        using: str = DEFAULT_DB_ALIAS,
        retention_ms: int = _http.RETENTION_MS,
        idle_timeout_ms: int = _http.IDLE_TIMEOUT_MS,
    ) -> None:
        super().__init__(
            name,
            lambda: nullcontext(connections[using]),
            token=token,
            retention_ms=retention_ms,
            idle_timeout_ms=idle_timeout_ms,
        )

    @property
    def urls(self) -> Any:
        """For your urlpatterns: `path("holdfast/", service.urls)`."""

        @csrf_exempt
        def view(request: HttpRequest, action: str | None = None) -> HttpResponse:
            answering = self._respond(request.method or "", request.path, request.headers.get, request.body)
            status, headers, body = run_blocking(answering)
            return HttpResponse(body, status=status, headers=headers)

        # The token authenticates the call, and the service commits before it answers.
        vars(view).update(login_required=False, _non_atomic_requests=set(connections))
        return include([re_path("^" + _http.ROUTE, view)])
