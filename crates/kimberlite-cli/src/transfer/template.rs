//! The values of `--subject-from` and similar options: a field, or a template with fields.

use serde_json::value::RawValue;

use super::hl7_fields::Hl7Path;
use super::json_members::members;

/// Literal text and fields, such as `patient/{PATIENT}`.
#[derive(Clone, Debug)]
pub(crate) struct Template {
    /// As the user wrote it.
    pub(super) text: String,
    pub(super) parts: Vec<TemplatePart>,
}

#[derive(Clone, Debug)]
pub(super) enum TemplatePart {
    Text(String),
    Field(Field),
}

impl Template {
    pub(crate) fn parse(text: &str) -> Result<Template, String> {
        let parts = match text.strip_prefix('=') {
            Some("") => return Err("the constant after = is empty".to_string()),
            Some(constant) => vec![TemplatePart::Text(constant.to_string())],
            None if text.contains(['{', '}']) => parts_of(text)?,
            None => vec![TemplatePart::Field(Field::parse(text)?)],
        };
        let template = Template { text: text.to_string(), parts };
        // Other template languages write {{NAME}}, which would give all events the same value.
        if template.fields().next().is_none() && !text.starts_with('=') {
            return Err("it names no field; use single braces, as in patient/{ID}".to_string());
        }
        Ok(template)
    }

    /// Parses the name of a single field, whose value is taken whole.
    pub(super) fn parse_field(text: &str) -> Result<Template, String> {
        let parts = vec![TemplatePart::Field(Field::parse(text)?)];
        Ok(Template { text: text.to_string(), parts })
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = &Field> {
        self.parts.iter().filter_map(|part| match part {
            TemplatePart::Field(field) => Some(field),
            TemplatePart::Text(_) => None,
        })
    }
}

fn parts_of(mut rest: &str) -> Result<Vec<TemplatePart>, String> {
    let mut parts = Vec::new();
    while let Some(at) = rest.find(['{', '}']) {
        let is_doubled = rest[at + 1..].starts_with(&rest[at..=at]);
        parts.push(TemplatePart::Text(rest[..at + usize::from(is_doubled)].to_string()));
        if is_doubled {
            rest = &rest[at + 2..];
            continue;
        }
        let field = rest[at..].strip_prefix('{').and_then(|inner| inner.split_once('}'));
        let (name, after) = field.ok_or("a brace is unmatched; {{ and }} are literal braces")?;
        parts.push(TemplatePart::Field(Field::parse(name)?));
        rest = after;
    }
    parts.push(TemplatePart::Text(rest.to_string()));
    Ok(parts)
}

/// A column, or a value within JSON or an HL7 message.
#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) name: String,
    /// The name as a path, if it is one. A member with exactly this name takes precedence.
    path: Option<Vec<PathStep>>,
    pub(super) hl7: Option<Box<Hl7Path>>,
}

#[derive(Clone, Debug)]
enum PathStep {
    Member(String),
    Element(usize),
    /// The element that has a member with a value.
    Matching {
        name: String,
        value: String,
    },
}

impl Field {
    fn parse(name: &str) -> Result<Field, String> {
        let path = match name.strip_prefix('$').filter(|path| path.starts_with(['.', '['])) {
            Some(path) => Some(steps_of(path).ok_or(r#"write a JSON path like $.a[0]."b c""#)?),
            None if name.is_empty() => return Err("a field name is empty".to_string()),
            None => steps_of(&format!(".{name}")),
        };
        Ok(Field { name: name.to_string(), path, hl7: Hl7Path::parse(name).map(Box::new) })
    }

    /// The column that it names in a table.
    pub(super) fn column(&self) -> &str {
        match self.path.as_deref() {
            Some([PathStep::Member(name)]) if self.name.starts_with('$') => name,
            _ => &self.name,
        }
    }

    /// Its value in a JSON document; `None` if it is absent or null. Numbers keep their digits.
    pub(super) fn in_json(&self, json: &JsonDocument<'_>) -> Result<Option<String>, &'static str> {
        scalar(self.find(json)?)
    }

    /// Like [`Field::in_json`], but returns an object or an array as it is written.
    pub(super) fn whole_in_json(
        &self,
        json: &JsonDocument<'_>,
    ) -> Result<Option<String>, &'static str> {
        match self.find(json)? {
            Some(value) if value.get().starts_with(['{', '[']) => Ok(Some(value.get().to_string())),
            other => scalar(other),
        }
    }

    fn find<'a>(&self, json: &JsonDocument<'a>) -> Result<Option<&'a RawValue>, &'static str> {
        let exact = json.member(&self.name)?;
        let (None, Some(path)) = (exact, &self.path) else { return Ok(exact) };
        let mut found = Some(json.whole);
        for (depth, step) in path.iter().enumerate() {
            found = match (found, step) {
                (None, _) => break,
                (Some(_), PathStep::Member(name)) if depth == 0 => json.member(name)?,
                (Some(object), PathStep::Member(name)) => member(object, name)?,
                (Some(array), PathStep::Element(index)) => elements(array).get(*index).copied(),
                (Some(array), PathStep::Matching { name, value }) => matching(array, name, value)?,
            };
        }
        Ok(found)
    }

    /// The field `system` next to this one, if this is named like the value of a FHIR identifier.
    pub(super) fn identifier_system(&self) -> Option<Field> {
        let is_member =
            |step: &PathStep, wanted| matches!(step, PathStep::Member(name) if name == wanted);
        let (last, parents) = self.path.as_deref()?.split_last()?;
        if !is_member(last, "value") || !parents.iter().any(|step| is_member(step, "identifier")) {
            return None;
        }
        let path = [parents, &[PathStep::Member("system".to_string())]].concat();
        Some(Field { name: format!("the system of {}", self.name), path: Some(path), hl7: None })
    }

    /// Whether its value says where an identifier comes from, and nothing about the patient.
    pub(super) fn names_authority(&self) -> bool {
        let is_fhir = matches!(self.path.as_deref(),
            Some([.., PathStep::Member(last)]) if last == "system" || last == "resourceType");
        is_fhir || self.hl7.as_ref().is_some_and(|path| path.names_authority())
    }

    /// Whether it is named like the literal reference of a FHIR resource.
    pub(super) fn is_reference(&self) -> bool {
        matches!(self.path.as_deref(), Some([_, .., PathStep::Member(last)]) if last == "reference")
    }
}

fn scalar(value: Option<&RawValue>) -> Result<Option<String>, &'static str> {
    match value.map(RawValue::get) {
        None | Some("null") => Ok(None),
        Some(json) if json.starts_with(['{', '[']) => Err("is an object or an array"),
        Some(json) if json.starts_with('"') => {
            serde_json::from_str(json).map_err(|_| "is not valid Unicode")
        }
        Some(json) => Ok(Some(json.to_string())),
    }
}

/// Parses what follows `$`, in the syntax of SQL's JSON paths with `[name=value]` added.
fn steps_of(mut path: &str) -> Option<Vec<PathStep>> {
    let mut steps = Vec::new();
    while !path.is_empty() {
        let text;
        if let Some(rest) = path.strip_prefix('[') {
            (text, path) = rest.split_once(']')?;
            steps.push(match text.split_once('=') {
                Some((name, value)) => PathStep::Matching {
                    name: name.trim().into(),
                    value: value.trim().trim_matches(['"', '\'']).into(),
                },
                None => PathStep::Element(text.parse().ok()?),
            });
            continue;
        }
        let rest = path.strip_prefix('.')?;
        (text, path) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len())),
        };
        steps.push((!text.is_empty()).then(|| PathStep::Member(text.to_string()))?);
    }
    Some(steps)
}

fn elements(array: &RawValue) -> Vec<&RawValue> {
    serde_json::from_str(array.get()).unwrap_or_default()
}

fn matching<'a>(
    array: &'a RawValue,
    name: &str,
    value: &str,
) -> Result<Option<&'a RawValue>, &'static str> {
    let mut found = None;
    for element in elements(array) {
        let is_match = scalar(member(element, name)?)?.as_deref() == Some(value);
        if is_match && found.replace(element).is_some() {
            return Err("matches several elements");
        }
    }
    Ok(found)
}

fn member<'a>(object: &'a RawValue, name: &str) -> Result<Option<&'a RawValue>, &'static str> {
    JsonDocument::new(object).member(name)
}

/// A JSON value whose members are parsed once, however many fields are taken from it.
pub(super) struct JsonDocument<'a> {
    whole: &'a RawValue,
    /// `None` if a name is not valid Unicode.
    members: Option<Vec<(String, &'a RawValue)>>,
}

impl<'a> JsonDocument<'a> {
    pub(super) fn new(whole: &'a RawValue) -> JsonDocument<'a> {
        let members = if whole.get().starts_with('{') { members(whole) } else { Some(Vec::new()) };
        JsonDocument { whole, members }
    }

    pub(super) fn member(&self, name: &str) -> Result<Option<&'a RawValue>, &'static str> {
        let all = self.members.as_ref();
        let all = all.ok_or("is in an object with a name that is not valid Unicode")?;
        let mut values = all.iter().filter(|(key, _)| key == name).map(|(_, value)| *value);
        match (values.next(), values.next()) {
            // JSON parsers disagree about which one counts.
            (_, Some(_)) => Err("occurs more than once"),
            (value, None) => Ok(value),
        }
    }
}
