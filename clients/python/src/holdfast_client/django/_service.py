from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.http import HttpRequest, HttpResponse
from django.urls import include, re_path
from django.views.decorators.csrf import csrf_exempt

from .. import _http
from .._barrier import StepCall, StepOutcome
from .._coroutines import run_blocking
from .._inbox import Event
from .._service import Token


class Service(_http.Service[BaseDatabaseWrapper]):
    """A `Service` whose calls run in `transaction.atomic(using)`, so your functions can use the models.

    Around each call, the connections of all aliases are closed or returned to their pools, as for a request.
    """

    def __init__(
        self,
        name: str,
        *,
        token: Token,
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
        self._using = using

    @contextmanager
    def transaction(self) -> Iterator[BaseDatabaseWrapper]:
        """The same as `transaction.atomic(using)`, which already joins the transaction of a step."""
        with transaction.atomic(self._using):
            yield connections[self._using]

    def run_step(self, action: str, call: StepCall, input: Any = None) -> StepOutcome:
        with self._serving():
            return super().run_step(action, call, input)

    def handle_event(self, event: Event) -> bool:
        with self._serving():
            return super().handle_event(event)

    @property
    def urls(self) -> Any:
        """For your urlpatterns: `path("holdfast/", service.urls)`."""

        @csrf_exempt
        def view(request: HttpRequest, action: str | None = None) -> HttpResponse:
            answering = self._respond(request.method or "", request.path, request.headers.get, request.body)
            status, headers, body = run_blocking(answering)
            return HttpResponse(body, status=status, headers=headers)

        # Opt out of LoginRequiredMiddleware, because the token authenticates the call, and out of
        # ATOMIC_REQUESTS, because the service commits its own transaction.
        vars(view).update(login_required=False, _non_atomic_requests=set(connections))
        return include([re_path("^" + _http.ROUTE, view)])
