import pytest
from quickstart import tq, worker

from tierq import testing


def test_a_signup_enqueues_a_mail():
    with testing.record(tq) as jobs:
        tq.enqueue("mail", "welcome", {"to": "ada"}, delay=60)  # Call your own code here.
    assert jobs == [testing.Enqueued("mail", "welcome", {"to": "ada"})]
    assert jobs[0].delay == 60


def test_the_handler_needs_a_recipient(capsys):
    testing.run(worker, "welcome", {"to": "ada"})
    assert capsys.readouterr().out == "welcome, ada\n"
    with pytest.raises(KeyError):
        testing.run(worker, "welcome", {})
