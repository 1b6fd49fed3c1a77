//! The syntax and matching of grants. `permissions` decides which grant an operation needs.

use std::fmt;
use std::sync::Arc;

use kimberlite_wire::{DataClass, Error, Role, limit};

/// The most grants in one entry of a configuration.
const MAX_GRANTS: usize = 256;
const AUDIT: &str = "_audit";
const ALL_CLASSES: u8 = u8::MAX;

/// What a grant allows. Each value is a set of bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read = 1,
    Append = 2,
    Create = 4,
    /// Every grant reveals that a stream exists.
    Any = 7,
}

const ACTIONS: [(&str, u8); 3] = [
    ("read", Action::Read as u8),
    ("append", Action::Append as u8),
    ("create", Action::Create as u8),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Grant {
    name: String,
    is_prefix: bool,
    actions: u8,
    classes: u8,
}

/// The streams to which a role is restricted. An empty list allows none.
///
/// Each grant has the form `ACTIONS[@CLASSES]:STREAM`, for example `create,append:vitals/*` or
/// `read@NonPHI,Deidentified:*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Grants(Arc<[Grant]>);

impl Grants {
    /// INVALID_ARGUMENT names the first invalid grant by its number.
    pub fn parse<T: AsRef<str>>(grants: &[T]) -> Result<Grants, Error> {
        // The text is not quoted, because it may be a token in the wrong place.
        let parsed = grants.iter().zip(1..).map(|(text, number)| {
            Grant::parse(text.as_ref()).map_err(|e| Error::invalid(format!("grant {number} {e}")))
        });
        parsed.collect::<Result<_, _>>().map(Grants)
    }

    /// The grants in the form that [`Grants::parse`] accepts.
    pub fn to_strings(&self) -> Vec<String> {
        self.0.iter().map(Grant::to_string).collect()
    }

    /// Checks that a role includes every grant, and that there are at most 256.
    pub fn check(&self, role: Role) -> Result<(), Error> {
        if self.0.len() > MAX_GRANTS {
            let count = self.0.len() as u64;
            return Err(Error::limit("the number of grants", count, MAX_GRANTS as u64));
        }
        match self.0.iter().position(|grant| grant.within(role).as_ref() != Some(grant)) {
            Some(index) => Err(Error::invalid(format!(
                "grant {} exceeds the role {}; grants only narrow a role",
                index + 1,
                role.name()
            ))),
            None => Ok(()),
        }
    }

    /// Combines the roles of one holder, each with its grants or unrestricted. The result is the
    /// highest role, and allows nothing that none of the entries allows.
    pub fn combine(entries: &[(Role, Option<Grants>)]) -> (Role, Option<Grants>) {
        // A reader ranks above an auditor, although the auditor's number is higher.
        let rank = |role: &Role| (*role != Role::Auditor, role.number());
        let highest = entries.iter().map(|entry| entry.0).max_by_key(rank).unwrap_or(Role::None);
        if entries.is_empty() || entries.contains(&(highest, None)) {
            return (highest, None);
        }
        let (name, actions, classes) = (String::new(), Action::Any as u8, ALL_CLASSES);
        let (everything, mut all) = ([Grant { name, is_prefix: true, actions, classes }], vec![]);
        // An auditor's grants give no events, and must not do so under another role.
        for (role, grants) in entries.iter().filter(|e| e.0 != Role::Auditor || e.0 == highest) {
            let grants = grants.as_ref().map_or(&everything[..], |grants| &grants.0[..]);
            all.extend(grants.iter().filter_map(|grant| grant.within(*role)));
        }
        all.sort();
        all.dedup();
        (highest, Some(Grants(all.into())))
    }

    pub(crate) fn allow(&self, action: Action, name: &str, class: DataClass) -> bool {
        self.0.iter().any(|grant| grant.covers(action, class) && grant.matches(name))
    }

    fn for_action(&self, action: Action) -> impl Iterator<Item = &Grant> {
        self.0.iter().filter(move |grant| grant.actions & action as u8 != 0)
    }

    /// Whether a grant for an action matches a name, in any data class.
    pub(crate) fn match_name(&self, action: Action, name: &str) -> bool {
        self.for_action(action).any(|grant| grant.matches(name))
    }

    /// The first name or prefix of a grant for an action that follows a name. Both are in lower
    /// case. If no grant matches `folded`, none matches a name between the two.
    pub(crate) fn first_name_after(&self, action: Action, folded: &str) -> Option<String> {
        let later = self.for_action(action).filter(|grant| grant.folded().gt(folded.bytes()));
        let first = later.min_by(|a, b| a.folded().cmp(b.folded()))?;
        Some(first.name.to_ascii_lowercase())
    }

    /// Whether a stream of this class could be readable.
    pub(crate) fn read_class(&self, class: DataClass) -> bool {
        self.0.iter().any(|grant| grant.covers(Action::Read, class) && grant.name != AUDIT)
    }

    /// The readable names of a class, each with whether it is a prefix.
    pub(crate) fn readable(&self, class: DataClass) -> Vec<(&str, bool)> {
        let grants = self.0.iter().filter(|g| g.covers(Action::Read, class) && g.name != AUDIT);
        grants.map(|grant| (grant.name.as_str(), grant.is_prefix)).collect()
    }

    /// Whether a stream whose name has this prefix could be readable.
    pub(crate) fn read_within(&self, prefix: &str) -> bool {
        let starts_with_it = |name: &str| {
            let start = name.as_bytes().get(..prefix.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
        };
        let mut readable = DataClass::ALL.into_iter().flat_map(|class| self.readable(class));
        readable.any(|(name, _)| starts_with_it(name))
            || DataClass::ALL.into_iter().any(|class| self.allow(Action::Read, prefix, class))
    }

    pub(crate) fn read_anything(&self) -> bool {
        self.0.iter().any(|grant| grant.actions & Action::Read as u8 != 0)
    }

    /// `*` does not include the audit trail, which describes every stream.
    pub(crate) fn read_audit(&self) -> bool {
        self.0.iter().any(|grant| grant.name == AUDIT)
    }
}

impl Grant {
    fn parse(text: &str) -> Result<Grant, &'static str> {
        let (head, pattern) = text
            .split_once(':')
            .ok_or("must have the form ACTIONS[@CLASSES]:STREAM, such as read:visits/*")?;
        let (actions, classes) = match head.split_once('@') {
            Some((actions, classes)) => (actions, parse_set(classes, &class_bits())),
            None => (head, Some(ALL_CLASSES)),
        };
        let actions = parse_set(actions, &ACTIONS)
            .ok_or("has an unknown action; use read, append or create")?;
        let classes =
            classes.ok_or("has an unknown data class; use PHI, NonPHI or Deidentified")?;
        // Names may contain commas, but `read:a,b` is more likely to be meant as a list.
        if pattern.replace("\\,", "").contains(',') {
            return Err(
                "lists several streams; write one grant for each, or \\, for a literal comma",
            );
        }
        let pattern = &*pattern.replace("\\,", ",");
        let name = pattern.strip_suffix('*').unwrap_or(pattern);
        if pattern.is_empty() || pattern.starts_with(' ') || name.contains(char::is_control) {
            return Err("needs a stream name, a prefix with *, or * directly after the colon");
        }
        if name.len() as u64 > limit::STREAM_NAME_BYTES {
            return Err("has a longer name than any stream");
        }
        if name.contains('*') {
            return Err("has * inside a name; it is allowed only at the end");
        }
        if name.starts_with('_') && text != "read:_audit" {
            return Err("names a system table; only read:_audit can be granted");
        }
        Ok(Grant { name: name.to_string(), is_prefix: name != pattern, actions, classes })
    }

    fn covers(&self, action: Action, class: DataClass) -> bool {
        self.actions & action as u8 != 0 && self.classes & (1 << class.number()) != 0
    }

    /// The bytes of its name in lower case.
    fn folded(&self) -> impl Iterator<Item = u8> {
        self.name.bytes().map(|byte| byte.to_ascii_lowercase())
    }

    /// Grants ignore the case of ASCII letters.
    fn matches(&self, name: &str) -> bool {
        let length = if self.is_prefix { self.name.len() } else { name.len() };
        name.as_bytes().get(..length).is_some_and(|n| n.eq_ignore_ascii_case(self.name.as_bytes()))
    }

    /// The part that a role includes.
    fn within(&self, role: Role) -> Option<Grant> {
        let actions = match role {
            Role::None => 0,
            Role::Reader | Role::Writer if self.name == AUDIT => 0,
            Role::Reader | Role::Auditor => self.actions & Action::Read as u8,
            Role::Writer | Role::Admin => self.actions,
        };
        (actions != 0).then(|| Grant { actions, ..self.clone() })
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_set(self.actions, &ACTIONS))?;
        if self.classes != ALL_CLASSES {
            write!(f, "@{}", format_set(self.classes, &class_bits()))?;
        }
        write!(f, ":{}{}", self.name.replace(',', "\\,"), if self.is_prefix { "*" } else { "" })
    }
}

fn class_bits() -> [(&'static str, u8); DataClass::ALL.len()] {
    DataClass::ALL.map(|class| (class.name(), 1 << class.number()))
}

fn parse_set(list: &str, known: &[(&str, u8)]) -> Option<u8> {
    list.split(',').try_fold(0, |set, word| {
        Some(set | known.iter().find(|(name, _)| name.eq_ignore_ascii_case(word.trim()))?.1)
    })
}

fn format_set(set: u8, known: &[(&str, u8)]) -> String {
    let names: Vec<&str> = known.iter().filter(|(_, bit)| set & bit != 0).map(|k| k.0).collect();
    names.join(",")
}
