//! Finds where a report's subjects have events, and their other spellings. A report covers only
//! exact subjects, so it could otherwise omit some of a person's events unnoticed.

use std::collections::{HashMap, HashSet};

use kimberlite::{Client, Error, ErrorCode};
use kimberlite_log::fold_subject;

use super::{INVENTORY_SQL, bind_subjects};
use crate::output::escape;

/// The stored subjects that equal a report's, except for case and spaces.
pub(crate) struct Inventory {
    /// Each subject, whether it has events in an audited stream, and its other streams.
    rows: Vec<(String, bool, String)>,
    /// False if the server is too old to search for other spellings.
    has_spellings: bool,
}

impl Inventory {
    /// Covers all PHI streams, and the others for which the token has a grant. It discloses no
    /// events, and so counts as no access to them.
    pub(crate) async fn of(client: &Client, subjects: &[&str]) -> Result<Inventory, Error> {
        let (similar_sql, params) = bind_subjects(INVENTORY_SQL, subjects);
        match client.query_as(&similar_sql, params.clone()).await {
            // Earlier servers lack the column.
            Err(error) if error.code == ErrorCode::QuerySyntax => {
                let exact_sql = similar_sql.replace("WHERE similar_to IN", "WHERE subject IN");
                debug_assert_ne!(similar_sql, exact_sql);
                let rows = client.query_as(&exact_sql, params).await?;
                Ok(Inventory { rows, has_spellings: false })
            }
            rows => Ok(Inventory { rows: rows?, has_spellings: true }),
        }
    }

    /// Returns each stored subject that is not among `subjects`, and the one that it resembles.
    pub(crate) fn other_spellings<'a>(&'a self, subjects: &[&'a str]) -> Vec<(&'a str, &'a str)> {
        let named = HashSet::<&str>::from_iter(subjects.iter().copied());
        let by_folded: HashMap<String, &str> =
            subjects.iter().map(|subject| (fold_subject(subject), *subject)).collect();
        let others = self.rows.iter().map(|row| row.0.as_str()).filter(|it| !named.contains(it));
        others.filter_map(|other| Some((other, *by_folded.get(&fold_subject(other))?))).collect()
    }

    /// Describes what a report on `subjects` lacks. `remedy` says how to include another spelling.
    pub(crate) fn omissions(&self, subjects: &[&str], remedy: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.has_spellings {
            let warning = "the server is too old to search for other spellings of the subjects";
            warnings.push(warning.to_string());
        }
        for (other, subject) in self.other_spellings(subjects) {
            warnings.push(format!(
                "the subject {other:?} has events and is not included, although it differs from \
                 {subject:?} only in case or spaces; for the same person, {remedy}"
            ));
        }
        for subject in subjects {
            match self.rows.iter().find(|row| row.0 == *subject) {
                Some((_, true, streams)) if streams.is_empty() => {}
                Some((_, true, streams)) => warnings.push(format!(
                    "the subject {subject:?} also has events in streams that are not PHI, whose \
                     reads are not audited: {}",
                    escape::text(streams)
                )),
                Some((_, false, streams)) => warnings.push(format!(
                    "the subject {subject:?} has no events in PHI streams, and reads of other \
                     streams are not audited: {}",
                    escape::text(streams)
                )),
                None => warnings.push(format!(
                    "no event has the subject {subject:?}, so the report may not show who saw it; \
                     unless it was erased or has expired, check its case and spaces"
                )),
            }
        }
        warnings
    }
}
