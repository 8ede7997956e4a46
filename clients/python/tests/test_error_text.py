"""The log of a service has the cause of a failure, but not the values of its statement."""

import pytest
import sqlalchemy

from holdfast_client._outcomes import Evidence, Outcomes

# A traceback quotes its lines of code, so the secrets must not appear in them.
NUMBER, TEXT, PASSWORD = 987650123, "DE02120300000000202051", "hunter2"


def log_of(caplog, error):
    Outcomes().for_caller(error, Evidence(has_begun=True, was_alive=True))
    return caplog.text


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
@pytest.mark.parametrize(("value", "problem"), [(NUMBER, "check constraint"), (TEXT, "invalid input syntax")])
def test_leaves_out_the_values_of_a_statement(places, caplog, driver, value, problem):
    engine = sqlalchemy.create_engine(f"postgresql+{driver}:" + places[driver].split(":", 1)[1])
    with pytest.raises(sqlalchemy.exc.DBAPIError) as failure, engine.connect() as connection:
        connection.execute(sqlalchemy.text("create temporary table small (n integer check (n < 10))"))
        connection.execute(sqlalchemy.text("insert into small values (:n)"), {"n": value})
    engine.dispose()

    logged = log_of(caplog, failure.value)
    assert problem in logged and "test_error_text.py" in logged
    assert str(value) not in logged
    assert str(value) in str(failure.value)


def test_leaves_out_the_password_of_an_address(caplog):
    logged = log_of(caplog, OSError(f"no answer from https://shop:{PASSWORD}@pay.example/?token={PASSWORD}"))
    assert "https://shop:***@pay.example/?token=***" in logged
