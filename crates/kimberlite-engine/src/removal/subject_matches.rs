//! Compares events with the subjects of an erasure, and notes what each subject has matched.

use std::collections::HashMap;

use kimberlite_log::fold_subject;
use kimberlite_wire::SubjectFinding;

/// The suggestions for one subject.
const MAX_SIMILAR: usize = 5;

#[derive(Default)]
pub(crate) struct SubjectMatches {
    indexes: HashMap<Box<[u8]>, usize>,
    /// The same indexes by the subjects' folded spellings.
    folded: HashMap<String, Vec<usize>>,
    /// In the order of the subjects.
    pub(crate) findings: Vec<SubjectFinding>,
    /// For each subject, the number of readable events whose subject differs from it only in case or
    /// spaces, and is none of the other subjects.
    pub(crate) similar_events: Vec<u64>,
}

impl SubjectMatches {
    /// The subjects must be distinct. Without any, every event matches.
    pub(crate) fn new(subjects: &[String]) -> SubjectMatches {
        let mut folded = HashMap::<_, Vec<_>>::new();
        for (index, subject) in subjects.iter().enumerate() {
            folded.entry(fold_subject(subject)).or_default().push(index);
        }
        SubjectMatches {
            indexes: subjects.iter().map(|subject| subject.as_bytes().into()).zip(0..).collect(),
            folded,
            findings: vec![SubjectFinding::default(); subjects.len()],
            similar_events: vec![0; subjects.len()],
        }
    }

    /// Whether an event with this subject is selected. Call it once for each event.
    pub(crate) fn add(&mut self, subject: &[u8]) -> bool {
        if self.indexes.is_empty() {
            return true;
        }
        if let Some(&index) = self.indexes.get(subject) {
            self.findings[index].events += 1;
            return true;
        }
        if let Ok(subject) = str::from_utf8(subject)
            && !subject.is_empty()
        {
            for &index in self.folded.get(&fold_subject(subject)).into_iter().flatten() {
                self.similar_events[index] += 1;
                let similar = &mut self.findings[index].similar;
                if similar.len() < MAX_SIMILAR && !similar.iter().any(|other| other == subject) {
                    similar.push(subject.to_string());
                }
            }
        }
        false
    }

    pub(crate) fn index_of(&self, subject: &str) -> Option<usize> {
        self.indexes.get(subject.as_bytes()).copied()
    }
}
