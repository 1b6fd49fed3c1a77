//! Decides where `type`, `time` and the other names of attributes mean the attribute.
//!
//! Statements use such words for their own columns, which a table's column would hide. So the
//! tables have them behind a prefix, which a name gets once SQLite misses a column. It gets it in the
//! whole statement, aliases included, and so follows the rules of any column. Only a name that
//! cannot be changed everywhere, such as the `type` of `json_each`, gets it just where it is missed.
//! Invariant: a statement that compiles as it was written remains as it is, unless it makes no sense
//! that way (see `attribute_scopes`).

use std::borrow::Cow;

use kimberlite_wire::{Error, ErrorCode};

use super::attribute_places::{Place, find_places};
use super::attribute_scopes::attribute_number;
use crate::sql::tables::{ATTRIBUTE_NAMES, ATTRIBUTE_PREFIX};

/// In how many clauses a statement may use an attribute whose name cannot be changed everywhere. It
/// is compiled again for each.
const MAX_CLAUSES: u64 = 128;

/// In how many ways the first three characters of a name can be written, in upper and lower case.
/// They are letters in every name.
const SPELLINGS: usize = 8;

/// Compiles a text, and returns SQLite's message if it is invalid.
type TryCompile<'a> = dyn FnMut(&str) -> Result<Option<String>, Error> + 'a;

/// A statement, and which of its names mean attributes.
pub(crate) struct AttributeNames<'a> {
    sql: &'a str,
    places: Vec<Place>,
    /// For each group, by the position of its first place.
    is_attribute: Vec<bool>,
}

impl<'a> AttributeNames<'a> {
    /// A statement in which no name means an attribute yet.
    pub(crate) fn new(sql: &'a str) -> AttributeNames<'a> {
        let places = find_places(sql);
        AttributeNames { sql, is_attribute: vec![false; places.len()], places }
    }

    /// Takes names for attributes until SQLite misses none of them. Its other errors are left to
    /// whoever compiles [`AttributeNames::text`].
    pub(crate) fn resolve(&mut self, compile: &mut TryCompile<'_>) -> Result<(), Error> {
        self.take_missing(compile)?;
        if self.take_claimed()? {
            self.take_missing(compile)?;
        }
        // Under its longer name, the attribute would silently be left out of the join.
        let is_apart = |place: &Place| place.is_contested && !place.can_be_renamed;
        match self.attributes().find(|place| is_apart(place) && place.may_join) {
            Some(place) => Err(self.unclear_join(place)),
            None => Ok(()),
        }
    }

    /// Gives attributes the names that they have a claim to, once the statement shows that it knows
    /// of attributes. Returns whether there were any.
    fn take_claimed(&mut self) -> Result<bool, Error> {
        let claimed = || self.open_places().filter_map(|place| Some((place, place.claim?)));
        if self.attributes().next().is_none() && !claimed().any(|(_, claim)| claim.is_evident) {
            return Ok(false);
        }
        // Whoever has written `visits.type` beside `type` tells the two apart.
        let mut is_used = [false; ATTRIBUTE_NAMES.len()];
        self.attributes().for_each(|place| is_used[place.name] = true);
        let claimed = || {
            claimed().filter(|(place, claim)| {
                !claim.is_ambiguous || claim.is_evident || !is_used[place.name]
            })
        };
        if let Some((place, _)) = claimed().find(|(_, claim)| claim.is_ambiguous) {
            let name = ATTRIBUTE_NAMES[place.name];
            let at = self.byte_of(place);
            let detail = format!(
                "ambiguous column name: {name} (at byte {at} of the statement); write its table too"
            );
            return Err(Error::new(ErrorCode::QuerySyntax, detail).with_value(at as u64));
        }
        let mut is_renamed = [false; ATTRIBUTE_NAMES.len()];
        claimed().for_each(|(place, _)| is_renamed[place.name] = place.can_be_renamed);
        let others = self.open_places().filter(|p| is_renamed[p.name] || !p.is_contested);
        let taken = claimed().map(|(place, _)| place).chain(others);
        let groups: Vec<usize> = taken.map(|place| place.group).collect();
        groups.iter().for_each(|group| self.is_attribute[*group] = true);
        Ok(!groups.is_empty())
    }

    fn take_missing(&mut self, compile: &mut TryCompile<'_>) -> Result<(), Error> {
        let mut clauses = 0;
        while self.open_places().next().is_some() {
            let Some(message) = compile(&self.text())? else { break };
            let missing = self.missing_groups(&message, compile)?;
            if missing.is_empty() {
                break;
            }
            clauses += u64::from(self.places[missing[0]].is_contested);
            if clauses > MAX_CLAUSES {
                return Err(too_many_clauses(&self.places[missing[0]]));
            }
            let uncontested = self.places.iter().filter(|place| !place.is_contested);
            for group in uncontested.map(|place| place.group).chain(missing) {
                self.is_attribute[group] = true;
            }
        }
        Ok(())
    }

    /// The statement for SQLite.
    pub(crate) fn text(&self) -> Cow<'a, str> {
        match self.attributes().next() {
            Some(_) => Cow::Owned(self.spelled(|_| None)),
            None => Cow::Borrowed(self.sql),
        }
    }

    /// The name of a column, or a message, in the words of the original statement.
    pub(crate) fn restore(&self, text: &mut String) {
        if text.contains(ATTRIBUTE_PREFIX) && self.attributes().next().is_some() {
            *text = text.replace(ATTRIBUTE_PREFIX, "");
        }
    }

    /// An error about [`AttributeNames::text`] with the names and bytes of the original statement.
    pub(crate) fn original_error(&self, mut error: Error) -> Error {
        if self.attributes().next().is_none() {
            return error;
        }
        self.restore(&mut error.detail);
        let place = error.detail.rsplit_once(" of the statement");
        let place = place.and_then(|(before, _)| before.rsplit_once("at byte "));
        let Some((before, digits)) = place else { return error };
        let Ok(at) = digits.parse::<usize>() else { return error };
        let start = before.len() + "at byte ".len();
        let digits = start..start + digits.len();
        let mut original = at;
        for place in self.attributes() {
            if place.at < original {
                original = original.saturating_sub(ATTRIBUTE_PREFIX.len()).max(place.at);
            }
        }
        error.detail.replace_range(digits, &original.to_string());
        if error.value == at as u64 { error.with_value(original as u64) } else { error }
    }

    fn attributes(&self) -> impl Iterator<Item = &Place> {
        self.places.iter().filter(|place| self.is_attribute[place.group])
    }

    fn open_places(&self) -> impl Iterator<Item = &Place> {
        self.places.iter().filter(|place| !self.is_attribute[place.group])
    }

    /// The groups that a message of SQLite says it misses.
    fn missing_groups(
        &self,
        message: &str,
        compile: &mut TryCompile<'_>,
    ) -> Result<Vec<usize>, Error> {
        if let Some(term) = unmatched_order_term(message) {
            let mut is_used = [false; ATTRIBUTE_NAMES.len()];
            self.attributes().for_each(|place| is_used[place.name] = true);
            let is_it = |place: &&Place| place.order_term == Some(term) && is_used[place.name];
            return Ok(self.open_places().filter(is_it).map(|place| place.group).collect());
        }
        let name = missing_column(message).and_then(attribute_number);
        let places = self.open_places().filter(|place| Some(place.name) == name);
        let mut groups: Vec<usize> = places.map(|place| place.group).collect();
        groups.sort_unstable();
        groups.dedup();
        if groups.first().is_some_and(|first| self.places[*first].can_be_renamed) {
            return Ok(groups);
        }
        // SQLite has no position for a name in ON or USING, but repeats how it is written. So each
        // share of the groups gets a spelling of its own, until one group is left.
        while groups.len() > 1 {
            let share = groups.len().div_ceil(SPELLINGS);
            let text = self.spelled(|place| Some(groups.binary_search(&place.group).ok()? / share));
            let message = compile(&text)?.unwrap_or_default();
            let spelling = missing_column(&message).map(spelling_of);
            let found = spelling.and_then(|spelling| groups.chunks(share).nth(spelling));
            groups = found.unwrap_or_default().to_vec();
        }
        Ok(groups)
    }

    /// The statement with the prefix before its attributes, and other places in a spelling: a bit
    /// for each letter in upper case.
    fn spelled(&self, spelling: impl Fn(&Place) -> Option<usize>) -> String {
        let (mut text, mut done) = (String::with_capacity(self.sql.len()), 0);
        for place in &self.places {
            text.push_str(&self.sql[done..place.at]);
            done = place.at;
            if self.is_attribute[place.group] {
                text.push_str(ATTRIBUTE_PREFIX);
            } else if let Some(bits) = spelling(place) {
                let name = ATTRIBUTE_NAMES[place.name];
                text.extend(name.chars().enumerate().map(|(at, letter)| {
                    if (bits >> at) & 1 == 1 { letter.to_ascii_uppercase() } else { letter }
                }));
                done += name.len();
            }
        }
        text + &self.sql[done..]
    }

    /// Where a place is in [`AttributeNames::text`].
    fn byte_of(&self, place: &Place) -> usize {
        let earlier = self.attributes().filter(|other| other.at < place.at).count();
        place.at + earlier * ATTRIBUTE_PREFIX.len()
    }

    fn unclear_join(&self, place: &Place) -> Error {
        let (name, at) = (ATTRIBUTE_NAMES[place.name], self.byte_of(place));
        let detail = format!(
            "a NATURAL join keeps the attribute {name} (at byte {at} of the statement) apart from \
             the statement's own column of that name; write `{name} AS {name}`, or join with ON"
        );
        Error::new(ErrorCode::QuerySyntax, detail).with_value(at as u64)
    }
}

/// The column that a message misses, as the statement writes it.
fn missing_column(message: &str) -> Option<&str> {
    if let Some(rest) = message.strip_prefix("cannot join using column ") {
        return rest.split(' ').next();
    }
    let name = message.strip_prefix("no such column: ")?;
    match name.strip_suffix("\" - should this be a string literal in single-quotes?") {
        Some(quoted) => quoted.strip_prefix('"'),
        None => name.rsplit('.').next(),
    }
}

/// The number of the term in the ORDER BY of a compound SELECT that a message misses.
fn unmatched_order_term(message: &str) -> Option<usize> {
    let ending = " ORDER BY term does not match any column in the result set";
    message.strip_suffix(ending)?.trim_end_matches(char::is_alphabetic).parse().ok()
}

fn spelling_of(name: &str) -> usize {
    let letters = name.bytes().take(SPELLINGS.ilog2() as usize).enumerate();
    letters.map(|(at, letter)| usize::from(letter.is_ascii_uppercase()) << at).sum()
}

fn too_many_clauses(place: &Place) -> Error {
    let name = ATTRIBUTE_NAMES[place.name];
    let detail = format!(
        "more than {MAX_CLAUSES} clauses use an attribute whose name the statement also has for a \
         column of its own; give its own column {name} another name"
    );
    Error::new(ErrorCode::LimitExceeded, detail).with_value(MAX_CLAUSES)
}
