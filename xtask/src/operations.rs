//! The contract's operations with their traits, and the tagged fields of their messages.
//!
//! Comments in spec/api.toml explain each key.

use serde::{Deserialize, Serialize};

/// The highest bit of a tag on the wire marks a required field.
const MAX_TAG: u16 = 0x7fff;

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    pub name: String,
    pub number: u16,
    pub role: String,
    #[serde(default)]
    pub auditor: Auditor,
    pub grant: Grant,
    pub needs_actor: bool,
    pub stream_field: Option<String>,
    pub tenant_field: Option<String>,
    pub routing: Routing,
    pub sent_twice: SentTwice,
    pub audit_name: Option<String>,
    #[serde(default)]
    pub endless: bool,
    #[serde(default)]
    pub removes: bool,
    #[serde(default)]
    pub admin_overrides_owner: bool,
    #[serde(default)]
    pub large_body: bool,
    #[serde(default)]
    pub for_operators: bool,
    pub doc: String,
    pub request: Vec<Field>,
    pub response: Vec<Field>,
    pub request_payload: Option<String>,
    pub response_payload: Option<String>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Auditor {
    #[default]
    No,
    Listing,
    Trail,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Grant {
    Any,
    Read,
    Audit,
    Unrestricted,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Routing {
    CatchUp,
    Direct,
    Member,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SentTwice {
    Read,
    Same,
    Producer,
    No,
}

/// A fixed field of a message or a struct.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Field {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub doc: String,
}

/// An optional field at the end of a body.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TaggedField {
    pub name: String,
    pub tag: u16,
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default)]
    pub requests: Vec<String>,
    #[serde(default)]
    pub responses: Vec<String>,
    #[serde(default)]
    pub errors: bool,
    pub required: Option<bool>,
    pub doc: String,
}

impl Operation {
    pub fn check(&self) -> Result<(), String> {
        let has = |name: &str| self.request.iter().any(|field| field.name == name);
        for (key, declared, usual) in [
            ("stream_field", &self.stream_field, "stream_id"),
            ("tenant_field", &self.tenant_field, "tenant_id"),
        ] {
            match declared.as_ref().and_then(|path| path.split('.').next()) {
                Some(field) if !has(field) => {
                    return Err(format!("{key} names {field}, which the request does not have"));
                }
                // The tenant of a hello is the caller's own.
                None if has(usual) && self.name != "hello" => {
                    return Err(format!("declare {key}, so that denials are audited with {usual}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl TaggedField {
    pub fn check(&self, operations: &[Operation]) -> Result<(), String> {
        if !(1..=MAX_TAG).contains(&self.tag) {
            return Err(format!("tag must be from 1 to {MAX_TAG}"));
        }
        if self.requests.is_empty() && self.responses.is_empty() && !self.errors {
            return Err("set requests, responses or errors".into());
        }
        if self.requests.is_empty() == self.required.is_some() {
            return Err("request fields, and only those, must set required".into());
        }
        let is_known = |name: &&String| operations.iter().any(|known| known.name == **name);
        match self.requests.iter().chain(&self.responses).find(|name| !is_known(name)) {
            Some(name) => Err(format!("{name} is not an operation")),
            None => Ok(()),
        }
    }
}
