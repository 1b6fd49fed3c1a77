//! Damages a key or a token as people and tools do, and searches output for it.

/// The contents of files with a damaged `secret`, in UTF-8 and UTF-16.
pub fn damaged(secret: &str) -> Vec<Vec<u8>> {
    let one_line = secret.replace('\n', " ");
    let texts = [
        format!("{one_line}\n"),
        secret.replace('\n', ""),
        secret.replace('\n', "\\n"),
        secret[..secret.len() * 3 / 4].to_string(),
        secret.replacen("PRIVATE", "PUBLIC", 1) + "!",
        format!("\u{feff}KEY={one_line}\n"),
    ];
    let utf16 = format!("\u{feff}{one_line}!\r\n");
    let utf16 = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
    let odd_length = utf16[..utf16.len() - 1].to_vec();
    texts.map(String::into_bytes).into_iter().chain([utf16, odd_length]).collect()
}

/// Panics if `output` has ten consecutive characters of the random part of `secret`, as text or as
/// a list of byte values.
pub fn assert_hidden(secret: &str, output: &str, context: &str) {
    // A signing key begins with its public name and id.
    let random = if secret.starts_with("PRIVATE+") { secret.splitn(5, '+').last() } else { None };
    let lines = random.unwrap_or(secret).lines().filter(|line| !line.starts_with("-----"));
    let parts = Vec::from_iter(lines.flat_map(|line| line.as_bytes().windows(10)));
    assert!(!parts.is_empty(), "the secret is too short to search for");
    for part in parts {
        let numbers = format!("{part:?}");
        for form in [&*String::from_utf8_lossy(part), numbers.trim_matches(['[', ']'])] {
            assert!(!output.contains(form), "{context} shows the secret: {output}");
        }
    }
}
