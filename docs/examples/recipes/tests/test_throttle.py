from datetime import UTC, datetime, timedelta

from support import create, receive, wait_for
from throttle import reindex_soon


def test_five_calls_in_a_minute_give_one_run(tq):
    create("search")
    minute = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(minutes=5)
    reindex_soon(tq, 9, minute + timedelta(hours=1))  # not due during the test
    for second in (0, 1, 20, 40, 59.999):
        reindex_soon(tq, 7, minute + timedelta(seconds=second))
    assert wait_for(lambda: receive(tq, "search")) == [{"product": 7}]
    assert receive(tq, "search") == []
    for product, when in [(8, minute), (7, minute + timedelta(minutes=1))]:
        reindex_soon(tq, product, when)
        assert wait_for(lambda: receive(tq, "search")) == [{"product": product}]
