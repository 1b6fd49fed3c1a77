//! Lists of keywords, written as one string.

/// Whether a space-separated list contains a word, ignoring case.
pub fn is_one_of(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}
