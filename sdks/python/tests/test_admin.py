"""The Python types of administrative calls. The shared scenarios test what the calls do."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest

from conftest import run_python
from kimberlite import Client, DataClass, InvalidArgumentError, SetPolicyResult

ADDRESSES = ["memory:?allow_removal=true"]


@pytest.mark.parametrize(
    ("name", "value", "error"),
    [
        ("stream", None, TypeError),
        ("stream", False, TypeError),
        ("stream", -1, InvalidArgumentError),
        ("prefix", None, TypeError),
        ("dry_run", None, TypeError),
        ("keep_for", 30, TypeError),
        ("keep_for", timedelta(microseconds=-1), InvalidArgumentError),
        ("timeout_ms", 0, InvalidArgumentError),
    ],
)
def test_a_mistaken_option_changes_nothing(name: str, value: Any, error: type[Exception]) -> None:
    options: dict[str, Any] = {"keep_for": timedelta(days=1), name: value}
    with Client.connect(ADDRESSES, 1) as client:
        with pytest.raises(error, match=name):
            client.set_policy(**options)
        assert len(client.query("SELECT * FROM _policies")) == 0


@pytest.mark.parametrize("subjects", ["ab", b"ab", None, [b"a"], ["a", None], [["a"]]])
def test_subjects_must_be_a_list_of_strings(subjects: Any) -> None:
    """A bare string would otherwise erase the subjects that its characters name."""
    with Client.connect(ADDRESSES, 1) as client:
        with pytest.raises(TypeError, match="subjects"):
            client.erase_subjects("request-1", subjects)
        assert len(client.query("SELECT * FROM _erasures")) == 0
        found = client.erase_subjects("request-1", iter(["ab", "é"]), dry_run=True).subjects
        assert [match.subject for match in found] == ["ab", "é"]


def test_a_duration_is_rounded_up() -> None:
    with Client.connect(ADDRESSES, 1) as client:
        assert isinstance(client.set_policy(keep_for=timedelta(microseconds=1)), SetPolicyResult)
        assert client.query("SELECT keep_for_ms FROM _policies")[0][0] == 1


def test_results_and_codecs_load_on_first_use() -> None:
    loaded = run_python("import sys, kimberlite; print(*sys.modules)").split()
    assert not {"kimberlite.admin", "kimberlite._records"} & set(loaded)


def test_a_tenant_id_uses_all_64_bits() -> None:
    """Other numbers in a record must be below 2**63."""
    with Client.connect(ADDRESSES, 1) as client:
        assert client.create_tenant(2**64 - 2)
        assert client.tenants() == [1, 2**64 - 2]
        client.delete_tenant(2**64 - 2)


def test_a_listed_stream_matches_its_description(client: Client) -> None:
    """The two calls have separate decoders."""
    stream = client.create_stream("visits", DataClass.DEIDENTIFIED)
    client.append(stream, [b"one", b"two", b"three"])
    assert client.streams() == [client.stream_info(stream)]
