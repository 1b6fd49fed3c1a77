//! The keys that find what an erasure's exact subjects miss: subjects that differ from them only in
//! case or spaces, and events without a subject.
//!
//! The key of a subject already ignores ASCII case and surrounding spaces, so only other subjects
//! get a second key, for their folded spelling.

use kimberlite_wire::Attribute;
use kimberlite_wire::block::BlockView;

/// Removes a subject's spaces and differences in case. Runs store hashes of the result, so it must
/// not change.
#[doc(hidden)]
pub fn fold_subject(subject: &str) -> String {
    let letters = subject.chars().filter(|character| !is_space(*character));
    // Upper case makes `ß` equal to `ss`, and a final sigma equal to any other.
    let upper = letters.flat_map(char::to_lowercase).flat_map(char::to_uppercase);
    // The lower case of the Turkish `İ` has a combining dot.
    String::from_iter(upper.flat_map(char::to_lowercase)).replace("i\u{307}", "i")
}

/// Includes the invisible spaces that come with text copied from documents.
fn is_space(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

/// Returns a subject's folded spelling, unless that has the same key as the subject.
pub(crate) fn second_spelling(subject: &[u8]) -> Option<String> {
    let trimmed = subject.trim_ascii();
    if trimmed.iter().all(u8::is_ascii_graphic) {
        return None;
    }
    let folded = fold_subject(str::from_utf8(trimmed).ok()?);
    (!folded.as_bytes().eq_ignore_ascii_case(trimmed)).then_some(folded)
}

/// Which events of a block a key lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListedEvents {
    All,
    /// The event with this index.
    One(u32),
}

/// Passes exactly those events of a block to `take` that have no subject and are not erased.
pub(crate) fn visit_without_subject(block: &BlockView<'_>, mut take: impl FnMut(ListedEvents)) {
    let column = block.attributes().column(Attribute::Subject);
    let erased = block.erased();
    if column.is_none() && erased.is_none() {
        return take(ListedEvents::All);
    }
    let mut subjects = column.into_iter().flatten();
    let mut erased = erased.into_iter().flat_map(|erased| erased.offsets()).peekable();
    for index in 0..block.header.count {
        let has_subject = subjects.next().is_some_and(|subject| !subject.is_empty());
        let offset = block.header.first_offset + u64::from(index);
        if erased.next_if_eq(&offset).is_none() && !has_subject {
            take(ListedEvents::One(index));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs on disks hold hashes of these spellings: another function would miss their events.
    #[test]
    fn folded_spellings_never_change() {
        let subjects =
            ["Ada \u{a0}Lovelace\u{200b}", "Émile zoLA", "Straße", "STRAẞE", "Οδυσσευς Α"];
        let expected = ["adalovelace", "émilezola", "strasse", "strasse", "οδυσσευσα"];
        assert_eq!(subjects.map(fold_subject), expected);
        assert_eq!(["İpek", "ışık"].map(fold_subject), ["ipek", "işik"]);
    }

    /// Most subjects need no second key.
    #[test]
    fn only_inner_spaces_and_other_letters_need_a_second_key() {
        for subject in ["patient/7", " Patient/7\t", "émile", "张三"] {
            assert_eq!(second_spelling(subject.as_bytes()), None, "{subject}");
        }
        for subject in ["patient/ 7", "patient/7\u{a0}", "Émile"] {
            assert_eq!(second_spelling(subject.as_bytes()), Some(fold_subject(subject)));
        }
    }
}
