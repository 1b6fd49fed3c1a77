//! Generates the OpenAPI document from the routes and their fields.

use std::collections::BTreeMap;

use kimberlite_wire::{DataClass, Operation};
use serde_json::{Value, json};

use super::cloud_events::{BATCH, STRUCTURED};
use super::output::{EVENT_STREAM, JSON};
use super::problem;
use super::routes::{ROUTES, Route, TENANTS};
use super::schema::{Field, Kind, MAX_SAFE_INTEGER, PROBLEM, Shape, TYPED_VALUE, fields};

const DESCRIPTION: &str = "Every field that holds a 64-bit integer is a decimal string. A request \
    may instead use a JSON number up to 2^53 - 1. A SQL value that JSON cannot hold exactly is a \
    TypedValue: an integer beyond that bound, an infinite real, or bytes. Times are RFC 3339 with \
    nanoseconds. Unknown fields and parameters are rejected. A response that fails after it has \
    begun is aborted, and its JSON is incomplete.";
const MESSAGES: &str = "Server-sent events. The data of unnamed messages and of `removal` is an \
    Event. `start` comes first, `end` follows the last event with until_now, and `problem` has the \
    Problem that ends the subscription.";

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
        "openapi": "3.1.0",
        "info": { "title": "Kimberlite HTTP API", "version": "1", "description": DESCRIPTION },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": { "Problem": problem },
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
        parameters.extend(fields(route.parameters).map(|field| self.parameter("query", field)));
        parameters.extend(fields(route.headers).map(|field| self.parameter("header", field)));
        let schema = self.object(route.response, false);
        let success = match route.operation.is_endless() {
            true => json!({ "description": MESSAGES, "content": { EVENT_STREAM: {} } }),
            false => {
                json!({ "description": "Success.", "content": { JSON: { "schema": schema } } })
            }
        };
        let problem = json!({ "$ref": "#/components/responses/Problem" });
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
            let event =
                json!({ "type": "object", "required": ["specversion", "id", "source", "type"] });
            let body = &mut operation["requestBody"];
            body["description"] = "With ce- headers, the body is a CloudEvent's data.".into();
            body["content"][BATCH] = json!({ "schema": { "type": "array", "items": event } });
            body["content"][STRUCTURED] = json!({ "schema": event });
        }
        operation
    }

    fn parameter(&mut self, place: &str, &(name, kind, description): &Field) -> Value {
        let schema = self.schema(kind, false);
        let mut parameter = json!({ "name": name, "in": place, "description": description });
        parameter["required"] = (place == "path").into();
        match (place, kind) {
            ("header", Kind::List(..)) => {
                parameter["content"] = json!({ JSON: { "schema": self.schema(kind, true) } });
            }
            _ => parameter["schema"] = schema,
        }
        parameter
    }

    /// Responses may gain fields, so only requests forbid others.
    fn object(&mut self, shape: &Shape, is_request: bool) -> Value {
        let mut schema = json!({ "type": "object", "additionalProperties": !is_request });
        schema["required"] = shape.required.split_whitespace().collect();
        for &(name, kind, description) in fields(shape.groups) {
            schema["properties"][name] = self.schema(kind, is_request);
            schema["properties"][name]["description"] = description.into();
        }
        self.0.insert(shape.name, schema);
        json!({ "$ref": format!("#/components/schemas/{}", shape.name) })
    }

    fn schema(&mut self, kind: Kind, is_request: bool) -> Value {
        let decimal = json!({ "type": "string", "format": "uint64", "pattern": "^[0-9]+$" });
        match kind {
            Kind::Text => json!({ "type": "string" }),
            Kind::Number if is_request => {
                let number =
                    json!({ "type": "integer", "minimum": 0, "maximum": MAX_SAFE_INTEGER });
                json!({ "oneOf": [decimal, number] })
            }
            Kind::Number => decimal,
            Kind::Time => json!({ "type": "string", "format": "date-time" }),
            Kind::Flag => json!({ "type": "boolean" }),
            Kind::Class => json!({ "type": "string", "enum": DataClass::ALL.map(DataClass::name) }),
            Kind::Base64 => json!({ "type": "string", "format": "byte" }),
            Kind::Json => json!({}),
            Kind::JsonObject => json!({ "type": "object" }),
            Kind::Value => {
                let plain = json!({ "type": ["null", "boolean", "number", "string"] });
                json!({ "oneOf": [plain, self.object(&TYPED_VALUE, true)] })
            }
            Kind::Params => {
                let value = self.schema(Kind::Value, true);
                let named = json!({ "type": "object", "additionalProperties": value });
                json!({ "oneOf": [{ "type": "array", "items": value }, named] })
            }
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
