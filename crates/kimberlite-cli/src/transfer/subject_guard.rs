//! Looks for signs that a patient gets several subjects, or a subject several patients.

use std::collections::HashMap;
use std::hash::BuildHasher;

use super::identity::{self, Identity};
use super::line_list::LineList;
use super::numbering::{Doubt, Numberings};
use super::record::Record;
use super::template::Template;
use crate::failure::{CliResult, Failure};

/// Characters that come along when an identifier is copied from a web page or a document.
const INVISIBLE: [char; 8] =
    ['\u{ad}', '\u{200b}', '\u{200e}', '\u{200f}', '\u{202a}', '\u{202c}', '\u{2060}', '\u{feff}'];

/// The number of patients per file whose spelling is remembered, which bounds the memory.
const MAX_SPELLINGS: usize = 900_000;

/// What the user has stated about a file's values, which settles some doubts.
#[derive(Clone, Copy)]
pub(super) struct Confirmations<'a> {
    pub(super) not_nulls: &'a [String],
    pub(super) fhir_base: Option<&'a str>,
    pub(super) authorities: &'a [String],
}

/// The doubtful subjects of a file.
#[derive(Debug, Default)]
pub(super) struct SubjectGuard {
    floats: LineList,
    decorated: LineList,
    ragged_rows: LineList,
    indirect_references: LineList,
    second_patients: LineList,
    /// The lines whose patient found no room in `spellings`.
    uncompared: LineList,
    pub(super) numberings: Numberings,
    /// Maps the hash of a subject without padding and case to its exact hash and its first line.
    spellings: HashMap<u64, (u64, u64)>,
    /// `None` before the first subject.
    all_have_digits: Option<bool>,
}

impl SubjectGuard {
    /// Checks the `values` that a template's fields have in a record.
    pub(super) fn check(
        &mut self,
        values: &[String],
        template: &Template,
        record: &Record<'_>,
        confirmed: Confirmations<'_>,
        line: u64,
    ) -> CliResult<()> {
        let Some(last) = values.last() else { return Ok(()) };
        let is_confirmed = values.iter().any(|value| confirmed.not_nulls.contains(value));
        let has_digits = values.iter().any(|value| value.contains(char::is_numeric));
        if matches!(record, Record::Row(table) if table.is_ragged()) {
            // Some programs omit empty cells at the end, so the count alone proves nothing.
            if self.all_have_digits == Some(true) && !has_digits && !is_confirmed {
                return Err(Failure::usage(
                    "the row has too few or too many cells, and a subject unlike the earlier ones",
                )
                .hint(
                    "quote cells that contain separators or line breaks; --not-null TEXT confirms \
                     that a value is a subject",
                ));
            }
            self.ragged_rows.push(line);
        }
        *self.all_have_digits.get_or_insert(true) &= has_digits;
        if !is_confirmed {
            values.iter().try_for_each(|value| check_damage(value))?;
        }
        if last.ends_with(".0") {
            self.floats.push(line);
        }
        if values.iter().any(|value| value.starts_with(['\'', '"', '='])) {
            self.decorated.push(line);
        }
        if matches!(record, Record::Hl7(message) if message.has_second_patient()) {
            self.second_patients.push(line);
        }
        let mut fields = template.fields();
        if let (Some(field), None) = (fields.next(), fields.next())
            && field.is_reference()
            && last.contains([':', '?'])
        {
            self.indirect_references.push(line);
        }
        match identity::of_subject(template, values, record, confirmed.fhir_base)? {
            Some(identity) => self.check_identity(&identity, confirmed.authorities, line),
            None => Ok(()),
        }
    }

    /// Compares a patient identifier with the earlier ones of the file.
    fn check_identity(
        &mut self,
        identity: &Identity<'_>,
        confirmed: &[String],
        line: u64,
    ) -> CliResult<()> {
        let place = |line: u64| format!("line {}", line + 1);
        let mut is_uncompared = false;
        for numbering in &identity.numberings {
            self.numberings.add(numbering, || place(line), confirmed)?;
            let authority = &numbering.authority;
            if authority.is_fhir_server || authority.is_confirmed(confirmed) {
                continue;
            }
            let plain = identity.identifier.trim_start_matches('0').to_lowercase();
            let key = self.spellings.hasher().hash_one((&numbering.subjects, plain));
            let exact = self.spellings.hasher().hash_one(identity.identifier);
            match self.spellings.get(&key) {
                Some(&(earlier, first_line)) if earlier != exact => {
                    return Err(Doubt::Padding.failure(&place(first_line), ""));
                }
                None if self.spellings.len() < MAX_SPELLINGS => {
                    self.spellings.insert(key, (exact, line));
                }
                None => is_uncompared = true,
                Some(_) => {}
            }
        }
        if is_uncompared {
            self.uncompared.push(line);
        }
        Ok(())
    }

    /// Lists of lines, each with what those lines have.
    pub(super) fn findings(&self) -> [(&LineList, &'static str); 6] {
        [
            (&self.floats, "a subject that ends like 7.0, as if a spreadsheet had changed the key"),
            (
                &self.decorated,
                "a subject with a quote or a formula, which the plain key does not match",
            ),
            (
                &self.ragged_rows,
                "too few or too many cells, so the subject may come from the wrong column",
            ),
            (
                &self.indirect_references,
                "a URL, a URN or a search as the subject, which a subject like Patient/7 does not \
                 match",
            ),
            (&self.second_patients, "an MRG or a second PID; erasing that patient keeps the event"),
            (
                &self.uncompared,
                "a patient after the first 900,000, whose spellings are not compared",
            ),
        ]
    }
}

/// Rejects a value that is certainly not the identifier that its source meant.
fn check_damage(value: &str) -> CliResult<()> {
    let is_number = |text: &str| {
        !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || ".,".contains(c))
    };
    let is_rounded = ["E+", "e+"].iter().any(|mark| {
        value.split_once(mark).is_some_and(|(digits, power)| is_number(digits) && is_number(power))
    });
    let message = match (is_rounded, value.contains(INVISIBLE)) {
        (true, _) => {
            "the subject is a rounded number like 1.2E+15, which several patients may share"
        }
        (_, true) => "the subject has an invisible character, so the plain key would not match it",
        _ => return Ok(()),
    };
    Err(Failure::usage(message)
        .hint("export the key again as text; --not-null TEXT confirms that a value is a subject"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::numbering::{Authority, Numbering};

    /// Past the limit, known patients are still compared, and a finding lists the others.
    #[test]
    fn patients_past_the_limit_are_reported() {
        let check = |guard: &mut SubjectGuard, identifier: &str, line: u64| {
            let authority = Authority { name: "A".into(), ..Authority::default() };
            let numberings = vec![Numbering::new("p/", identifier, "", authority)];
            guard.check_identity(&Identity { identifier, numberings }, &[], line).is_ok()
        };
        let mut guard = SubjectGuard::default();
        assert!(check(&mut guard, "ann", 0));
        guard.spellings.extend((1..MAX_SPELLINGS as u64).map(|key| (key, (0, 0))));
        assert!(check(&mut guard, "ann", 1) && check(&mut guard, "bob", 2));
        assert!(!check(&mut guard, "ANN", 3));
        let note = |(lines, what): (&LineList, &str)| lines.note("f", ["has", "have"], what);
        let notes = Vec::from_iter(guard.findings().into_iter().filter_map(note));
        assert_eq!(notes.len(), 1);
        assert!(notes[0].starts_with("f: line 3 has a patient after the first 900,000"));
    }
}
