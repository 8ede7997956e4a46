import json
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest
from support import on, raises

from holdfast_client import NewEvent, publish, publish_many

COLUMNS = "partition_no, topic, message_key, payload, headers"
TEXT = "a 'quote', a \"quote\", a \\, 100%s? é 🍲"


def test_writes_the_same_rows_as_publish_in_the_same_order(stack):
    events = [
        NewEvent("e", TEXT, key=TEXT),
        NewEvent("f", {"n": 1.5}, key=7, id="named", subject="ann", headers={"by": TEXT}),
        NewEvent("e", None, key=uuid4()),
        NewEvent("e", 1, key="k", delay_ms=3_600_000),
        NewEvent("e", 2, key="k", delay_ms=datetime.now(UTC) + timedelta(days=400)),
    ]
    with stack.transaction() as db:
        ids = publish_many(db, "t", iter(events), order="commit")
        assert publish_many(db, "t", []) == []
        for event in events:
            publish(db, "t", **vars(event))
    ready = stack.sql(
        f"select {COLUMNS}, has_random_id, is_provisional from holdfast_outbox order by sequence"
    )
    delay = "cast((due_at_ms - (select min(published_at_ms) from holdfast_outbox)) / 1e8 as integer)"
    later = stack.sql(f"select {COLUMNS}, {delay} from holdfast_outbox_later order by id")
    assert (len(ready), len(later)) == (6, 4)
    assert (ready[:3], later[:2]) == (ready[3:], later[2:])
    assert later[0][-1] == 0 and later[1][-1] > 300
    assert json.loads(ready[0][3]) == {"type": "e", "data": TEXT}
    assert stack.sql("select message_id from holdfast_outbox order by sequence limit 3") == [
        (id,) for id in ids[:3]
    ]


@on("plain")
@pytest.mark.parametrize(
    ("code", "invalid"),
    [
        ("PAYLOAD_INVALID", NewEvent("e", float("nan"), key="k")),
        ("PAYLOAD_INVALID", NewEvent("e", 2, key="k", headers={"by": 7})),
        ("CONFIG_INVALID", NewEvent("e", 2, key="")),
        ("CONFIG_INVALID", NewEvent("e", 2, key="k", id="first")),
        ("CONFIG_INVALID", {"type": "e", "data": 2}),
    ],
)
def test_names_an_invalid_event_and_publishes_nothing(stack, code, invalid):
    with stack.transaction() as db:
        with raises(code, "at index 1"):
            publish_many(db, "t", [NewEvent("e", 1, key="k", id="first"), invalid])
        publish_many(db, "t", [NewEvent("e", 9, key="k", id="first")])
    assert stack.sql("select payload from holdfast_outbox") == [('{"type":"e","data":9}',)]
