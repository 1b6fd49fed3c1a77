//! Generates the OpenAPI document from the routes and their fields.
//!
//! The document is for client generators, so it describes one way to send each thing: it has one
//! media type per operation, and no unions. It uses OpenAPI 3.0, which more of them support.

use std::collections::BTreeMap;

use kimberlite_wire::{DataClass, Operation};
use serde_json::{Value, json};

use super::cloud_events::{BATCH, STRUCTURED};
use super::output::JSON;
use super::problem;
use super::routes::{ROUTES, Route, TENANTS};
use super::schema::{Field, Kind, PROBLEM, Shape, TYPED_VALUE, fields};

const DESCRIPTION: &str = "Every field that holds a 64-bit integer is a decimal string. A request \
    may instead use a JSON number up to 2^53 - 1. A SQL value is null, a boolean, a number or a \
    string. One that JSON cannot hold exactly is a TypedValue: an integer beyond that bound, an \
    infinite real, or bytes. Times are RFC 3339 with nanoseconds. Unknown fields and parameters \
    are rejected. So is null for an option: lists are nullable only to make generated clients omit \
    them. A response that fails after it has begun is aborted, and its JSON is incomplete.";
const MESSAGES: &str = "Server-sent events in UTF-8. The data of unnamed messages and of `removal` \
    is a StoredEvent. `start` comes first, `end` follows the last event with until_now, and \
    `problem` has the Problem that ends the subscription.";
/// The format `date-time` would make Python drop the nanoseconds, and a query as of a commit time
/// would then miss that commit.
const TIME_PATTERN: &str = "^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][0-9]{2}:[0-9]{2}:[0-9]{2}\
    (\\.[0-9]+)?([Zz]|[+-][0-9]{2}:[0-9]{2})$";

pub(super) fn document() -> Value {
    let mut schemas = Schemas::default();
    let mut paths = json!({});
    for route in &ROUTES {
        let path = format!("{TENANTS}{{tenant}}/{}", route.path);
        paths[path][route.method.to_ascii_lowercase()] = schemas.operation(route);
    }
    let codes = problem::STATUSES.iter().flat_map(|(status, codes)| {
        codes.iter().map(move |code| format!("\n- {status}: {}", code.name()))
    });
    let problem = json!({
        "description": format!("An error. The usual statuses are:\n{}", String::from_iter(codes)),
        "content": { problem::MEDIA_TYPE: { "schema": schemas.object(&PROBLEM, false) } },
    });
    json!({
        "openapi": "3.0.3",
        "info": { "title": "Kimberlite HTTP API", "version": "1", "description": DESCRIPTION },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": { "Failure": problem },
            "schemas": schemas.0,
        },
    })
}

/// The objects that were referred to, by name.
#[derive(Default)]
struct Schemas(BTreeMap<&'static str, Value>);

impl Schemas {
    fn operation(&mut self, route: &Route) -> Value {
        let tenant = ("tenant", Kind::Number, "The tenant's id.");
        let stream = ("stream", Kind::Text, "The stream's name.");
        let mut parameters = vec![self.parameter("path", &tenant)];
        parameters.extend(route.path.contains('{').then(|| self.parameter("path", &stream)));
        // A body has fields for the URL's parameters and for the header that holds a list.
        let in_url = fields(route.parameters).filter(|_| route.body.is_none());
        parameters.extend(in_url.map(|field| self.parameter("query", field)));
        let headers = fields(route.headers).filter(|field| !matches!(field.1, Kind::List(..)));
        parameters.extend(headers.map(|field| self.parameter("header", field)));
        let schema = self.object(route.response, false);
        let success = match route.operation.is_endless() {
            true => {
                let content = json!({ "text/event-stream": { "schema": { "type": "string" } } });
                json!({ "description": MESSAGES, "content": content })
            }
            false => {
                json!({ "description": "Success.", "content": { JSON: { "schema": schema } } })
            }
        };
        let problem = json!({ "$ref": "#/components/responses/Failure" });
        let mut operation = json!({
            "operationId": route.id,
            "summary": route.summary,
            "parameters": parameters,
            "responses": { "200": success, "default": problem },
        });
        if let Some(body) = route.body {
            let content = json!({ JSON: { "schema": self.object(body, true) } });
            operation["requestBody"] = json!({ "required": true, "content": content });
        }
        if route.operation == Operation::CreateStream {
            operation["responses"]["201"] = success;
        } else if route.operation == Operation::Append {
            operation["description"] = Value::from(format!(
                "The route also accepts CloudEvents: as {STRUCTURED}, as {BATCH}, or with ce- \
                 headers. The options are then URL parameters, and the conditions are JSON in the \
                 header Kimberlite-Conditions."
            ));
        }
        operation
    }

    fn parameter(&mut self, place: &str, &(name, kind, description): &Field) -> Value {
        json!({
            "name": name,
            "in": place,
            "description": description,
            "required": place == "path",
            "schema": self.schema(kind, true),
        })
    }

    /// Responses may gain fields, so only requests forbid others.
    fn object(&mut self, shape: &Shape, is_request: bool) -> Value {
        let mut schema = json!({ "type": "object", "additionalProperties": !is_request });
        if !shape.required.is_empty() {
            schema["required"] = shape.required.split_whitespace().collect();
        }
        for &(name, kind, description) in fields(shape.groups) {
            let mut property = self.schema(kind, is_request);
            // OpenAPI 3.0 allows nothing next to a reference. This form also stops Java from
            // sending null for a value that is not set.
            if property.get("$ref").is_some() {
                property = json!({ "allOf": [property] });
            }
            property["description"] = description.into();
            // Otherwise Java would send an empty list, which is not the same as none.
            if is_request && matches!(kind, Kind::List(..)) {
                property["nullable"] = true.into();
                property["x-omitempty"] = true.into();
            }
            schema["properties"][name] = property;
        }
        self.named(shape.name, schema)
    }

    fn named(&mut self, name: &'static str, schema: Value) -> Value {
        self.0.insert(name, schema);
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }

    fn schema(&mut self, kind: Kind, is_request: bool) -> Value {
        match kind {
            Kind::Text => json!({ "type": "string" }),
            Kind::Number => json!({ "type": "string", "pattern": "^[0-9]+$" }),
            Kind::Integer => json!({ "type": "integer", "format": "int32" }),
            Kind::Time => json!({ "type": "string", "pattern": TIME_PATTERN }),
            Kind::Flag => json!({ "type": "boolean" }),
            Kind::Class => {
                let names = DataClass::ALL.map(DataClass::name);
                self.named("DataClass", json!({ "type": "string", "enum": names }))
            }
            Kind::Base64 => json!({ "type": "string", "format": "byte" }),
            // Go's own types would round large integers.
            Kind::Json => self.named("JsonValue", json!({ "x-go-type": "json.RawMessage" })),
            Kind::JsonObject => {
                self.named("Metadata", json!({ "type": "object", "x-go-type": "json.RawMessage" }))
            }
            Kind::Value => {
                self.object(&TYPED_VALUE, true);
                json!({ "nullable": true })
            }
            Kind::Params => self.named("SqlParams", json!({})),
            Kind::List(item, max) => {
                let mut list = json!({ "type": "array", "items": self.schema(*item, is_request) });
                if is_request {
                    list["maxItems"] = max.into();
                }
                list
            }
            Kind::Object(shape) => self.object(shape, is_request),
        }
    }
}
