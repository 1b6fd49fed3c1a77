//! Finds where a report's subjects have events, and their other spellings. A report covers only
//! exact subjects, so it could otherwise omit some of a person's events unnoticed.

use std::collections::{HashMap, HashSet};

use kimberlite::{Client, Error, ErrorCode};
use kimberlite_log::fold_subject;

use super::{INVENTORY_SQL, bind_subjects};

/// The stored subjects that equal a report's, except for case and spaces.
pub(crate) struct Inventory {
    /// Each subject, whether it has events in an audited stream, and its other streams.
    pub(crate) rows: Vec<(String, bool, String)>,
    /// False if the server is too old to search for other spellings.
    pub(crate) has_spellings: bool,
}

impl Inventory {
    /// Covers all PHI streams, and the others for which the token has a grant. It discloses no
    /// events, and so counts as no access to them.
    pub(crate) async fn of(client: &Client, subjects: &[&str]) -> Result<Inventory, Error> {
        let (exact_sql, params) = bind_subjects(INVENTORY_SQL, subjects);
        let similar_sql = exact_sql.replace("WHERE subject IN", "WHERE similar_to IN");
        debug_assert_ne!(similar_sql, exact_sql);
        match client.query_as(&similar_sql, params.clone()).await {
            // Earlier servers lack the column.
            Err(error) if error.code == ErrorCode::QuerySyntax => {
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
}
