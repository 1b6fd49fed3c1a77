"""The pytest plugin: the fixture ``kimberlite_client``.

pytest loads this module in every project that has the package installed, so it imports the package
only when a test uses the fixture.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from collections.abc import Iterator

    from kimberlite import Client


@pytest.fixture
def kimberlite_client() -> Iterator[Client]:
    """A client with its own in-memory database."""
    from kimberlite.testing import database

    with database() as client:
        yield client
