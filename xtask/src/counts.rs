//! Recognizes the summary lines of the test runners.

use std::fmt;
use std::ops::AddAssign;

/// Numbers of tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub passed: u64,
    pub failed: u64,
    pub skipped: u64,
}

impl Counts {
    /// The counts in a runner's summary line; `None` for any other line.
    pub fn parse(line: &str) -> Option<Counts> {
        let words: Vec<&str> = line.split([' ', ',', ';']).filter(|w| !w.is_empty()).collect();
        let number = |word: &str| word.parse::<u64>().ok();
        let before = |label: &str| {
            words.windows(2).find_map(|pair| number(pair[0]).filter(|_| pair[1] == label))
        };
        let of_total = |total: u64, failed: u64, skipped: u64| {
            Some(Counts { passed: total.checked_sub(failed + skipped)?, failed, skipped })
        };
        let none = Counts::default();
        match words[..] {
            // Node and Bun print a line for each number.
            ["#" | "ℹ", "pass", n] | [n, "pass"] => Some(Counts { passed: number(n)?, ..none }),
            ["#" | "ℹ", "fail" | "cancelled", n] | [n, "fail"] => {
                Some(Counts { failed: number(n)?, ..none })
            }
            ["#" | "ℹ", "skipped", n] | [n, "skip"] => {
                Some(Counts { skipped: number(n)?, ..none })
            }
            [_, "Tests", "run:", total, _, failures, _, errors, "Skipped:", skipped] => {
                of_total(number(total)?, number(failures)? + number(errors)?, number(skipped)?)
            }
            [_, "tests", "passed", failed, "tests", "failed", "out", "of", total] => {
                of_total(number(total)?, number(failed)?, 0)
            }
            ["100%", "tests", "passed", "out", "of", total] => of_total(number(total)?, 0, 0),
            _ => Some(Counts {
                passed: before("passed")?,
                failed: before("failed").unwrap_or(0),
                skipped: before("skipped").or(before("ignored")).unwrap_or(0),
            }),
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each runner's summary is understood, and its subtotals are not counted twice.
    #[test]
    fn reads_every_runner() {
        for (output, skipped) in [
            ("test result: FAILED. 7 passed; 2 failed; 1 ignored; 0 measured; 5 filtered out", 1),
            ("2 failed, 7 passed, 1 skipped in 3.20s", 1),
            ("# tests 10\n# pass 7\n# fail 1\n# cancelled 1\n# skipped 1", 1),
            (" 7 pass\n 2 fail", 0),
            (
                "[INFO] Tests run: 3, Failures: 0, Errors: 0, Skipped: 0, Time elapsed: 1 s\n\
                 [ERROR] Tests run: 10, Failures: 1, Errors: 1, Skipped: 1",
                1,
            ),
            ("78% tests passed, 2 tests failed out of 9", 0),
            ("100% tests passed out of 4\n60% tests passed, 2 tests failed out of 5", 0),
            ("All checks passed!\ngo: 7 passed, 2 failed", 0),
        ] {
            let mut sum = Counts::default();
            output.lines().filter_map(Counts::parse).for_each(|counts| sum += counts);
            assert_eq!(sum, Counts { passed: 7, failed: 2, skipped }, "{output}");
        }
    }
}
