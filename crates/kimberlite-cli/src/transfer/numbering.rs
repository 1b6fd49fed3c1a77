//! A patient identifier is unique only among those of one authority. This module describes which
//! authority's identifiers became which subjects, and finds contradictory descriptions.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use super::fhir;
use crate::failure::{CliResult, Failure};

/// Each new numbering is compared with all others.
const MAX_NUMBERINGS: usize = 10_000;

/// Who assigned an identifier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Authority {
    /// An HL7 namespace, a FHIR identifier system or a FHIR server; empty if it is unknown.
    pub(super) name: String,
    /// An OID or a similar id. Unlike the name, it is globally unique.
    pub(super) universal_id: String,
    /// An authority has a separate sequence for each type, such as MR and SS.
    pub(super) identifier_type: String,
    /// Whether the identifiers are the resource ids of a FHIR server.
    pub(super) is_fhir_server: bool,
}

impl Authority {
    /// What `--confirm-authority` calls it.
    fn label(&self) -> &str {
        if self.name.is_empty() { &self.universal_id } else { &self.name }
    }

    fn is_same(&self, other: &Authority) -> bool {
        let both = |a: &str, b: &str| (!a.is_empty() && !b.is_empty()).then(|| a == b);
        self.is_fhir_server == other.is_fhir_server
            && both(&self.identifier_type, &other.identifier_type).unwrap_or(true)
            && both(&self.universal_id, &other.universal_id)
                .unwrap_or_else(|| self.label().eq_ignore_ascii_case(other.label()))
    }

    pub(crate) fn is_confirmed(&self, confirmed: &[String]) -> bool {
        confirmed.iter().any(|name| {
            let name = if self.is_fhir_server { fhir::server_name(name) } else { name.clone() };
            name.eq_ignore_ascii_case(self.label())
        })
    }
}

/// How an authority's identifiers become subjects. It is stored where no erasure reaches it, so it
/// must contain nothing about a patient.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Numbering {
    /// The subject with `*` in place of the identifier, such as `patient/*`.
    pub(super) subjects: String,
    pub(crate) authority: Authority,
    /// The length of a numeric identifier; 0 for others.
    #[serde(default)]
    digits: usize,
    #[serde(default)]
    has_leading_zeros: bool,
}

/// What could go wrong if two numberings were both used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    SharedSubject,
    SplitPatient,
    Padding,
}

impl Doubt {
    /// The error. `other` names what has the other numbering, such as "line 3".
    pub(crate) fn failure(self, other: &str, more_hints: &str) -> Failure {
        let (message, hint) = match self {
            Doubt::SharedSubject => (
                format!(
                    "two patients may share a subject, because {other} has such subjects from \
                     another assigning authority, identifier type or FHIR server"
                ),
                "give each its own subjects, as in --subject-from \
                 'patient/{PID-3[5=MR].4}/{PID-3[5=MR]}'; --fhir-base names a FHIR server",
            ),
            Doubt::SplitPatient => (
                format!(
                    "a patient may get two subjects, because {other} has another form of subject \
                     for what may be the same assigning authority or FHIR server"
                ),
                "use one form for all of its patients; --fhir-base makes absolute references \
                 relative",
            ),
            Doubt::Padding => (
                format!(
                    "a patient may get two subjects, because {other} differs in the leading zeros \
                     or the case of identifiers"
                ),
                "make the identifiers uniform",
            ),
        };
        Failure::usage(message).hint(format!(
            "{hint}\n  if the subjects are correct, name each of the two authorities with \
             --confirm-authority NAME, or '' if it has no name{more_hints}"
        ))
    }
}

impl Numbering {
    /// The numbering of the subject that consists of `before`, `identifier` and `after`.
    pub(super) fn new(
        before: &str,
        identifier: &str,
        after: &str,
        authority: Authority,
    ) -> Numbering {
        // A FHIR server compares its ids as strings, so it cannot have padded one.
        let is_number = !authority.is_fhir_server && identifier.bytes().all(|b| b.is_ascii_digit());
        Numbering {
            subjects: format!("{before}*{after}"),
            authority,
            digits: if is_number { identifier.len() } else { 0 },
            has_leading_zeros: is_number && identifier.len() > 1 && identifier.starts_with('0'),
        }
    }

    /// Whether the authority is known, but only a comparison with other imports can protect it.
    pub(crate) fn omits_authority(&self) -> bool {
        let subjects = self.subjects.to_ascii_lowercase();
        let Authority { name, universal_id, .. } = &self.authority;
        let is_word = |(at, id): (usize, &str)| {
            !subjects[..at].ends_with(char::is_alphanumeric)
                && !subjects[at + id.len()..].starts_with(char::is_alphanumeric)
        };
        let is_included = |id: &String| {
            !id.is_empty() && subjects.match_indices(&id.to_ascii_lowercase()).any(is_word)
        };
        !self.authority.label().is_empty() && !is_included(name) && !is_included(universal_id)
    }

    pub(crate) fn has_subjects_of(&self, other: &Numbering) -> bool {
        self.subjects == other.subjects
    }

    /// Whether the two differ at most in the length and padding of their identifiers.
    pub(crate) fn is_like(&self, other: &Numbering) -> bool {
        self.has_subjects_of(other) && self.authority == other.authority
    }

    /// Compares the authorities and the forms of the subjects.
    pub(crate) fn doubt(&self, other: &Numbering, confirmed: &[String]) -> Option<Doubt> {
        let doubt = if self.has_subjects_of(other) {
            (!self.authority.is_same(&other.authority)).then_some(Doubt::SharedSubject)
        } else if self.may_have_authority_of(other) {
            Some(Doubt::SplitPatient)
        } else {
            (self.runs_into(other) || other.runs_into(self)).then_some(Doubt::SharedSubject)
        };
        doubt.filter(|_| !self.is_confirmed_with(other, confirmed))
    }

    /// Compares the padding. An identifier of 10 digits with leading zeros means that the authority
    /// has no shorter ones, so one of 7 digits has lost its zeros.
    pub(crate) fn padding_doubt(&self, other: &Numbering, confirmed: &[String]) -> Option<Doubt> {
        let is_longer =
            |a: &Numbering, b: &Numbering| a.has_leading_zeros && (1..a.digits).contains(&b.digits);
        let differs = is_longer(self, other) || is_longer(other, self);
        (differs && self.has_subjects_of(other) && !self.is_confirmed_with(other, confirmed))
            .then_some(Doubt::Padding)
    }

    /// Both must be named, so that an option in a script does not also admit a third authority.
    fn is_confirmed_with(&self, other: &Numbering, confirmed: &[String]) -> bool {
        self.authority.is_confirmed(confirmed) && other.authority.is_confirmed(confirmed)
    }

    fn may_have_authority_of(&self, other: &Numbering) -> bool {
        let (a, b) = (&self.authority, &other.authority);
        if !a.label().is_empty() && !b.label().is_empty() {
            return a.is_same(b);
        }
        // Without a server's name, only the user's prefix tells two servers apart.
        a.is_fhir_server
            && b.is_fhir_server
            && fhir::own_prefix(&self.subjects) == fhir::own_prefix(&other.subjects)
    }

    /// Whether the subjects lack a separator: `H1*` with 23 gives the same as `H*` with 123.
    fn runs_into(&self, shorter: &Numbering) -> bool {
        let extra =
            || self.subjects.strip_suffix('*')?.strip_prefix(shorter.subjects.strip_suffix('*')?);
        extra().is_some_and(|extra| extra.bytes().all(|byte| byte.is_ascii_digit()))
    }
}

/// Distinct numberings that do not contradict each other, in the order of their first use.
#[derive(Debug, Default)]
pub(crate) struct Numberings {
    list: Vec<Numbering>,
    /// Where each was first used, for messages.
    places: Vec<String>,
    seen: HashSet<Numbering>,
}

impl Numberings {
    pub(crate) fn list(&self) -> &[Numbering] {
        &self.list
    }

    pub(crate) fn contains(&self, numbering: &Numbering) -> bool {
        self.seen.contains(numbering)
    }

    /// Adds a numbering, unless it contradicts an earlier one.
    pub(crate) fn add(
        &mut self,
        numbering: &Numbering,
        place: impl FnOnce() -> String,
        confirmed: &[String],
    ) -> CliResult<()> {
        if self.contains(numbering) {
            return Ok(());
        }
        if self.list.len() == MAX_NUMBERINGS {
            let message = format!("the input has more than {MAX_NUMBERINGS} assigning authorities");
            return Err(Failure::usage(message).hint("check the fields of --subject-from"));
        }
        for (earlier, place) in self.list.iter().zip(&self.places) {
            if let Some(doubt) = numbering.doubt(earlier, confirmed) {
                return Err(doubt.failure(place, ""));
            }
        }
        self.list.push(numbering.clone());
        self.places.push(place());
        self.seen.insert(numbering.clone());
        Ok(())
    }
}
