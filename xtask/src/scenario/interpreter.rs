//! Runs one scenario: sends each step to a driver, and compares the result with the expectations.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use serde_yaml_ng::Value as Yaml;

use super::check::Names;
use super::driver::{Driver, Response};
use super::file::{Backend, Step, parse_step};
use super::language::{Kind, Role, Shape};
use super::response::{self, Fields};
use super::values::{Scope, abbreviated, expanded, fixture, meets};
use super::{Case, mutate, request};
use crate::cluster::TestCluster;

/// The fixture with which the databases of scenarios sign.
pub const SIGNING_KEY: &str = "proofs/sign.key";

/// The server's address, the token of each name, and the cluster if a scenario needs one.
#[derive(Default)]
pub struct Servers {
    pub address: String,
    pub tokens: HashMap<String, String>,
    pub cluster: Option<TestCluster>,
}

/// The scenarios and steps that were started, and the expectations that were compared.
#[derive(Default)]
pub struct Counts {
    pub executed: u64,
    pub steps: u64,
    pub checks: u64,
    pub failed: u64,
}

/// A client or subscription in the driver. Its handle is its index in `Interpreter::open`.
struct Open {
    /// `client` or `subscription`.
    kind: &'static str,
    name: Json,
    /// The indexes of the last `next` step's events, among all that `next_page` has returned.
    last_events: std::ops::Range<u64>,
}

struct Interpreter<'a> {
    case: &'a Case<'a>,
    servers: &'a Servers,
    driver: &'a mut Driver,
    scope: Scope<'a>,
    open: Vec<Open>,
}

/// Runs the steps until one fails, and closes what they opened. The error names the step.
pub fn run(
    case: &Case<'_>,
    names: &Names,
    servers: &Servers,
    driver: &mut Driver,
    counts: &mut Counts,
) -> Result<(), String> {
    let tokens = (case.backend != Backend::Embedded).then_some(&servers.tokens);
    let (saved, streams) = Default::default();
    let scope = Scope { names, index: case.index, tokens, saved, streams };
    let mut interpreter = Interpreter { case, servers, driver, scope, open: Vec::new() };
    let shape = Shape::find("connect").ok_or("the language has no connect")?;
    let connect = Step { shape, keys: Vec::new() };
    let mut steps = [&connect].into_iter().chain(&case.scenario.steps).enumerate();
    let outcome = steps.try_for_each(|(number, step)| {
        counts.steps += 1;
        let mutant = case.mutant.filter(|(index, _)| index + 1 == number).map(|(_, key)| key);
        let outcome = interpreter.step(step, mutant, counts);
        outcome.map_err(|e| format!("step {number} {}: {e}", step.shape.name))
    });
    outcome.and(interpreter.close_all().map_err(|e| format!("after the last step: {e}")))
}

impl Interpreter<'_> {
    /// `mutant` is the key of an expectation to falsify.
    fn step(
        &mut self,
        step: &Step,
        mutant: Option<&str>,
        counts: &mut Counts,
    ) -> Result<(), String> {
        if let Some(action) = step.action()? {
            return self.cluster()?.act(action);
        }
        let fields = self.perform(step)?;
        match (fields.get("error"), step.get("expected_error").and_then(Yaml::as_str)) {
            (Some(name), None) => {
                return Err(format!("failed with {name}: {}", fields["error_detail"]));
            }
            (None, Some(name)) => return Err(format!("succeeded, but {name} was expected")),
            _ => {}
        }
        let mut saves = Vec::new();
        for (key, value) in &step.keys {
            let Some((role, field)) = step.shape.role(key).zip(step.shape.field_of(key)) else {
                continue;
            };
            let actual = fields.get(field).ok_or_else(|| format!("the result has no {field}"))?;
            let kind = match role {
                Role::Argument(kind) | Role::Equal(kind) | Role::Contains(kind) => kind,
                Role::AtLeast => Kind::Number,
                Role::Save => {
                    saves.extend(value.as_str().map(|name| (name.to_string(), actual.clone())));
                    continue;
                }
            };
            let mut expected = expanded(&self.value(key, kind, value)?);
            if mutant == Some(key) {
                expected = mutate::falsified(role, &expected);
            }
            counts.checks += 1;
            if !meets(role, &expected, actual) {
                let (expected, actual) = (abbreviated(&expected), abbreviated(actual));
                return Err(format!("{key} is {expected}, but the result is {actual}"));
            }
        }
        self.scope.saved.extend(saves);
        Ok(())
    }

    /// Makes the calls of a step, and returns the fields of its result or of the SDK's error.
    fn perform(&mut self, step: &Step) -> Result<Fields, String> {
        let operation = step.shape.name;
        let mut args = self.arguments(step)?;
        let call = request::normalize(operation, &mut args)?;
        let opened = self.resolve_handles(call, &mut args)?;
        let response = if operation == "next" {
            self.next(&mut args)?
        } else {
            self.driver.call(call, &args)?
        };
        let fields = match response {
            Response::Result(values) => {
                response::success(step.shape, &args, values, self.scope.names)?
            }
            Response::Error(values) => return response::failure(values),
        };
        self.open.extend(opened);
        if let ("create_stream", Some(name)) = (operation, args["name"].as_str()) {
            self.scope.streams.insert(name.to_string(), fields["stream_id"].clone());
        }
        Ok(fields)
    }

    fn value(&self, key: &str, kind: Kind, value: &Yaml) -> Result<Json, String> {
        let value = match (kind, value) {
            (Kind::List(Kind::Step), Yaml::Sequence(steps)) => {
                steps.iter().map(|step| self.nested_call(step)).collect()
            }
            _ => self.scope.value(kind, value),
        };
        value.map_err(|e| format!("{key}: {e}"))
    }

    /// Converts a step to a call that the driver performs by itself, and whose result it discards.
    fn nested_call(&self, step: &Yaml) -> Result<Json, String> {
        let step = parse_step(step.as_mapping().ok_or("a step is a map")?.clone(), &[])?;
        let mut args = self.arguments(&step)?;
        let call = request::normalize(step.shape.name, &mut args)?;
        let opens = self.resolve_handles(call, &mut args)?.is_some();
        if opens || step.keys.iter().any(|(key, _)| step.shape.field_of(key).is_some()) {
            return Err("a nested step cannot open, expect or save anything".into());
        }
        Ok(json!({ "op": call, "args": args }))
    }

    fn arguments(&self, step: &Step) -> Result<Json, String> {
        let mut args = json!({});
        let creates_stream = step.get("create_stream").is_some();
        for (key, value) in &step.keys {
            let Some(Role::Argument(kind)) = step.shape.role(key) else { continue };
            match value.as_str() {
                Some(name) if creates_stream && key == "stream" && !name.starts_with('$') => {
                    args["stream_name"] = name.into();
                }
                _ => args[key] = self.value(key, kind, value)?,
            }
        }
        // Some steps read megabytes that nothing compares.
        let mut used = step.keys.iter().filter_map(|(key, _)| step.shape.field_of(key));
        if !used.any(response::needs_events) {
            args["count_only"] = true.into();
        }
        if step.shape.name == "connect" {
            self.complete_connect(&mut args)?;
        }
        Ok(args)
    }

    fn complete_connect(&self, args: &mut Json) -> Result<(), String> {
        let defaults = [
            ("tenant", self.scope.value(Kind::Tenant, &1.into())?),
            ("token", self.scope.value(Kind::Token, &"admin".into())?),
            ("addresses", self.addresses()?.into()),
            ("options", json!({})),
        ];
        for (key, default) in defaults {
            if args[key].is_null() {
                args[key] = default;
            }
        }
        for address in args["addresses"].as_array_mut().into_iter().flatten() {
            if let Some(role @ ("leader" | "follower")) = address.as_str() {
                *address = self.cluster()?.address_of(role == "leader")?.into();
            } else if let Some(scheme) = address.as_str().and_then(|it| it.strip_suffix("SERVER")) {
                *address = format!("{scheme}{}", self.addresses()?.join(",")).into();
            }
        }
        if let Some(name) = args["addresses"][0].as_str().and_then(|a| a.strip_prefix("later:")) {
            let folder = fixture("later").join(name);
            args["addresses"][0] = format!("embedded:{}?read_only=true", folder.display()).into();
            // The fixture has its own tenant.
            args["tenant"] = 1.into();
        }
        Ok(())
    }

    fn addresses(&self) -> Result<Vec<String>, String> {
        let Case { scenario, backend, index, .. } = self.case;
        match backend {
            Backend::Embedded => {
                let mut address = format!("memory:{}_{index}", scenario.name);
                // All other scenarios keep testing the default settings.
                let is_administrative = scenario.steps.iter().any(|s| s.shape.is_administrative());
                if is_administrative
                    || self.case.uses("aggregate")
                    || self.case.uses("delete_tenant")
                {
                    let key = fixture(SIGNING_KEY);
                    address += &format!("?allow_removal=true&signing_key_file={}", key.display());
                }
                Ok(vec![address])
            }
            Backend::Server => Ok(vec![self.servers.address.clone()]),
            Backend::Cluster => Ok(self.cluster()?.addresses()),
        }
    }

    fn cluster(&self) -> Result<&TestCluster, String> {
        self.servers.cluster.as_ref().ok_or_else(|| "the step needs a cluster".into())
    }

    /// Replaces the names of clients and subscriptions with handles. Returns what the call opens.
    fn resolve_handles(&self, call: &str, args: &mut Json) -> Result<Option<Open>, String> {
        let name = |key: &str, default: &str| json!(args[key].as_str().unwrap_or(default));
        let (client, subscription) = (name("client", "main"), name("subscription", "sub"));
        let opened = match call {
            "connect" => Some(("client", client.clone())),
            "acting_for" => Some(("client", args["as"].clone())),
            "subscribe" | "follow" | "reader" => Some(("subscription", subscription.clone())),
            _ => None,
        };
        let handle = |kind: &str, name: &Json| {
            let found = self.open.iter().rposition(|open| open.kind == kind && open.name == *name);
            found.ok_or_else(|| format!("no earlier step opened the {kind} {name}"))
        };
        if let Json::Object(args) = args {
            args.retain(|key, _| key != "client" && key != "subscription");
        }
        if call != "connect" {
            args["client"] = handle("client", &client)?.into();
        }
        if matches!(call, "next_page" | "take" | "place" | "commit" | "close_subscription") {
            let handle = handle("subscription", &subscription)?;
            args["subscription"] = handle.into();
            if let Some(event) = args["event"].as_u64() {
                let index = self.open[handle].last_events.clone().nth(event as usize);
                args["event"] = index.ok_or("the last `next` returned no such event")?.into();
            }
        }
        args["handle"] = self.open.len().into();
        Ok(opened.map(|(kind, name)| Open { kind, name, last_events: 0..0 }))
    }

    /// Collects pages until the wanted number of events has arrived or the timeout has expired.
    fn next(&mut self, args: &mut Json) -> Result<Response, String> {
        let number = |key: &str| args[key].as_u64().ok_or(format!("{key} is negative"));
        let (handle, wanted) = (number("subscription")? as usize, number("wanted")?);
        let deadline = Instant::now() + Duration::from_millis(number("timeout_ms")?);
        let first = self.open[handle].last_events.end;
        let mut events = Vec::new();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            args["timeout_ms"] = (left.as_millis() as u64 + 1).into();
            let page = match self.driver.call("next_page", args)? {
                Response::Result(values) => response::named(&["events", "state"], values)?,
                error => return Ok(error),
            };
            events.extend_from_slice(response::list(&page["events"])?);
            self.open[handle].last_events = first..first + events.len() as u64;
            if events.len() as u64 >= wanted || Instant::now() >= deadline {
                return Ok(Response::Result(vec![events.into(), page["state"].clone()]));
            }
        }
    }

    /// Closing is idempotent, so this includes what the steps have closed.
    fn close_all(&mut self) -> Result<(), String> {
        let mut outcome = Ok(());
        for (handle, Open { kind, .. }) in self.open.iter().enumerate().rev() {
            if self.driver.is_running()
                && let Response::Error(error) =
                    self.driver.call(&format!("close_{kind}"), &json!({ *kind: handle }))?
            {
                outcome = Err(format!("closing a {kind} failed with {}", Json::from(error)));
            }
        }
        outcome
    }
}
