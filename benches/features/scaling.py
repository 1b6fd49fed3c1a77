"""Times each feature through every interface that offers it, at one size and at ten times that."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median_low

from clinic import Clinic
from dataset import PROBE_EVENTS, WARDS
from interfaces import Job
from settings import Settings
from timing import markdown, progress, short

SCALE = 10
# A call is flagged if it grows this many times as much as its job,
GROWTH_LIMIT = 2
# or if it costs this many times as much as through the cheapest interface.
INTERFACE_LIMIT = 3
# Smaller differences are noise, or the start of the CLI's process.
GROWTH_SLACK_S = 0.005
INTERFACE_SLACK_S = 0.05
# A call is repeated until it has taken this much CPU time, at most three times.
REPEAT_BUDGET_S = 0.3
MAX_REPEATS = 3
MAX_INTERFACES = 4


def one(_: Clinic) -> int:
    return 1


def of_subject(_: Clinic) -> int:
    return PROBE_EVENTS


def every_event(clinic: Clinic) -> int:
    return clinic.events


def imported(clinic: Clinic) -> int:
    return len(clinic.imported)


@dataclass(frozen=True)
class Feature:
    name: str
    title: str
    # How many times larger the job is in the larger database.
    growth: int
    # What the call must return.
    expected: Callable[[Clinic], int] = one
    # The step before each call, which is not timed.
    prepare: Callable[[Clinic, Job], None] | None = None
    sql: str = ""
    # The interfaces' method, if it differs from the name.
    method: str = ""
    # Whether each call needs a subject of its own.
    has_subject: bool = False
    # Whether the call can be made again on the same database.
    is_repeatable: bool = True
    # Waits for work that the call leaves to the server, and is timed with it.
    finish: Callable[[Clinic], None] | None = None

    @property
    def call(self) -> str:
        return self.method or self.name.replace("-", "_")


def of_one_subject(
    name: str,
    title: str,
    expected: Callable[[Clinic], int] = of_subject,
    prepare: Callable[[Clinic, Job], None] | None = None,
    sql: str = "",
    method: str = "",
) -> Feature:
    return Feature(name, title, 1, expected, prepare, sql, method, has_subject=True)


# The order matters. Access reports precede the reads of all events, which they would list. Those
# reads precede the writes, and erasures precede the backup, for which they would wait.
FEATURES = [
    of_one_subject(
        "access-report", "access report", one, sql="SELECT * FROM _access WHERE subject = ?"
    ),
    of_one_subject("subject-request", "subject request"),
    of_one_subject("read-subject", "read a subject"),
    of_one_subject(
        "query-as-of", "query a subject's past", sql="SELECT * FROM visits WHERE subject = ?"
    ),
    Feature("list-streams", "list the streams", SCALE, Clinic.count_streams),
    Feature("read-all", "read the stream", SCALE, every_event),
    Feature("subscribe", "subscribe and catch up", SCALE, every_event),
    Feature("named-reader", "catch up a named reader", SCALE, every_event),
    Feature("worker-group", "catch up a worker group", SCALE, every_event),
    Feature("export-file", "export the stream", SCALE, every_event),
    Feature(
        "query-all",
        "select all rows",
        SCALE,
        every_event,
        sql="SELECT id, subject, type, text FROM visits",
        method="query",
    ),
    Feature(
        "query-view",
        "group a view",
        SCALE,
        lambda _: len(WARDS),
        sql="SELECT ward, sum(cents) FROM invoices GROUP BY ward",
        method="query",
    ),
    Feature(
        "create-index",
        "build a field index",
        SCALE,
        prepare=Clinic.drop_indexes,
        finish=Clinic.wait_for_indexes,
    ),
    Feature(
        "create-unique-index",
        "build a unique index",
        SCALE,
        prepare=Clinic.drop_indexes,
        finish=Clinic.wait_for_indexes,
    ),
    of_one_subject(
        "query-index",
        "query an indexed field",
        prepare=Clinic.create_indexes,
        sql="SELECT * FROM visits WHERE data ->> 'mrn' = 'mrn-' || ?",
        method="query",
    ),
    Feature("append-unique", "append a unique value", 1, prepare=Clinic.create_indexes),
    Feature("transact", "transaction", 1),
    Feature("create-stream", "create a stream", 1),
    Feature("sign", "sign a checkpoint", 1, prepare=Clinic.append_one),
    Feature("prove", "prove an event, and verify the proof", 1),
    Feature("verify-stream", "verify the stream", SCALE),
    Feature("verify-history", "verify the signed history", SCALE),
    of_one_subject("hold", "place and release a hold"),
    of_one_subject("preview-erasure", "preview an erasure"),
    of_one_subject("erase", "erase a subject"),
    # The subject's events are spread over all segments, which compaction rewrites.
    Feature("compact", "compact after an erasure", SCALE, one, Clinic.erase_one, has_subject=True),
    of_one_subject("statement", "erasure statement", one, Clinic.finish_an_erasure),
    Feature("backup", "back up", SCALE),
    Feature("update-backup", "update a backup", 1, prepare=Clinic.back_up),
    Feature("restore", "restore", SCALE, prepare=Clinic.back_up),
    Feature("import-file", "import a tenth as many events", SCALE, imported, Clinic.export_source),
    Feature("expire", "expire a tenth as many events", SCALE, imported, Clinic.add_due_events),
    Feature("move", "move the tenant", SCALE, is_repeatable=False),
]


@dataclass(frozen=True)
class Row:
    feature: Feature
    # For each interface that offers the feature, its CPU seconds at both sizes.
    costs: dict[str, tuple[float, float]]

    def flags(self, interface: str) -> list[str]:
        small, large = self.costs[interface]
        cheapest = min(cost for _, cost in self.costs.values())
        flags = []
        if large > small * self.feature.growth * GROWTH_LIMIT + GROWTH_SLACK_S:
            flags.append("grows")
        if large > cheapest * INTERFACE_LIMIT + INTERFACE_SLACK_S:
            flags.append("slow")
        return flags

    @property
    def is_flagged(self) -> bool:
        return any(map(self.flags, self.costs))

    def cell(self, interface: str) -> str:
        if interface not in self.costs:
            return "n/a"
        small, large = self.costs[interface]
        text = f"{short(small * 1e3)} → {short(large * 1e3)} ({large / small:.1f} ×)"
        flags = self.flags(interface)
        return f"**{text}, {', '.join(flags)}**" if flags else text


def sizes(settings: Settings) -> tuple[int, int]:
    small = settings.amount(10_000, 500)
    return small, small * SCALE


def cpu_seconds(feature: Feature, clinic: Clinic, index: int, repeats: int) -> float:
    """The median CPU time of the client and the server for the clinic's interface of this index."""
    interface = clinic.interfaces[index]
    costs: list[float] = []
    while len(costs) < repeats and sum(costs) < REPEAT_BUDGET_S:
        job = clinic.new_job(feature.sql, feature.has_subject)
        if feature.prepare is not None:
            feature.prepare(clinic, job)
        result, cost = clinic.time(interface, feature.call, job, feature.finish)
        if result != (expected := feature.expected(clinic)):
            raise RuntimeError(f"{feature.name}, {interface.name}: {result} instead of {expected}")
        costs.append(cost.cpu)
    return median_low(costs)


def measure(settings: Settings) -> list[Row]:
    features = [feature for feature in FEATURES if feature.name in settings.rows]
    if not features:
        return []
    repeats = min(settings.rounds, MAX_REPEATS)
    probes = sum(feature.has_subject for feature in FEATURES) * MAX_INTERFACES * repeats
    rows = []
    with ExitStack() as stack:
        small, large = (Clinic(stack, settings, events, probes) for events in sizes(settings))
        for feature in features:
            times = repeats if feature.is_repeatable else 1
            costs = {
                interface.name: (
                    cpu_seconds(feature, small, index, times),
                    cpu_seconds(feature, large, index, times),
                )
                for index, interface in enumerate(small.interfaces)
                if interface.method(feature.call) is not None
            }
            row = Row(feature, costs)
            progress(f"{feature.name}: " + "; ".join(f"{it} {row.cell(it)}" for it in costs))
            rows.append(row)
    return rows


def table(settings: Settings, rows: Sequence[Row]) -> str:
    names = ["Python", *(["TypeScript"] if settings.typescript else []), "CLI", "HTTP"]
    small, large = sizes(settings)
    lines = [[r.feature.title, f"{r.feature.growth} ×", *map(r.cell, names)] for r in rows]
    return (
        f"Each cell has the CPU milliseconds of client and server with {small:,} and with "
        f"{large:,} events, and their ratio.\n\n"
        + markdown(["feature", "growth of the job", *names], lines)
    )
