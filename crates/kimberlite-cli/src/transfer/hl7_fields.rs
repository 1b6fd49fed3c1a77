//! Finds values in an HL7 version 2 message by their position, such as `PID-3.1`.

use super::numbering::Authority;
use crate::failure::{CliResult, Failure};

/// The position of a value. All numbers start at 1, as in the standard.
#[derive(Clone, Debug)]
pub(super) struct Hl7Path {
    segment: String,
    segments: Selector,
    field: usize,
    repetitions: Selector,
    component: Option<usize>,
    subcomponent: usize,
}

/// Chooses among the segments with one name, or the repetitions of a field.
#[derive(Clone, Debug)]
enum Selector {
    Number(usize),
    /// Those whose numbered fields or components have these values.
    Matching(Vec<(usize, String)>),
}

fn number(text: &str) -> Option<usize> {
    text.parse().ok().filter(|number| *number > 0)
}

impl Selector {
    /// Parses an optional `[2]` or `[4=A,5=MR]`, and returns the text after it.
    fn parse(text: &str) -> Option<(Selector, &str)> {
        let Some(inner) = text.strip_prefix('[') else {
            return Some((Selector::Matching(Vec::new()), text));
        };
        let (inner, rest) = inner.split_once(']')?;
        let condition = |text: &str| {
            let (part, value) = text.split_once('=')?;
            Some((number(part.trim())?, value.trim().to_string()))
        };
        let selector = match number(inner) {
            Some(number) => Selector::Number(number),
            None => Selector::Matching(inner.split(',').map(condition).collect::<Option<_>>()?),
        };
        Some((selector, rest))
    }

    fn accepts(&self, number: usize, value_of: impl Fn(usize) -> String) -> bool {
        match self {
            Selector::Number(wanted) => number == *wanted,
            Selector::Matching(parts) => parts.iter().all(|(at, value)| value_of(*at) == *value),
        }
    }
}

impl Hl7Path {
    fn is_patient_id(&self) -> bool {
        self.segment == "PID" && self.field == 3
    }

    /// Whether the field has a patient's identifiers, whose data type is CX.
    fn is_identifier_field(&self) -> bool {
        matches!((self.segment.as_str(), self.field), ("PID", 2..=4) | ("MRG", 1))
    }

    fn is_identifier(&self) -> bool {
        self.is_identifier_field() && self.component.unwrap_or(1) == 1
    }

    /// Whether the value describes an identifier's origin or type, or a sender or receiver.
    pub(super) fn names_authority(&self) -> bool {
        self.is_identifier_field() && matches!(self.component, Some(4..=6 | 9 | 10))
            || self.segment == "MSH" && matches!(self.field, 3..=6)
    }

    /// Interface engines variously write `PID-3.1`, `PID.3.1` and `PID-3-1`.
    pub(super) fn parse(text: &str) -> Option<Hl7Path> {
        let (segment, rest) = text.split_at_checked(3)?;
        let (segments, rest) = Selector::parse(rest)?;
        let rest = rest.strip_prefix(['-', '.'])?;
        let (field, rest) = rest.split_at(rest.find(['[', '-', '.']).unwrap_or(rest.len()));
        let (repetitions, rest) = Selector::parse(rest)?;
        let (component, subcomponent) = match rest.split(['-', '.']).collect::<Vec<_>>()[..] {
            [""] => (None, 1),
            ["", component] => (Some(number(component)?), 1),
            ["", component, subcomponent] => (Some(number(component)?), number(subcomponent)?),
            _ => return None,
        };
        let (segment, field) = (segment.to_ascii_uppercase(), number(field)?);
        // MSH-1 and MSH-2 are the delimiters.
        let is_value = segment != "MSH" || field > 2;
        (is_value && segment.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(Hl7Path {
            segment,
            segments,
            field,
            repetitions,
            component,
            subcomponent,
        })
    }
}

/// A message, with the delimiters that its header declares.
pub(super) struct Hl7Message {
    text: String,
    /// Whether the last field of the last segment with data continues in another message.
    is_continued: bool,
    field: Option<char>,
    component: Option<char>,
    repetition: Option<char>,
    escape: Option<char>,
    subcomponent: Option<char>,
    truncation: Option<char>,
}

/// One of the parts between delimiters. Senders may omit empty parts at the end.
fn part(text: &str, delimiter: Option<char>, number: usize) -> &str {
    text.split(delimiter.as_slice()).nth(number - 1).unwrap_or("")
}

/// Appends the text of each ADD segment to the segment that it continues. Also returns whether the
/// message ends with an empty ADD, which means that the rest follows in another message.
fn join_continuations(text: String, separator: char) -> (String, bool) {
    if !text.contains("ADD") {
        return (text, false);
    }
    let (mut joined, mut is_continued) = (String::with_capacity(text.len()), false);
    // After the header of a continuation message, ADD continues a segment of the previous message.
    let mut is_orphan = !part(part(&text, Some('\r'), 1), Some(separator), 14).trim().is_empty();
    for segment in text.split('\r').map(str::trim_start).filter(|segment| !segment.is_empty()) {
        let rest = segment.strip_prefix("ADD").and_then(|rest| {
            if rest.trim().is_empty() { Some("") } else { rest.strip_prefix(separator) }
        });
        match rest {
            Some(_) if is_orphan => {}
            Some(rest) => {
                joined.push_str(rest);
                is_continued = rest.is_empty();
            }
            None if is_continued && segment.starts_with("DSC") => {}
            None => {
                is_orphan &= joined.is_empty() || segment.starts_with("SFT");
                joined.extend((!joined.is_empty()).then_some('\r'));
                joined.push_str(segment);
                is_continued = false;
            }
        }
    }
    (joined, is_continued)
}

impl Hl7Message {
    pub(super) fn parse(data: &[u8]) -> Option<Hl7Message> {
        let (field, rest) = data.strip_prefix(b"MSH")?.split_first()?;
        let declared = rest.iter().take_while(|b| *b != field && b.is_ascii_punctuation());
        let mut declared = declared.map(|byte| char::from(*byte));
        let (text, patient) = (String::from_utf8_lossy(data), format!("PID{}", char::from(*field)));
        // An exported event keeps the line ends of the application that appended it. If they are
        // mixed, a line feed is text, but it must not hide another patient.
        let text = match text.contains('\r') {
            true => text.replace(&format!("\n{patient}"), &format!("\r{patient}")),
            false => text.replace('\n', "\r"),
        };
        let (text, is_continued) = join_continuations(text, char::from(*field));
        field.is_ascii_punctuation().then(|| Hl7Message {
            text,
            is_continued,
            field: Some(char::from(*field)),
            component: declared.next(),
            repetition: declared.next(),
            escape: declared.next(),
            subcomponent: declared.next(),
            truncation: declared.next(),
        })
    }

    /// Whether the message may be about two patients, as a merge, link or swap is.
    pub(super) fn has_second_patient(&self) -> bool {
        let names = self.segments().map(|segment| part(segment, self.field, 1));
        names.filter(|name| matches!(*name, "PID" | "MRG")).count() > 1
    }

    fn segments(&self) -> impl Iterator<Item = &str> {
        self.text.split('\r').map(str::trim_start)
    }

    fn field<'a>(&self, segment: &'a str, number: usize) -> &'a str {
        // In MSH, the first delimiter counts as a field.
        part(segment, self.field, number.saturating_add(usize::from(!segment.starts_with("MSH"))))
    }

    fn raw<'a>(&self, repetition: &'a str, component: usize, subcomponent: usize) -> &'a str {
        match part(part(repetition, self.component, component), self.subcomponent, subcomponent) {
            // This is the standard's explicit null.
            "\"\"" => "",
            value => value.trim(),
        }
    }

    /// The repetitions that a path selects, for each segment that it selects.
    fn repetitions(&self, path: &Hl7Path) -> Vec<Vec<&str>> {
        let mut found = Vec::new();
        let named = self.segments().filter(|segment| part(segment, self.field, 1) == path.segment);
        for (number, segment) in (1..).zip(named) {
            let first = |field| part(self.field(segment, field), self.repetition, 1);
            if !path.segments.accepts(number, |at| self.unescape(self.raw(first(at), 1, 1))) {
                continue;
            }
            let all = self.field(segment, path.field).split(self.repetition.as_slice());
            let selected = (1..).zip(all).filter(|(number, text)| {
                // The authority of an empty identifier must not be paired with another identifier.
                !(path.is_patient_id() && self.raw(text, 1, 1).is_empty())
                    && path.repetitions.accepts(*number, |at| self.unescape(self.raw(text, at, 1)))
            });
            found.push(selected.map(|(_, text)| text).collect());
        }
        found
    }

    /// The only value at a path, which the user wrote as `name`. Taking the first of several could
    /// file a message under another patient, or under an identifier that no erasure names.
    pub(super) fn value(&self, path: &Hl7Path, name: &str) -> CliResult<Option<String>> {
        if self.is_continued && self.is_at_end(path) {
            return Err(Failure::usage(format!("{name} continues in another message"))
                .hint("join the fragments of the message before you import it"));
        }
        let (segments, component) = (self.repetitions(path), path.component.unwrap_or(1));
        let repetitions = segments.concat();
        let values = repetitions.iter().map(|text| self.raw(text, component, path.subcomponent));
        let mut values = values.filter(|value| !value.is_empty());
        let Some(raw) = values.next() else { return Ok(None) };
        if values.any(|other| other != raw) {
            return Err(Failure::usage(format!("{name} has several values")).hint(
                "select a repetition, as in PID-3[5=MR] or PID-3[1], or a segment, as in \
                 PID[1]-3; an event has only one subject",
            ));
        }
        let is_empty = |text: &&str| self.raw(text, component, path.subcomponent).is_empty();
        if path.segment == "PID" && segments.iter().any(|texts| texts.iter().all(is_empty)) {
            let message = format!("only some of the message's PID segments have {name}");
            return Err(Failure::usage(message)
                .hint("select one, as in PID[1]-3; an event has only one subject"));
        }
        if raw.ends_with(self.truncation.as_slice()) {
            return Err(Failure::usage(format!("{name} was truncated by its sender")));
        }
        let mut value = self.unescape(raw);
        if value.contains(char::REPLACEMENT_CHARACTER) {
            return Err(Failure::usage(format!("{name} is not UTF-8")));
        }
        // A message type includes its trigger event. Only some versions add the structure.
        if (path.segment.as_str(), path.field, path.component) == ("MSH", 9, None) {
            let trigger = self.raw(repetitions[0], 2, 1);
            value.extend((!trigger.is_empty()).then(|| format!("^{trigger}")));
        }
        Ok(Some(value))
    }

    /// Whether the path is to the last field of the last segment, or to a later one.
    pub(super) fn is_at_end(&self, path: &Hl7Path) -> bool {
        let last = self.segments().last().unwrap_or("");
        let fields =
            last.matches(self.field.as_slice()).count() + usize::from(last.starts_with("MSH"));
        part(last, self.field, 1) == path.segment && path.field >= fields
    }

    /// The text after the last delimiter.
    pub(super) fn last_value(&self) -> String {
        let delimiters = [self.field, self.component, self.repetition, self.subcomponent];
        let last = self.text.rsplit(|c| delimiters.contains(&Some(c))).next().unwrap_or("");
        self.unescape(last.trim())
    }

    /// Rejects a patient identifier that would lose a part, or keep one that is only formatting.
    pub(super) fn check_identifier(&self, path: &Hl7Path) -> CliResult<()> {
        if !path.is_identifier() {
            return Ok(());
        }
        for repetition in self.repetitions(path).concat() {
            let identifier = part(repetition, self.component, 1);
            if identifier.split(self.subcomponent.as_slice()).skip(1).any(|s| !s.trim().is_empty())
            {
                let message = "the patient identifier contains the subcomponent separator";
                return Err(Failure::usage(message).hint("the sender must escape it as \\T\\"));
            }
            let pieces: Vec<&str> = identifier.split(self.escape.as_slice()).collect();
            let is_undecoded = |code: &str| {
                let is_standard =
                    matches!(code, "H" | "N") || code.starts_with(['.', 'C', 'M', 'X', 'Z']);
                is_standard && self.decode(code).is_none()
            };
            if pieces[1..].chunks_exact(2).any(|pair| is_undecoded(pair[0])) {
                let message =
                    "the patient identifier contains a formatting or character set escape";
                return Err(Failure::usage(message).hint("the sender must write it as plain text"));
            }
        }
        Ok(())
    }

    /// The authority of the identifier at a path, for each segment that has one. It is empty for a
    /// path to anything else.
    pub(super) fn authorities(&self, path: &Hl7Path) -> Vec<Authority> {
        let segments = if path.is_identifier() { self.repetitions(path) } else { Vec::new() };
        let first = |texts: Vec<&str>| {
            let text = texts.into_iter().find(|text| !self.raw(text, 1, 1).is_empty())?;
            Some(self.authority(text))
        };
        segments.into_iter().filter_map(first).collect()
    }

    /// Every identifier in PID-3, with its authority.
    pub(super) fn patient_identifiers(&self) -> Vec<(String, Authority)> {
        let all = Hl7Path::parse("PID-3").map(|path| self.repetitions(&path).concat());
        let identifier = |text| (self.unescape(self.raw(text, 1, 1)), self.authority(text));
        all.into_iter().flatten().map(identifier).collect()
    }

    /// The assigning authority, jurisdiction or agency of a CX value. Without them, the identifier
    /// is the sending facility's, or else the sending application's.
    fn authority(&self, identifier: &str) -> Authority {
        let header = self.segments().next().unwrap_or("");
        let assigned = |component, subcomponent| self.raw(identifier, component, subcomponent);
        let sender =
            |field| [1, 2].map(|component| self.raw(self.field(header, field), component, 1));
        let candidates = [
            [assigned(4, 1), assigned(4, 2)],
            [assigned(9, 1), ""],
            [assigned(10, 1), ""],
            sender(4),
            sender(3),
        ];
        let [name, universal_id] =
            candidates.into_iter().find(|ids| *ids != ["", ""]).unwrap_or_default();
        Authority {
            name: self.unescape(name),
            universal_id: self.unescape(universal_id),
            identifier_type: assigned(5, 1).to_ascii_uppercase(),
            is_fhir_server: false,
        }
    }

    /// The UTC offset of MSH-7 in seconds, which is the default for the message's other times.
    pub(super) fn offset_seconds(&self) -> Option<i32> {
        let sent = self.raw(self.field(self.segments().next()?, 7), 1, 1);
        kimberlite_value::parse_offset(&sent.as_bytes()[sent.rfind(['+', '-'])?..])
    }

    /// Decodes escaped delimiters and hexadecimal data. Other sequences stay as they are.
    fn unescape(&self, mut rest: &str) -> String {
        let (mut bytes, escape) = (Vec::new(), self.escape.as_slice());
        while let Some((before, after)) = rest.split_once(escape)
            && let Some((code, after)) = after.split_once(escape)
        {
            match self.decode(code) {
                Some(decoded) => bytes.extend(before.bytes().chain(decoded)),
                None => bytes.extend_from_slice(&rest.as_bytes()[..rest.len() - after.len()]),
            }
            rest = after;
        }
        bytes.extend_from_slice(rest.as_bytes());
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn decode(&self, code: &str) -> Option<Vec<u8>> {
        if let Some(hex) = code.strip_prefix('X') {
            let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
            return (0..hex.len()).step_by(2).map(byte).collect();
        }
        let delimiter = match code {
            "F" => self.field,
            "S" => self.component,
            "R" => self.repetition,
            "E" => self.escape,
            "T" => self.subcomponent,
            "P" => self.truncation,
            _ => None,
        };
        Some(delimiter?.to_string().into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: &str = "MSH|^~\\&#|LAB||||202601101200-0500^M||ORU^R01^ORU_R01|m1\r\
        PID|1|\"\"|55^^^SSA^SS~007^^^A&1.2&ISO^MR||a\\F\\\\S\\\\R\\\\E\\\\T\\\\P\\|long#|\\Xe9\\\r\
        OBX|1|NM|K^Potassium||4\r\
        OBX|2|NM|NA||\\Xc3a9\\ \\Xé1\\ \\.br\\ \\";

    fn value(message: &str, path: &str) -> Option<Option<String>> {
        let message = Hl7Message::parse(message.as_bytes()).expect("a message");
        message.value(&Hl7Path::parse(path).expect(path), path).ok()
    }

    /// Paths find the same values with any delimiters and line ends.
    #[test]
    fn paths_find_values() {
        let other = MESSAGE.replace('|', "*").replace('^', ":").replace('~', "!");
        for message in [MESSAGE, &other.replace('\r', "\n"), &other.replace('\r', "\r\n")] {
            for (path, expected) in [
                ("MSH-3", Some("LAB")),
                ("MSH-7", Some("202601101200-0500")),
                ("MSH-9", Some("ORU^R01")),
                ("MSH.9.1", Some("ORU")),
                ("msh-9-3", Some("ORU_R01")),
                ("PID-3[1]", Some("55")),
                ("PID-3[4=A,5=MR].1", Some("007")),
                ("PID-3[2].4.2", Some("1.2")),
                ("OBX-2", Some("NM")),
                ("OBX[3=K]-5", Some("4")),
                ("OBX[2]-5", Some("é \\Xé1\\ \\.br\\ \\")),
                ("PID-2", None),
                ("PID-3[5=PI]", None),
                ("PID-99", None),
                ("PV1-1", None),
            ] {
                assert_eq!(value(message, path), Some(expected.map(String::from)), "{path}");
            }
        }
        assert_eq!(value(MESSAGE, "PID-5"), Some(Some("a|^~\\&#".into())));
    }

    /// Ambiguous, truncated and undecodable values are errors, as are malformed paths.
    #[test]
    fn doubtful_values_are_rejected() {
        for path in ["PID-3", "OBX-5", "PID-6", "PID-7"] {
            assert_eq!(value(MESSAGE, path), None, "{path}");
        }
        for path in ["PID", "PID-0", "PID-3[0]", "PID-3[1", "PID-3.1.1.1", "MSH-2", "PIé-3"] {
            assert!(Hl7Path::parse(path).is_none(), "{path}");
        }
    }
}
