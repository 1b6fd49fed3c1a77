"""The signatures of SQL's functions and operators."""

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Form:
    """A function call or an operator, with `{}` in place of each argument."""

    template: str
    arguments: tuple[str, ...]
    """The types that it is meant for. `same` is one type for all such arguments."""
    result: str
    context: str


def _forms(context: str, table: list[tuple[str, str, str]]) -> list[Form]:
    """Expands rows of names, a pattern in which `@` is the name, and the result's type."""
    return [
        Form(
            re.sub(r"<(\w+)>", "{}", pattern).replace("@", name.replace("~", " ")),
            tuple(re.findall(r"<(\w+)>", pattern)),
            result,
            context,
        )
        for names, pattern, result in table
        for name in names.split()
    ]


# A tilde in a name stands for a space.
ARITHMETIC = _forms("row", [("+ - * / %", "(<number> @ <number>)", "number")])
PAIRED = ARITHMETIC + _forms(
    "row",
    [
        ("= <", "(<same> @ <same>)", "boolean"),
        ("||", "(<text> @ <text>)", "text"),
        ("coalesce nullif max", "@(<same>, <same>)", "same"),
    ],
)

OPERATORS = _forms(
    "row",
    [
        ("<> <= > >= IS IS~NOT IS~DISTINCT~FROM", "(<same> @ <same>)", "boolean"),
        ("BETWEEN", "(<same> @ <same> AND <same>)", "boolean"),
        ("IN NOT~IN", "(<same> @ (<same>, <same>))", "boolean"),
        ("AND OR", "(<boolean> @ <boolean>)", "boolean"),
        ("NOT", "(@ <boolean>)", "boolean"),
        ("IS~NULL IS~TRUE", "(<same> @)", "boolean"),
        ("LIKE GLOB", "(<text> @ <text>)", "boolean"),
        ("LIKE", "(<text> @ '%o%')", "boolean"),
        ("COLLATE", "(<text> @ NOCASE = 'NORTH')", "boolean"),
        ("- +", "(@ <number>)", "number"),
        ("& | << >>", "(<integer> @ <integer>)", "integer"),
        ("+ -", "(<time> @ 86400)", "time"),
        ("-> ->>", "(<json> @ '$.a')", "mixed"),
        ("CASE", "@ WHEN <boolean> THEN <same> ELSE <same> END", "same"),
        ("CASE", "@ <same> WHEN <same> THEN 1 ELSE 0 END", "integer"),
        ("INTEGER", "CAST(<number> AS @)", "integer"),
        ("REAL NUMERIC", "CAST(<number> AS @)", "real"),
        ("DECIMAL DECIMAL(12,2) NUMERIC(20,4)", "CAST(<number> AS @)", "decimal"),
        ("TEXT", "CAST(<same> AS @)", "text"),
        ("BLOB", "CAST(<text> AS @)", "blob"),
    ],
)

FUNCTIONS = _forms(
    "row",
    [
        ("abs ceil ceiling floor round sign trunc", "@(<number>)", "number"),
        ("round trunc", "@(<number>, 1)", "number"),
        ("acos acosh asin asinh atan atanh cos cosh sin sinh tan tanh", "@(<number>)", "real"),
        ("degrees radians exp ln log log10 log2 sqrt", "@(<number>)", "real"),
        ("atan2 log mod pow power", "@(<number>, <integer>)", "real"),
        ("pi", "@()", "real"),
        ("try_number", "@(<text>)", "number"),
        ("parse_duration", "@(<number>, 'ms')", "real"),
        ("decimal", "@(<number>, 20, 2)", "decimal"),
        ("ifnull min", "@(<same>, <same>)", "same"),
        ("if iif", "@(<boolean>, <same>, <same>)", "same"),
        ("likely unlikely", "@(<same>)", "same"),
        ("likelihood", "@(<same>, 0.5)", "same"),
        ("lower upper trim ltrim rtrim soundex unistr", "@(<text>)", "text"),
        ("hex quote typeof unistr_quote", "@(<same>)", "text"),
        ("length octet_length unicode subtype", "@(<text>)", "integer"),
        ("trim concat", "@(<text>, <text>)", "text"),
        ("concat_ws", "@('-', <text>, <same>)", "text"),
        ("instr", "@(<text>, <text>)", "integer"),
        ("like glob", "@(<text>, <text>)", "boolean"),
        ("replace", "@(<text>, <text>, '_')", "text"),
        ("substr substring", "@(<text>, <integer>, 3)", "text"),
        ("format printf", "@('%s', <same>)", "text"),
        ("printf", "@('%.2f %d', <number>, <integer>)", "text"),
        ("char", "@(65 + abs(<integer>) % 26)", "text"),
        ("unhex", "@(<text>)", "blob"),
        ("unbase64", "@(printf('%04d', abs(<integer>) % 10000))", "blob"),
        ("zeroblob", "@(<integer> % 9)", "blob"),
        ("date datetime parse_time", "@(<time>)", "time"),
        ("date datetime", "@(<time>, '+1 month', 'start of day')", "time"),
        ("date datetime", "@(<time>, '+09:00')", "time"),
        ("datetime", "@(<time>, 'Europe/Berlin')", "time"),
        ("time", "@(<time>)", "text"),
        ("julianday", "@(<time>)", "real"),
        ("unixepoch", "@(<time>)", "integer"),
        ("strftime", "@('%Y-%m %H:%M:%f', <time>)", "text"),
        ("timediff", "@(<time>, <time>)", "text"),
        ("date_trunc", "@('month', <time>)", "time"),
        ("date_trunc", "@('day', <time>, 'Europe/Berlin')", "time"),
        ("json jsonb json_pretty", "@(<json>)", "json"),
        ("json_array jsonb_array json_quote", "@(<same>)", "json"),
        ("json_object jsonb_object", "@('a', <same>)", "json"),
        ("json_array_length json_error_position json_valid", "@(<json>)", "integer"),
        ("json_type", "@(<json>)", "text"),
        ("json_extract jsonb_extract", "@(<json>, '$.a')", "mixed"),
        ("json_remove jsonb_remove", "@(<json>, '$.a')", "json"),
        ("json_insert json_replace json_set", "@(<json>, '$.a', <same>)", "json"),
        ("jsonb_insert jsonb_replace jsonb_set", "@(<json>, '$.a', <same>)", "json"),
        ("json_array_insert jsonb_array_insert", "@('[1]', '$[0]', <same>)", "json"),
        ("json_patch jsonb_patch", "@(<json>, <json>)", "json"),
        # Only the type of these results is the same in every run.
        ("random sqlite_version", "typeof(@())", "text"),
        ("randomblob", "typeof(@(4))", "text"),
        ("current_date current_time current_timestamp", "typeof(@)", "text"),
    ],
)

AGGREGATES = _forms(
    "aggregate",
    [
        ("count", "@(<same>)", "integer"),
        ("count", "@(DISTINCT <same>)", "integer"),
        ("min max", "@(<same>)", "same"),
        ("sum avg", "@(<number>)", "number"),
        ("sum", "@(<number>) FILTER (WHERE <boolean>)", "number"),
        ("total median stddev stddev_pop stddev_samp", "@(<number>)", "real"),
        ("variance var_pop var_samp", "@(<number>)", "real"),
        ("percentile", "@(<number>, 90)", "real"),
        ("percentile_cont percentile_disc", "@(<number>, 0.25)", "real"),
        ("group_concat string_agg", "@(<text>, ';' ORDER BY id)", "text"),
        ("json_group_array jsonb_group_array", "@(<same> ORDER BY id)", "json"),
        ("json_group_object jsonb_group_object", "@('k' || id, <same> ORDER BY id)", "json"),
    ],
)

WINDOWS = _forms(
    "window",
    [
        ("rank dense_rank", "@() OVER (ORDER BY <same>)", "integer"),
        ("percent_rank cume_dist", "@() OVER (ORDER BY <same> DESC)", "real"),
        ("row_number", "@() OVER (PARTITION BY <same> ORDER BY id)", "integer"),
        ("ntile", "@(3) OVER (ORDER BY <same> NULLS LAST, id)", "integer"),
        ("lag lead first_value last_value max", "@(<same>) OVER (ORDER BY id)", "same"),
        ("lag", "@(<same>, 1, <same>) OVER (ORDER BY id)", "same"),
        ("nth_value", "@(<same>, 2) OVER (ORDER BY id)", "same"),
        ("sum avg median stddev", "@(<number>) OVER (ORDER BY id ROWS 2 PRECEDING)", "number"),
        ("count", "@(*) OVER (ORDER BY <number> RANGE 5 PRECEDING)", "integer"),
    ],
)

ROW_FORMS = PAIRED + OPERATORS + FUNCTIONS
FORMS = ROW_FORMS + AGGREGATES + WINDOWS
