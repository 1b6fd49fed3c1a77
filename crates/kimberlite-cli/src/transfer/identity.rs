//! Finds the patient identifier in the subject of an HL7 message or a FHIR resource, and the
//! authority that assigned it.

use super::fhir;
use super::numbering::{Authority, Numbering};
use super::record::Record;
use super::template::{Field, Template, TemplatePart};
use crate::failure::CliResult;

/// A patient identifier, with a numbering for each patient segment that has it.
pub(super) struct Identity<'a> {
    pub(super) identifier: &'a str,
    pub(super) numberings: Vec<Numbering>,
}

/// The identity in a subject whose template's fields have these `values`. `None` if the subject is
/// not a patient identifier, or contains other values, which may be personal data.
pub(super) fn of_subject<'a>(
    template: &Template,
    values: &'a [String],
    record: &Record<'_>,
    fhir_base: Option<&str>,
) -> CliResult<Option<Identity<'a>>> {
    if let Record::Hl7(message) = record {
        let mut paths = template.fields().filter_map(|field| field.hl7.as_deref());
        paths.try_for_each(|path| message.check_identifier(path))?;
    }
    let mut others = template.fields().enumerate().filter(|(_, field)| !field.names_authority());
    let (Some((index, field)), None) = (others.next(), others.next()) else { return Ok(None) };
    let identifier = values[index].as_str();
    let around = || text_around(template, values, index);
    let authorities = match (record, &field.hl7) {
        (Record::Hl7(message), Some(path)) => message.authorities(path),
        _ => match before_resource_id(field, identifier, record)? {
            Some(start) => {
                let (before, after) = around();
                let numberings = vec![fhir_numbering(&(before + start), &after, fhir_base)];
                return Ok(Some(Identity { identifier, numberings }));
            }
            None => Vec::from_iter(record.identifier_system(field).map(system_authority)),
        },
    };
    if authorities.is_empty() {
        return Ok(None);
    }
    let (before, after) = around();
    let numberings =
        authorities.into_iter().map(|a| Numbering::new(&before, identifier, &after, a));
    Ok(Some(Identity { identifier, numberings: numberings.collect() }))
}

/// If a field holds the id of a Patient resource, returns the part of its value before that id.
fn before_resource_id<'a>(
    field: &Field,
    value: &'a str,
    record: &Record<'_>,
) -> CliResult<Option<&'a str>> {
    if field.is_reference() && (value.contains("Patient/") || record.resource_type().is_some()) {
        return fhir::before_patient_id(value);
    }
    Ok((field.column() == "id" && record.resource_type() == Some("Patient")).then_some(""))
}

/// The text of a subject before and after the field at `index`.
fn text_around(template: &Template, values: &[String], index: usize) -> (String, String) {
    let mut texts = [String::new(), String::new()];
    let mut fields = 0;
    for part in &template.parts {
        let side = &mut texts[usize::from(fields > index)];
        match part {
            TemplatePart::Text(text) => side.push_str(text),
            TemplatePart::Field(_) => {
                side.push_str(if fields == index { "" } else { &values[fields] });
                fields += 1;
            }
        }
    }
    texts.into()
}

/// The numberings that can have produced a stored event's subject, whose template is unknown. They
/// may contain personal data, so they must not be stored.
pub(crate) fn of_stored_event(data: &[u8], subject: &str) -> Vec<Numbering> {
    let record = Record::of(data);
    if let Record::Hl7(message) = &record {
        let numbering = |(identifier, authority): (String, _)| {
            let (before, after) = subject.rsplit_once(&identifier)?;
            let is_whole =
                !before.ends_with(char::is_numeric) && !after.starts_with(char::is_numeric);
            is_whole.then(|| Numbering::new(before, &identifier, after, authority))
        };
        return message.patient_identifiers().into_iter().filter_map(numbering).collect();
    }
    let before = record.resource_type().and_then(|_| fhir::before_patient_id(subject).ok()?);
    // Only these spellings show that the subject has a resource id and not another identifier.
    let before = before.filter(|before| before.ends_with("Patient/") || before.starts_with("urn:"));
    Vec::from_iter(before.map(|before| fhir_numbering(before, "", None)))
}

/// The numbering of subjects that have a resource id between `before` and `after`. A URL in the
/// subject names the server; otherwise `base` does.
fn fhir_numbering(before: &str, after: &str, base: Option<&str>) -> Numbering {
    let url = fhir::url_start(before).map(|at| fhir::without_type(&before[at..]));
    let name = url.or(base).map(fhir::server_name).unwrap_or_default();
    Numbering::new(
        before,
        "",
        after,
        Authority { name, is_fhir_server: true, ..Authority::default() },
    )
}

/// The authority of an `Identifier` with this system.
fn system_authority(system: String) -> Authority {
    match system.strip_prefix(fhir::OID_URN) {
        Some(oid) => Authority { universal_id: oid.to_string(), ..Authority::default() },
        None => Authority { name: system, ..Authority::default() },
    }
}
