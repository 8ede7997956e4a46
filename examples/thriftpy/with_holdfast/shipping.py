"""The shipping service: a step and its compensation. Each runs in a transaction, and commits at most once."""

from holdfast_client import Participant, StepRefusedError
from holdfast_client.thrift import ParticipantHandler, Step, make_server

from shop import open_pool, port_of, shipping


def ship(cursor, order, context):
    if not shipping.ship(cursor, order):
        raise StepRefusedError("no_route")


def recall(cursor, order, context):
    shipping.recall(cursor, order)


STEPS = {"ship": Step(do=ship, compensate=recall)}

if __name__ == "__main__":
    with open_pool("shipping") as pool:
        steps = ParticipantHandler(Participant("shipping"), pool.connection, STEPS)
        make_server(steps, port=port_of("shipping")).serve()
