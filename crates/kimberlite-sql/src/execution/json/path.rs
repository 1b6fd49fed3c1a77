//! Paths into JSON, as SQLite's functions take them.

use std::ffi::c_int;

use rusqlite::ffi;

/// How many steps a path may have here.
const MAX_STEPS: usize = 64;

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathStep {
    /// `.label`
    Key(Box<[u8]>),
    /// `[2]`
    Index(usize),
    /// `[#-2]`
    FromEnd(usize),
}

/// The steps of a path like `$.a[1]`; `None` if it is invalid or only SQLite reads it.
pub(crate) fn parse(path: &[u8]) -> Option<Vec<PathStep>> {
    let mut rest = path.strip_prefix(b"$")?;
    if rest.contains(&0) {
        return None;
    }
    let mut steps = Vec::new();
    while let Some((first, after)) = rest.split_first() {
        let (step, left) = match first {
            b'.' => key(after)?,
            b'[' => index(after)?,
            _ => return None,
        };
        steps.push(step);
        rest = left;
    }
    (steps.len() <= MAX_STEPS).then_some(steps)
}

/// The steps of the operand of `->` and `->>`, which may also be just a label or an index.
pub(crate) fn parse_short(path: &[u8], kind: c_int) -> Option<Vec<PathStep>> {
    if path.first() == Some(&b'$') {
        return parse(path);
    }
    let is_index = path.starts_with(b"[") && path.ends_with(b"]") && path.len() >= 3;
    if kind == ffi::SQLITE_INTEGER {
        return Some(vec![match path.strip_prefix(b"-") {
            Some(back) => PathStep::FromEnd(number(back)?),
            None => PathStep::Index(number(path)?),
        }]);
    }
    if is_index {
        return parse(&[b"$", path].concat());
    }
    let is_plain = !path.iter().any(|byte| matches!(byte, 0 | b'"' | b'\\'));
    (is_plain && !path.is_empty()).then(|| vec![PathStep::Key(path.into())])
}

fn key(rest: &[u8]) -> Option<(PathStep, &[u8])> {
    let (key, left) = match rest.strip_prefix(b"\"") {
        Some(rest) => {
            let end = rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
            (&rest[..end], rest[end..].strip_prefix(b"\"")?)
        }
        None => {
            let end = rest.iter().position(|byte| matches!(byte, b'.' | b'['));
            let (key, left) = rest.split_at(end.unwrap_or(rest.len()));
            if key.is_empty() {
                return None;
            }
            (key, left)
        }
    };
    Some((PathStep::Key(key.into()), left))
}

fn index(rest: &[u8]) -> Option<(PathStep, &[u8])> {
    let end = rest.iter().position(|byte| *byte == b']')?;
    let (inner, left) = (&rest[..end], &rest[end + 1..]);
    let step = match inner.strip_prefix(b"#") {
        Some(b"") => PathStep::FromEnd(0),
        Some(back) => PathStep::FromEnd(number(back.strip_prefix(b"-")?)?),
        None => PathStep::Index(number(inner)?),
    };
    Some((step, left))
}

fn number(digits: &[u8]) -> Option<usize> {
    let is_short = (1..=9).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit);
    is_short.then(|| digits.iter().fold(0, |sum, digit| sum * 10 + usize::from(digit - b'0')))
}
