//! Math functions, percentiles, variance and standard deviation.

use std::f64::consts::{E, FRAC_PI_2, FRAC_PI_4, LN_2, LN_10, PI, SQRT_2};

use kimberlite_engine::sql::QueryLimits;
use kimberlite_wire::{DataClass, Error, ErrorCode, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query, query_within, rows, without_timeout};

fn run(sql: &str) -> Result<Vec<Vec<Value>>, Error> {
    query(&FakeSnapshot::of(Vec::new()), sql, &[])
}

/// Evaluates an expression over a column `x` with the given comma-separated values.
fn over(values: &str, expression: &str) -> Result<Value, Error> {
    let values = values.replace(", ", "), (");
    let rows = run(&format!("WITH t(x) AS (VALUES ({values})) SELECT {expression} FROM t"))?;
    Ok(rows[0][0].clone())
}

/// Defines a table `n` whose column `i` counts from 0.
fn series(count: u32) -> String {
    format!("WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT {count})")
}

#[track_caller]
fn assert_close(actual: &Value, expected: Option<f64>, context: &str) {
    let is_close = match (actual, expected) {
        (Value::Float64(x), Some(y)) => *x == y || (x / y - 1.0).abs() < 1e-14,
        _ => *actual == Value::Null && expected.is_none(),
    };
    assert!(is_close, "{context}: got {actual:?}, expected {expected:?}");
}

/// Every math function returns a known value, however its name is written.
#[test]
fn math_functions_return_known_values() {
    for (call, expected) in [
        ("acos(-1)", PI),
        ("asin(1)", FRAC_PI_2),
        ("atan(1)", FRAC_PI_4),
        ("atan2(1, 0)", FRAC_PI_2),
        ("acosh(1.25)", LN_2),
        ("asinh(0.75)", LN_2),
        ("atanh(0.6)", LN_2),
        ("acosh(1e308)", LN_2 + 308.0 * LN_10),
        ("cos(pi() / 3)", 0.5),
        ("sin(pi() / 6)", 0.5),
        ("tan(pi() / 4)", 1.0),
        ("cosh(ln(2))", 1.25),
        ("sinh(ln(2))", 0.75),
        ("tanh(ln(2))", 0.6),
        ("ceil(2.1)", 3.0),
        ("ceiling(-2.9)", -2.0),
        ("floor(-2.1)", -3.0),
        ("trunc(-2.9)", -2.0),
        ("degrees(pi())", 180.0),
        ("radians(90)", FRAC_PI_2),
        ("exp(1)", E),
        ("exp(1000)", f64::INFINITY),
        ("log(1000)", 3.0),
        ("log10(0.01)", -2.0),
        ("log2(8)", 3.0),
        ("log(3, 81)", 4.0),
        ("mod(-7.5, 2)", -1.5),
        ("pow(2, -2)", 0.25),
        ("power('2', ' 1e1 ')", 1024.0),
        ("SQRT /* root */ (2)", SQRT_2),
        ("\"sqrt\"(CAST('6.25' AS BLOB))", 2.5),
    ] {
        assert_close(&over("0", call).unwrap(), Some(expected), call);
    }
    for call in ["floor(9223372036854775807)", "ceil('9223372036854775807')"] {
        assert_eq!(over("0", call), Ok(Value::Int64(i64::MAX)));
    }
}

/// Integers that a real cannot hold keep their digits. Other results keep SQLite's types.
#[test]
fn long_integers_are_not_rounded() {
    let long = 9_007_199_254_740_993;
    for x in ["9007199254740993", "'9007199254740993'"] {
        for call in ["abs(x)", "ceil(x)", "floor(x)", "trunc(x)", "round(x)", "round(x, 2)"] {
            assert_eq!(over(x, call), Ok(Value::Int64(long)), "{call} of {x}");
        }
        for (call, expected) in [
            ("mod(x, 9007199254740995)", long),
            ("mod(x, 10)", 3),
            ("mod(-x, 10)", -3),
            ("mod(9007199254740994, x)", 1),
            ("x - mod(x, 3000)", 9_007_199_254_740_000),
            // A real can hold these dividends, but not the results.
            ("x + 7 - mod(x + 7, 7)", 9_007_199_254_740_995),
            ("round(x + 1) - 1", long),
        ] {
            assert_eq!(over(x, call), Ok(Value::Int64(expected)), "{call} of {x}");
        }
        for (call, expected) in [("mod(x, 1e1)", 3.0), ("x % 1e1", 3.0), ("mod(x, 2.5)", 0.5)] {
            assert_eq!(over(x, call), Ok(Value::Float64(expected)), "{call} of {x}");
        }
    }
    for (call, expected) in [
        ("mod(7, 2) / 2", 0.5),
        ("round(7) / 2", 3.5),
        ("abs(trim('-7')) / 2", 3.5),
        ("round(2.5)", 3.0),
        ("round(-0.125, 2)", -0.13),
        ("round(1e300, 2)", 1e300),
    ] {
        assert_eq!(over("0", call), Ok(Value::Float64(expected)), "{call}");
    }
    for (x, call) in [("'18446744073709551617'", "mod(x, 10)"), ("-9223372036854775808", "abs(x)")]
    {
        assert_eq!(over(x, call).unwrap_err().code, ErrorCode::QueryExecution, "{call}");
    }
}

/// Domain errors give NULL, and arguments that are not numbers fail.
#[test]
fn undefined_results_are_null() {
    for call in ["sqrt(-1)", "ln(0)", "log(1, 5)", "log(2, 0)", "acos(2)", "mod(1, 0)"] {
        assert_eq!(over("0", call), Ok(Value::Null), "{call}");
    }
    for call in ["floor(x)", "cos(x)", "pow(x, 0)", "pow(1, x)", "log(2, x)"] {
        assert_eq!(over("NULL", call), Ok(Value::Null), "{call}");
        for x in ["''", "'n/a'", "'8 kg'", "'inf'", "'NaN'", "'0x10'", "'.'", "x'ff'"] {
            assert_eq!(over(x, call).unwrap_err().code, ErrorCode::QueryExecution, "{call}: {x}");
        }
    }
}

/// Statistics skip NULL, accept numeric strings, and stay accurate at extreme magnitudes.
#[test]
fn statistics_return_known_values() {
    let sample = "9, 2, '4', NULL, 4.0, ' 4e0', 5, 5, 7";
    for (values, call, expected) in [
        (sample, "median(x)", Some(4.5)),
        (sample, "median(DISTINCT x + 0)", Some(5.0)),
        (sample, "percentile(x, 75)", Some(5.5)),
        (sample, "percentile(x, 100)", Some(9.0)),
        (sample, "percentile_cont(x, '0')", Some(2.0)),
        (sample, "percentile_disc(x, 0.99)", Some(7.0)),
        (sample, "stddev_pop(x)", Some(2.0)),
        (sample, "var_pop(x)", Some(4.0)),
        (sample, "variance(x)", Some(32.0 / 7.0)),
        (sample, "median(x) FILTER (WHERE 0)", None),
        ("NULL", "coalesce(median(x), var_pop(x))", None),
        ("3", "stddev(x)", None),
        ("0.1, 0.1, 0.1", "stddev(x)", Some(0.0)),
        ("9223372036854775807, 9223372036854775805", "var_samp(x)", Some(2.0)),
        ("-1.7e308, 1.7e308", "stddev_pop(x)", Some(1.7e308)),
        ("-1.7e308, 1.7e308", "var_pop(x)", Some(f64::INFINITY)),
        ("-1.7e308, 1.7e308", "median(x)", Some(0.0)),
        ("0, 2e-308, 4e-308", "stddev_samp(x)", Some(2e-308)),
    ] {
        assert_close(&over(values, call).unwrap(), expected, &format!("{call} of {values}"));
    }
}

/// Statistics see every event of a group, including groups that a table could merely count.
#[test]
fn statistics_group_events() {
    let snapshot = FakeSnapshot::of(vec![FakeTable::numbered("t", DataClass::Phi, 9)]);
    let sql = "SELECT median(data ->> 'n'), stddev(id) FROM t GROUP BY data ->> 'kind' ORDER BY 1";
    assert_eq!(rows(&snapshot, sql), [3.0, 4.0, 5.0].map(|x| [x, 3.0].map(Value::Float64)));
    let sql = "SELECT stddev(data ->> 'kind' > 'a'), count(*) FROM t GROUP BY data ->> 'kind'";
    assert_eq!(rows(&snapshot, sql), vec![[Value::Float64(0.0), Value::Int64(3)]; 3]);
}

/// Invalid inputs and fractions are errors, which do not quote the value.
#[test]
fn invalid_arguments_are_rejected() {
    let rejects = |values: &str, call: &str, words: &str| {
        let error = over(values, call).unwrap_err();
        assert_eq!(error.code, ErrorCode::QueryExecution, "{call}: {error}");
        assert!(error.detail.contains(words) && !error.detail.contains("secret"), "{error}");
    };
    for call in ["median(x)", "stddev(x)", "median(x) OVER (ROWS 1 PRECEDING)"] {
        for values in ["1, 2, 'secret'", "''", "'5 kg'", "x'00'"] {
            rejects(values, call, "not a number");
        }
        rejects("1, 9e999", call, "not a finite number");
    }
    for fraction in ["101", "-1", "NULL", "x"] {
        rejects("1, 2", &format!("percentile(x, {fraction})"), "from 0 to 100");
    }
    rejects("1, 2", "percentile(x, 'secret')", "not a number");
    rejects("1", "percentile_cont(x, 50)", "from 0 to 1 ");
}

/// Window results match those computed from scratch from the rows that SQLite puts in each frame.
#[test]
fn frames_match_a_direct_computation() {
    let bounds = [
        "UNBOUNDED PRECEDING",
        "9 PRECEDING",
        "2 PRECEDING",
        "CURRENT ROW",
        "3 FOLLOWING",
        "8 FOLLOWING",
        "UNBOUNDED FOLLOWING",
    ];
    for unit in ["ROWS", "RANGE", "GROUPS"] {
        for (at, start) in bounds[..6].iter().enumerate() {
            for end in &bounds[at.max(1)..] {
                check_frame(&format!("{unit} BETWEEN {start} AND {end}"));
            }
        }
        check_frame(&format!("{unit} BETWEEN 1 PRECEDING AND 4 PRECEDING"));
        check_frame(&format!("{unit} BETWEEN 4 FOLLOWING AND 1 FOLLOWING"));
        check_frame(&format!("{unit} 5 PRECEDING EXCLUDE CURRENT ROW"));
    }
}

fn check_frame(frame: &str) {
    let sql = format!(
        "{}, t AS (SELECT i, iif(i % 7, i * i * 7919 % 41 - 20, NULL) AS x FROM n) \
         SELECT group_concat(x) OVER w, median(x) OVER w, percentile(x, 87.5) OVER w, \
         percentile_disc(x || '', 0.25) OVER w, var_pop(x + 1e12) OVER w, stddev(x) OVER w \
         FROM t WINDOW w AS (PARTITION BY i % 2 ORDER BY i * i / 90 {frame})",
        series(80)
    );
    for row in run(&sql).unwrap() {
        let mut values: Vec<f64> = match &row[0] {
            Value::String(list) => list.split(',').map(|x| x.parse().unwrap()).collect(),
            _ => Vec::new(),
        };
        values.sort_by(f64::total_cmp);
        let count = values.len() as f64;
        let at = |rank: f64| {
            let (low, high) = (values.get(rank as usize)?, values[rank.ceil() as usize]);
            Some(low * (1.0 - rank.fract()) + high * rank.fract())
        };
        let mean = values.iter().sum::<f64>() / count;
        let squares: f64 = values.iter().map(|x| (x - mean).powi(2)).sum();
        let expected = [
            at((count - 1.0) * 0.5),
            at((count - 1.0) * 0.875),
            at(((count - 1.0) * 0.25).floor()),
            (count > 0.0).then(|| squares / count),
            (count > 1.0).then(|| (squares / (count - 1.0)).sqrt()),
        ];
        for (actual, expected) in row[1..].iter().zip(expected) {
            assert_close(actual, expected, frame);
        }
    }
}

/// An outlier leaves no rounding error behind in a moving frame.
#[test]
fn outliers_leave_no_trace() {
    let select = "SELECT stddev(iif(i, i / 8.0, -1.2345e200)) OVER (ORDER BY i ROWS 2 PRECEDING)";
    let rows = run(&format!("{} {select} FROM n", series(9))).unwrap();
    assert_eq!(rows[3..], vec![[Value::Float64(0.125)]; 6]);
}

/// Percentiles are charged only for the values that they currently hold. A variance holds none.
#[test]
fn memory_is_charged_and_released() {
    let limits = QueryLimits { memory_bytes: 1 << 20, ..without_timeout() };
    let exceeded = Some(ErrorCode::LimitExceeded);
    for (count, expression, expected) in [
        (140_000, "median(i)", exceeded),
        (140_000, "stddev(i)", None),
        (30_000, "median(i) OVER (ROWS UNBOUNDED PRECEDING)", exceeded),
        (30_000, "median(i) OVER (ROWS 100 PRECEDING)", None),
        (10_000, "(SELECT median(x) FROM (SELECT i AS x UNION ALL SELECT 1))", None),
    ] {
        let sql = format!("{} SELECT max(y) FROM (SELECT {expression} AS y FROM n)", series(count));
        let result = query_within(&FakeSnapshot::of(Vec::new()), &sql, &[], &limits);
        assert_eq!(result.err().map(|error| error.code), expected, "{expression}");
    }
}
