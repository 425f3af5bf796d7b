import tierq

from status import make_report, request_report
from support import create, running, wait_for


def status_of(db, id):
    return db.execute("SELECT status, result, error FROM report_status WHERE id = %s", [id]).fetchone()


def test_the_row_has_the_result_or_the_error(db, tq):
    create("reports")
    good, bad = request_report(db, "1 2 3"), request_report(db, "one")
    assert status_of(db, good) == ("pending", None, None)
    with running("relay.py", "reports"), running("status.py"):
        wait_for(lambda: status_of(db, good) == ("done", "6", None))
        assert "ValueError" in wait_for(lambda: status_of(db, bad)[2])
    db.execute("UPDATE reports SET deadline = now() - interval '1 second'")
    assert [status_of(db, id)[0] for id in (good, bad)] == ["done", "overdue"]


def test_a_second_delivery_keeps_the_result(db):
    id = request_report(db, "1 2 3")
    make_report(tierq.Job({"id": str(id)}))
    db.execute("UPDATE reports SET input = '4'")
    make_report(tierq.Job({"id": str(id)}))
    assert status_of(db, id) == ("done", "6", None)
