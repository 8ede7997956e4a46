"""The business logic of the shop. Both versions use it, and it does not import Holdfast."""

import os
from pathlib import Path
from typing import Any

import thriftpy2
from psycopg import Connection
from psycopg_pool import ConnectionPool

idl = thriftpy2.load(str(Path(__file__).with_name("shop.thrift")), module_name="shop_thrift")

type Db = Connection[tuple[Any, ...]]

# Lets psycopg notice a connection that the network has dropped silently.
TIMEOUTS = {
    "connect_timeout": 10,
    "tcp_user_timeout": 15_000,
    "keepalives_idle": 10,
    "keepalives_interval": 5,
}


def port_of(service: str) -> int:
    return int(os.environ[f"{service.upper()}_PORT"])


def database_of(service: str) -> str:
    return os.environ[f"{service.upper()}_DATABASE_URL"]


def open_pool(service: str) -> ConnectionPool:
    """Opens the connection pool of a service. Each `with pool.connection()` block is one transaction."""
    return ConnectionPool(database_of(service), min_size=1, max_size=4, kwargs=TIMEOUTS, open=True)
