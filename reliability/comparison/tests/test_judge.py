"""The judge fails on every unlisted difference, and on lists that excuse too much."""

from pathlib import Path

import pytest

from comparison import differences, judge, upgrade_page
from comparison.__main__ import PACKAGE, SECTIONS
from comparison.differences import Correction, Rise
from comparison.observations import Answer, Observations

FILLER = {f"case {n}": Answer(True, "same") for n in range(40)}
ROUNDING = Correction("sql", "^round", r"^2\.49$", r"^2\.5$", "It rounded down.")
MIB = 1 << 20


def answers(old, new, listed=(), min_accepted=0.5, is_complete=True):
    sides = Observations(FILLER | old), Observations(FILLER | new)
    return judge.section(*sides, list(listed), min_accepted, is_complete).failures


def costs(old, new, listed=()):
    sides = (Observations(costs={"start": counts}) for counts in (old, new))
    return judge.section(*sides, list(listed), 0, True).failures


@pytest.mark.parametrize("new", [{"q": Answer(True, "2")}, {"q": Answer(False, "1")}, {}])
def test_a_changed_rejected_or_missing_answer_fails(new):
    assert len(answers({"q": Answer(True, "1")}, new)) == 1


def test_a_lifted_refusal_passes():
    assert not answers({"q": Answer(False, "error")}, {"q": Answer(True, "1")})


def test_only_the_smallest_differing_case_is_reported():
    old = {"a": Answer(True, "1"), "f(a)": Answer(True, "1", ["a"])}
    [failure] = answers(old, {case: Answer(True, "2") for case in old})
    assert failure.startswith("a\n")
    [failure] = answers(old, old | {"f(a)": Answer(True, "2")})
    assert failure.startswith("f(a)\n")


def test_a_correction_must_match_the_case_and_both_results_of_one_row():
    def failures(case, old, new):
        return answers({case: Answer(True, old)}, {case: Answer(True, new)}, [ROUNDING], 0, False)

    assert not failures("round", "1 | 2.49", "1 | 2.5")
    assert failures("floor", "1 | 2.49", "1 | 2.5")
    assert failures("round", "1 | 2.49", "2.5 | 3")


def test_an_unused_correction_fails_with_the_default_seed():
    assert "matches nothing" in answers({}, {}, [ROUNDING])[0]
    assert not answers({}, {}, [ROUNDING], is_complete=False)


def test_a_broad_correction_fails():
    old, new = ({f"round {n}": Answer(True, text) for n in range(9)} for text in ("2.49", "2.5"))
    assert "too broad" in answers(old, new, [ROUNDING])[0]
    with pytest.raises(ValueError, match="specific"):
        Correction("sql", ".*", "", "error", "It was wrong.")


def test_too_little_accepted_work_fails():
    rejected = {f"q{n}": Answer(False, "error") for n in range(41)}
    assert "accepted under 50%" in answers(rejected, rejected)[0]
    assert judge.section(Observations(), Observations(), [], 0, True).failures


def test_only_the_old_build_may_lack_a_feature():
    whole, lacking = Observations(FILLER), Observations(FILLER, lacking={"indexes": "error"})
    verdict = judge.section(lacking, whole, [], 0, True)
    assert not verdict.failures
    assert "lacks indexes" in verdict.notes[0]
    assert judge.section(whole, lacking, [], 0, True).failures


def test_a_cost_fails_above_a_quarter_and_the_floor():
    assert not costs({"bytes read": 4 * MIB}, {"bytes read": 5 * MIB})
    assert costs({"bytes read": 4 * MIB}, {"bytes read": 5 * MIB + 1})
    assert not costs({"bytes read": 1}, {"bytes read": 1000})
    assert costs({"unfinished": 0}, {"unfinished": 1})
    assert costs({"bytes read": 1}, {})


def test_an_explained_rise_has_a_bound():
    listed = [Rise("costs", "^start", "bytes read", "It loads the index.", factor=2)]
    assert not costs({"bytes read": MIB}, {"bytes read": 2 * MIB}, listed)
    assert "rose" in costs({"bytes read": MIB}, {"bytes read": 3 * MIB}, listed)[0]
    assert "rose" in costs({"bytes written": MIB}, {"bytes written": 2 * MIB}, listed)[0]


def test_going_back_needs_the_same_events_or_a_note():
    def failures(read, obstacles, written=True):
        new = Observations({"move: new": Answer(written, "events")})
        return judge.going_back(Observations({"move: new": read}), new, obstacles).failures

    assert not failures(Answer(True, "events"), [])
    assert not failures(Answer(False, "error"), ["a tenant's move"])
    assert failures(Answer(False, "error"), ["a removed event"])
    assert failures(Answer(True, "other events"), ["a tenant's move"])
    assert failures(Answer(False, "error"), ["a tenant's move"], written=False)


def test_the_page_warns_only_of_features_of_later_releases():
    rows = [
        "feature | oldest",
        "--- | ---",
        "a | 9.8.7",
        "b | `ccccccc`, for both",
        "c | `aaaaaaa`",
    ]
    table = "".join(f"| {row} |\n" for row in rows)
    page = f"# Upgrading\n\n## {upgrade_page.HEADING}\n\n{table}\n## Notes\n\n| d | 9.0.0 |\n"
    release = upgrade_page.Release(["b" * 40, "a" * 40], (0, 1, 0))
    assert [text.strip() for text in upgrade_page.obstacles(page, release)] == ["a", "b"]
    with pytest.raises(ValueError, match="neither a commit nor a version"):
        upgrade_page.obstacles(page.replace("9.8.7", "soon"), release)


def test_the_list_of_differences_is_validated(tmp_path: Path):
    older, newer = (
        differences.load(PACKAGE / "differences.toml", commit, list(SECTIONS))
        for commit in ("c4f462cc00", "30f790eb00")
    )
    assert 0 < len(newer) == sum(entry.is_inherited for entry in older) < len(older)
    assert not differences.load(PACKAGE / "differences.toml", "0000000000", list(SECTIONS))
    file = tmp_path / "differences.toml"
    file.write_text('[[abc.rise]]\nsection = "cost"\nstep = "a"\nmetric = "m"\nreason = "r"\n')
    with pytest.raises(ValueError, match="no section 'cost'"):
        differences.load(file, "abc", list(SECTIONS))
