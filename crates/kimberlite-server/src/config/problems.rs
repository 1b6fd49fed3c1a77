//! Collects everything that is wrong with a configuration, so that nobody fixes one mistake only to
//! learn of the next.

use kimberlite_wire::Error;

/// The mistakes found so far, each a separate sentence.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    list: Vec<Error>,
    /// Whether one of them was about a token: then a missing token is not reported as well.
    pub(crate) about_tokens: bool,
}

impl Problems {
    /// Adds a mistake.
    pub(crate) fn add(&mut self, problem: impl Into<String>) {
        self.list.push(Error::invalid(problem));
    }

    /// Adds the error of a check, or returns its result.
    pub(crate) fn note<T>(&mut self, result: Result<T, Error>) -> Option<T> {
        result.map_err(|error| self.list.push(error)).ok()
    }

    /// INVALID_ARGUMENT with every mistake: a single one inline, several as a list.
    pub(crate) fn into_result(self) -> Result<(), Error> {
        match self.list.as_slice() {
            [] => Ok(()),
            [one] => Err(Error::invalid(&one.detail).with_reason(one.reason())),
            several => {
                let list: String =
                    several.iter().map(|problem| format!("\n  - {}", problem.detail)).collect();
                let count = several.len();
                let error = Error::invalid(format!("there are {count} problems:{list}"));
                Err(several.iter().map(Error::reason).fold(error, Error::with_reason))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One problem is reported as it is; several are counted and listed.
    #[test]
    fn lists_every_problem() {
        assert_eq!(Problems::default().into_result(), Ok(()));
        let mut problems = Problems::default();
        problems.add("a is 1");
        assert_eq!(problems.note(Ok(7)), Some(7));
        problems.add("b is 2");
        assert_eq!(problems.note::<()>(Err(Error::invalid("c is 3"))), None);
        let detail = problems.into_result().unwrap_err().detail;
        assert_eq!(detail, "there are 3 problems:\n  - a is 1\n  - b is 2\n  - c is 3");
    }
}
