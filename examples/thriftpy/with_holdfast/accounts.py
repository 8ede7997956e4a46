"""The accounts service: a transfer as try, confirm and cancel. Each phase commits at most once."""

from holdfast_client import Participant, StepRefusedError
from holdfast_client.thrift import ParticipantHandler, Step, make_server

from shop import accounts, open_pool, port_of


def hold(cursor, order, context):
    if not accounts.hold(cursor, order):
        raise StepRefusedError("no_money")


def settle(cursor, order, context):
    accounts.settle(cursor, order)


def refund(cursor, order, context):
    """Runs only if `hold` has committed. A `hold` that arrives later is refused."""
    accounts.refund(cursor, order)


STEPS = {"transfer": Step(try_=hold, confirm=settle, cancel=refund)}

if __name__ == "__main__":
    with open_pool("accounts") as pool:
        steps = ParticipantHandler(Participant("accounts"), pool.connection, STEPS)
        make_server(steps, port=port_of("accounts")).serve()
