import re
import typing

import pytest
from support import ROOT

from tierq import _wire
from tierq._partition import partition_of

PROTO = "".join((ROOT / f"queue/api/tierq/v1/{name}.proto").read_text() for name in ("tierq", "job"))
SOURCE = "".join(path.read_text() for path in (ROOT / "queue/sdk/python/src/tierq").glob("*.py"))
SHARED_FIELDS = ("Status", "Receipts")
MESSAGES = [name for name, value in vars(_wire).items() if typing.is_typeddict(value) and name not in SHARED_FIELDS]


@pytest.mark.parametrize("name", MESSAGES)
def test_fields_match_the_proto(name):
    body = re.search(rf"^message {name} {{(.*?)^}}", PROTO, re.M | re.S)[1]
    sent = name.endswith("Request") or name == "OutMessage"
    types = {"bool": bool, "uint32": int, "uint64": int if sent else str}
    types.update({message: getattr(_wire, message) for message in MESSAGES})
    declared = {
        re.sub(r"_(.)", lambda match: match[1].upper(), field): list if label == "repeated " else types.get(kind, str)
        for label, kind, field in re.findall(r"^  (repeated |optional )?(\w+) (\w+) = ", body, re.M)
    }
    for field, hint in typing.get_type_hints(getattr(_wire, name)).items():
        assert declared[field] is (typing.get_origin(hint) or hint), field


def test_codes_and_enum_values_exist():
    known = set(re.findall(r"\w+", PROTO + (ROOT / "docs/reference/errors.md").read_text()))
    used = set(re.findall(r'"(?!TIERQ)([A-Z]+_[A-Z_]+)"', SOURCE))
    assert used - known == {"TLS_FAILED", "UNKNOWN_CA"}  # the package's own code, and an alert of TLS


def test_partitions_are_those_of_the_protocol_page():
    for key, expected in [(b"", [0, 2, 1, 38]), (b"customer-2", [1, 3, 3, 51]), (b"\xff\xfe", [0, 0, 4, 32])]:
        assert [partition_of(key, count) for count in (2, 4, 7, 64)] == expected


def test_the_license_is_that_of_the_repository():
    assert (ROOT / "queue/sdk/python/LICENSE").read_text() == (ROOT / "LICENSE").read_text()


@pytest.mark.parametrize("name", ["quickstart.py", "test_quickstart.py"])
def test_the_manual_shows_the_example(name):
    assert (ROOT / "docs/examples/python" / name).read_text() in (ROOT / "docs/use/python.md").read_text()
