"""The SQL grammar keeps up with the product, and depends only on its seed."""

import re
from random import Random

from comparison.__main__ import PACKAGE
from comparison.sql_functions import FORMS
from comparison.sql_grammar import QUERIES, Grammar

ROOT = PACKAGE.parents[1]
WORDS = set(re.findall(r"\w+", " ".join([*(form.template for form in FORMS), *QUERIES]).lower()))


def test_it_has_every_function_that_the_engine_allows():
    page = (ROOT / "docs/reference/sql-functions.md").read_text()
    allowed = set(re.findall(r"`([a-z]\w+)`", page.partition("## Scalar functions")[2]))
    assert "coalesce" in allowed
    assert not allowed - WORDS


def test_it_has_every_function_that_the_reference_calls():
    page = (ROOT / "docs/reference/sql.md").read_text()
    code = " ".join(re.findall(r"`([^`]*)`", page))
    called = set(re.findall(r"\b([a-z_]+)\(", code))
    assert "date_trunc" in called
    assert not called - WORDS


def test_a_seed_determines_the_statements():
    first, again, other = (list(Grammar(Random(seed)).statements()) for seed in (1, 1, 2))
    assert first == again
    assert first != other
