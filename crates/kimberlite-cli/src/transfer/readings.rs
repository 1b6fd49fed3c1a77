//! Shows how text that is not UTF-8 reads in the likely encodings. Most of them give every byte a
//! meaning, so that only a person can tell which one is right.

use encoding_rs::{
    BIG5, EUC_KR, Encoding, GBK, MACINTOSH, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252,
    WINDOWS_1253, WINDOWS_1254, WINDOWS_1255, WINDOWS_1256, WINDOWS_1257,
};

const ENCODINGS: [&Encoding; 13] = [
    WINDOWS_1252,
    WINDOWS_1250,
    WINDOWS_1251,
    WINDOWS_1253,
    WINDOWS_1254,
    WINDOWS_1255,
    WINDOWS_1256,
    WINDOWS_1257,
    MACINTOSH,
    SHIFT_JIS,
    GBK,
    BIG5,
    EUC_KR,
];

/// The letters of DOS from byte 0x80 on, in code page 850.
const DOS_LETTERS: &str = "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑ";

/// How many words are shown, and how many bytes of each.
const WORDS: usize = 4;
const WORD_BYTES: usize = 40;

/// Words that show how a text reads: together they have many of its different characters.
#[derive(Debug, Default)]
pub(super) struct Sample {
    words: Vec<Vec<u8>>,
}

impl Sample {
    /// Adds the words of a line that have a character which no other word has.
    pub(super) fn add(&mut self, line: &[u8]) {
        // No encoding has these bytes within a character.
        for word in line.split(|byte| *byte <= b' ' || b"\",;".contains(byte)) {
            let is_known =
                |byte: &u8| byte.is_ascii() || self.words.iter().flatten().any(|b| b == byte);
            let Some(at) = word.iter().position(|byte| !is_known(byte)) else { continue };
            if self.words.len() < WORDS {
                let first = word.iter().position(|byte| !byte.is_ascii()).unwrap_or(at);
                let start = first.saturating_sub(WORD_BYTES / 2);
                let end = word.len().min(start + WORD_BYTES);
                self.words.push(word[start..end].to_vec());
            }
        }
    }

    /// A line for each way to read the words, with what to do for it. With `is_mixed` other lines
    /// are UTF-8.
    pub(super) fn hint(&self, is_mixed: bool) -> String {
        let mut readings: Vec<(String, String)> = Vec::new();
        let mut add = |way: String, text: Option<String>| {
            let text = text.filter(|text| !readings.iter().any(|(_, other)| other == text));
            readings.extend(text.map(|text| (way, text)));
        };
        for encoding in ENCODINGS {
            if !is_mixed || encoding.is_single_byte() {
                let first = if is_mixed { "utf-8," } else { "" };
                let way = format!("--encoding {first}{}", encoding.name().to_lowercase());
                add(way, self.read(&|word| decode(word, encoding)));
            }
        }
        add("iconv -f cp850 -t utf-8".to_string(), self.read(&decode_dos));
        let width = readings.iter().map(|(way, _)| way.len()).max().unwrap_or(0);
        let lines = readings.iter().map(|(way, text)| format!("\n    {way:width$}  {text}"));
        match readings.len() {
            0 => "specify the encoding, for example --encoding windows-1252".to_string(),
            _ => format!(
                "choose the encoding that shows the text correctly:{}",
                lines.collect::<String>()
            ),
        }
    }

    fn read(&self, decode: &dyn Fn(&[u8]) -> Option<String>) -> Option<String> {
        let read = |word: &Vec<u8>| decode(word).filter(|text| is_likely(text));
        let words: Option<Vec<String>> = self.words.iter().map(read).collect();
        words.filter(|words| !words.is_empty()).map(|words| words.join(" "))
    }
}

fn decode(word: &[u8], encoding: &'static Encoding) -> Option<String> {
    let whole = |bytes| encoding.decode_without_bom_handling_and_without_replacement(bytes);
    // The limit may have cut the last character.
    let cut = || (word.len() == WORD_BYTES).then(|| whole(&word[..WORD_BYTES - 1])).flatten();
    whole(word).or_else(cut).map(String::from)
}

fn decode_dos(word: &[u8]) -> Option<String> {
    // Text of Windows has its letters above.
    let is_dos = word.iter().any(|byte| (0x80..0xa0).contains(byte));
    let letter = |byte: &u8| match byte {
        0..0x80 => Some(char::from(*byte)),
        0xe1 => Some('ß'),
        _ => DOS_LETTERS.chars().nth(usize::from(*byte) - 0x80),
    };
    word.iter().map(letter).collect::<Option<String>>().filter(|_| is_dos)
}

/// Whether a word has no control characters, no signs or letters of other scripts beside Latin
/// letters, and no capitals after small ones.
fn is_likely(word: &str) -> bool {
    let chars: Vec<char> = word.chars().collect();
    chars.iter().enumerate().filter(|(_, c)| !c.is_ascii()).all(|(at, c)| {
        let before = at.checked_sub(1).map(|at| chars[at]);
        let is_latin = |c: &char| c.is_ascii_alphabetic();
        let is_inside = before.iter().chain(chars.get(at + 1)).any(is_latin);
        let is_capital = c.is_uppercase() && before.is_some_and(|c| c.is_ascii_lowercase());
        let fits = c.is_alphabetic() && *c < '\u{250}' || "’–—·".contains(*c);
        !c.is_control()
            && !('\u{e000}'..'\u{f900}').contains(c)
            && !is_capital
            && (fits || !is_inside)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The right reading is among those shown, beside the option that reads the text like that.
    #[test]
    fn the_right_reading_is_shown() {
        let rows: [(&[u8], &str, &str); 7] = [
            (b"M\xfcller;5 \x80", "--encoding windows-1252", "Müller €"),
            (b"Imi\xea;Kwota\r\n\xa3ukasz", "--encoding windows-1250", "Imię Łukasz"),
            (b"\xc8\xec\xff", "--encoding windows-1251", "Имя"),
            (b"Jos\x8e", "--encoding macintosh", "José"),
            (b"\x8e\x81\x96\xbc", "--encoding shift_jis", "氏名"),
            (b"Andr\x82", "iconv -f cp850 -t utf-8", "André"),
            (b"caf\xe9", "--encoding windows-1252", "café"),
        ];
        for (bytes, way, text) in rows {
            let mut sample = Sample::default();
            sample.add(bytes);
            let hint = sample.hint(false);
            let is_shown = |line: &str| line.trim().starts_with(way) && line.ends_with(text);
            assert!(hint.lines().any(is_shown), "{text}: {hint}");
        }
        let mut sample = Sample::default();
        sample.add(&[b"\x8e\x81".repeat(50), b"\n".to_vec()].concat());
        assert!(sample.hint(false).contains("shift_jis"));
    }
}
