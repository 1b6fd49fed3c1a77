//! Finds the names of a report that match nothing. The report on a misspelled name is empty, and
//! would pass for proof that there was no access.

use kimberlite::{At, CallOptions, Client, Error};

use super::bind_subjects;

const STORED_SQL: &str =
    "SELECT DISTINCT subject FROM _access WHERE subject IN ({subjects}) AND inventory = 1";
/// An `incomplete` row appears for any spelling. After a removal, so does a row without events for
/// every query that has named the spelling, such as a report's own.
const ACCESSED_SQL: &str = "SELECT DISTINCT subject FROM _access WHERE subject IN ({subjects}) \
                            AND seen <> 'incomplete' AND (events > 0 OR operation <> 'query')";

/// Returns the subjects that have neither an event nor an access.
pub(crate) async fn unmatched_subjects<'a>(
    client: &Client,
    subjects: &[&'a str],
    at: At,
) -> Result<Vec<&'a str>, Error> {
    let mut unmatched = subjects.to_vec();
    for statement in [STORED_SQL, ACCESSED_SQL] {
        if unmatched.is_empty() {
            break;
        }
        let (sql, params) = bind_subjects(statement, &unmatched);
        let found = client.as_core().query(&sql, &params, at, &CallOptions::default()).await?;
        for row in found.rows() {
            let subject = row.str(0)?;
            unmatched.retain(|other| *other != subject);
        }
    }
    Ok(unmatched)
}

/// Whether any audit record or any write, of any period, has this value in a column that
/// identifies callers.
pub(crate) async fn is_known_caller(
    client: &Client,
    column: &str,
    name: &str,
) -> Result<bool, Error> {
    for rows in ["_audit WHERE", "_access WHERE writes = 1 AND"] {
        let sql = format!("SELECT 1 FROM {rows} {column} = ? LIMIT 1");
        if client.query(&sql, (name,)).await?.row_count() > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
