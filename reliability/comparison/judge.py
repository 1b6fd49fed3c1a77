"""Decides which differences between two builds' observations are failures."""

from collections import Counter
from dataclasses import dataclass, field

from comparison.differences import Correction, Difference, Rise
from comparison.observations import Answer, Observations

MAX_RISE = 1.25
# Smaller rises are ignored, because polling and the timing of background work cause them.
FLOORS = {
    "bytes read": 256 << 10,
    "bytes written": 256 << 10,
    "temporary bytes": 256 << 10,
    "entries replayed": 20,
    "audit records": 1,
    "bucket requests": 10,
    "bytes transferred": 1 << 20,
    # A compaction during a copy can cost another round, depending on the moment.
    "bytes transferred during work": 128 << 20,
    "unfinished": 0,
}
MAX_CORRECTED_SHARE = 0.05
"""The share of a section's accepted cases that one correction may cover."""


@dataclass
class Verdict:
    failures: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def section(
    old: Observations,
    new: Observations,
    listed: list[Difference],
    min_accepted: float,
    is_complete: bool,
) -> Verdict:
    """Judges answers and costs. With `is_complete`, every listed difference must occur."""
    verdict = Verdict()
    uses = Counter[Difference]()
    for feature, error in old.lacking.items():
        verdict.notes.append(f"the old build lacks {feature}: {_shorten(error)}")
    for feature in new.lacking.keys() - old.lacking.keys():
        verdict.failures.append(f"only the new build lacks {feature}: {new.lacking[feature]}")
    if not (old.answers or old.costs):
        verdict.failures.append("the old build has no observations")
    if old.answers:
        corrections = [entry for entry in listed if isinstance(entry, Correction)]
        _answers(old.answers, new.answers, corrections, min_accepted, uses, verdict)
    if old.costs:
        _costs(old, new, [entry for entry in listed if isinstance(entry, Rise)], uses, verdict)
    for entry in listed:
        why = entry.reason if isinstance(entry, Rise) else entry.wrong_result
        if uses[entry] or not is_complete:
            verdict.notes.append(f"listed, {uses[entry]} times: {_shorten(why)}")
        else:
            verdict.failures.append(f"a listed difference matches nothing: {why}")
    return verdict


def _answers(
    old: dict[str, Answer],
    new: dict[str, Answer],
    corrections: list[Correction],
    min_accepted: float,
    uses: Counter[Difference],
    verdict: Verdict,
) -> None:
    accepted = [case for case, answer in old.items() if answer.accepted]
    after = {case: new.get(case, Answer(False, "the case did not run")) for case in accepted}
    differing = {c for c in accepted if not after[c].accepted or after[c].text != old[c].text}
    smallest = [case for case in differing if differing.isdisjoint(old[case].parts)]
    verdict.notes.append(
        f"the old build accepted {len(accepted)} of {len(old)} cases; {len(smallest)} differ, "
        f"and {len(differing) - len(smallest)} more contain one of those"
    )
    if len(accepted) < min_accepted * len(old):
        verdict.failures.append(f"the old build accepted under {min_accepted:.0%} of the cases")
    for case in sorted(smallest, key=lambda case: (len(case), case)):
        before = old[case]
        if match := next((c for c in corrections if c.matches(case, before, after[case])), None):
            uses[match] += 1
        else:
            verdict.failures.append(_contrast(case, before.text, after[case].text))
    for correction in corrections:
        if uses[correction] > MAX_CORRECTED_SHARE * len(accepted):
            verdict.failures.append(
                f"a correction is too broad, with {uses[correction]} cases: "
                + correction.wrong_result
            )


def _costs(
    old: Observations,
    new: Observations,
    rises: list[Rise],
    uses: Counter[Difference],
    verdict: Verdict,
) -> None:
    counts = sum(map(len, old.costs.values()))
    verdict.notes.append(f"compared {counts} counts of {len(old.costs)} steps")
    for step, metrics in old.costs.items():
        if metrics.get("unfinished"):
            verdict.notes.append(f"the old build did not finish {step}")
        if new.costs.get(step, {}).get("unfinished"):
            verdict.notes.append(f"the new build did not finish {step}")
        for metric, before in metrics.items():
            after = new.costs.get(step, {}).get(metric)
            if after is None:
                verdict.failures.append(f"{step}: the new build has no count of {metric}")
            elif after <= before * MAX_RISE or after - before <= FLOORS[metric]:
                continue
            elif match := next((r for r in rises if r.allows(step, metric, before, after)), None):
                uses[match] += 1
            else:
                verdict.failures.append(f"{step}: {metric} rose from {before:,} to {after:,}")


def misreading(old: Observations, new: Observations) -> Verdict:
    """Requires that the old build rejects what the new one left, or reads the same events."""
    verdict = Verdict()
    opened = 0
    for case, written in new.answers.items():
        read = old.answers.get(case)
        if not written.accepted:
            verdict.failures.append(f"{case}: the new build failed: {written.text}")
        elif read is None:
            verdict.failures.append(f"{case}: the old build did not try the directory")
        elif not read.accepted:
            verdict.notes.append(f"{case}: the old build rejects it: {_shorten(read.text)}")
        elif read.text != written.text:
            verdict.failures.append(_contrast(case, read.text, written.text))
        else:
            opened += 1
    verdict.notes.append(f"the old build read {opened} of {len(new.answers)} directories")
    if not new.answers:
        verdict.failures.append("the new build used no feature")
    return verdict


def _contrast(case: str, old: str, new: str) -> str:
    """Shows both texts from shortly before their first difference."""
    same = next((i for i, (a, b) in enumerate(zip(old, new, strict=False)) if a != b), 0)
    start = same - 60 if same > 200 else 0
    return f"{case}\n    old: {_shorten(old[start:])}\n    new: {_shorten(new[start:])}"


def _shorten(text: str) -> str:
    text = " ".join(text.split())
    return text if len(text) <= 300 else text[:300] + "…"
