//! Compares events with the subjects of an erasure, and notes what each subject has matched.

use std::collections::HashMap;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::SubjectFinding;

/// The suggestions for one subject.
const MAX_SIMILAR: usize = 5;

#[derive(Default)]
pub(crate) struct SubjectMatches {
    indexes: HashMap<Box<[u8]>, usize>,
    /// The same indexes by the subjects' folded forms; empty unless suggestions are wanted.
    folded: HashMap<String, Vec<usize>>,
    /// In the order of the subjects.
    pub(crate) findings: Vec<SubjectFinding>,
}

impl SubjectMatches {
    /// The subjects must be distinct. Without any, every event matches.
    pub(crate) fn new(subjects: &[String]) -> SubjectMatches {
        SubjectMatches {
            indexes: subjects.iter().map(|subject| subject.as_bytes().into()).zip(0..).collect(),
            folded: HashMap::new(),
            findings: vec![SubjectFinding::default(); subjects.len()],
        }
    }

    /// Also collects similar subjects, and returns the filter that finds them. The index itself
    /// ignores ASCII case and surrounding spaces.
    pub(crate) fn suggest(&mut self, subjects: &[String]) -> AttributeFilter {
        let mut spellings = Vec::new();
        for (index, subject) in subjects.iter().enumerate() {
            self.folded.entry(fold(subject)).or_default().push(index);
            let cases = [subject.to_lowercase(), subject.to_uppercase()];
            spellings.extend([subject.clone(), subject.replace(is_space, ""), fold(subject)]);
            spellings.extend(cases);
        }
        spellings.retain(|spelling| !spelling.is_empty());
        spellings.sort_unstable();
        spellings.dedup();
        AttributeFilter::new(&[""; 0], &spellings)
    }

    /// Whether an event with this subject is selected. Call it once for each event.
    pub(crate) fn add(&mut self, subject: &[u8]) -> bool {
        if let Some(&index) = self.indexes.get(subject) {
            self.findings[index].events += 1;
            return true;
        }
        if !self.folded.is_empty()
            && let Ok(subject) = str::from_utf8(subject)
            && !subject.is_empty()
        {
            for &index in self.folded.get(&fold(subject)).into_iter().flatten() {
                let similar = &mut self.findings[index].similar;
                if similar.len() < MAX_SIMILAR && !similar.iter().any(|other| other == subject) {
                    similar.push(subject.to_string());
                }
            }
        }
        self.indexes.is_empty()
    }

    pub(crate) fn index_of(&self, subject: &str) -> Option<usize> {
        self.indexes.get(subject.as_bytes()).copied()
    }
}

/// Includes the invisible spaces that come with text copied from documents.
fn is_space(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}' | '\u{feff}')
}

fn fold(subject: &str) -> String {
    subject.replace(is_space, "").to_lowercase()
}
