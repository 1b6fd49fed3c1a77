"""The judge fails on every unlisted difference, and on lists that excuse too much."""

from pathlib import Path

import pytest

from comparison import differences, judge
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


def test_the_old_build_reads_the_same_events_or_none():
    def failures(read, written=True):
        new = Observations({"move": Answer(written, "events")})
        return judge.misreading(Observations({"move": read} if read else {}), new).failures

    assert not failures(Answer(True, "events"))
    assert not failures(Answer(False, "error"))
    assert failures(Answer(True, "other events"))
    assert failures(None)
    assert failures(Answer(False, "error"), written=False)


def test_the_list_of_differences_is_validated(tmp_path: Path):
    differences.load(PACKAGE / "differences.toml", list(SECTIONS))
    file = tmp_path / "differences.toml"
    entry = '[[rise]]\nsection = "costs"\nstep = "a"\nmetric = "m"\nreason = "r"\n'
    file.write_text(entry)
    assert differences.load(file, list(SECTIONS)) == [Rise("costs", "a", "m", "r")]
    file.write_text(entry.replace("costs", "cost"))
    with pytest.raises(ValueError, match="no section 'cost'"):
        differences.load(file, list(SECTIONS))
