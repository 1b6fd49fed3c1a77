//! The files that are generated from the administrative calls, with xtask/templates/calls.

use std::collections::BTreeSet;

use heck::ToUpperCamelCase;
use minijinja::value::Serde;
use minijinja::{Value, context};
use xtask::contract::Contract;

use super::templates::Templates;

/// Each template and its file. A template with several files tells them apart by `file`.
const FILES: &[(&str, &str)] = &[
    ("calls.md", "docs/reference/calls.md"),
    ("rust/types.rs", "crates/kimberlite-client/src/admin/generated_types.rs"),
    ("rust/methods.rs", "crates/kimberlite-client/src/admin/generated_methods.rs"),
    ("rust/dispatch.rs", "crates/kimberlite-client/src/admin/generated_dispatch.rs"),
    ("rust/facade.rs", "crates/kimberlite/src/generated_admin.rs"),
    ("rust/bad_input.rs", "crates/kimberlite/tests/api/bad_input/generated_admin.rs"),
    ("rust/shapes.rs", "xtask/src/scenario/language/generated_calls.rs"),
    ("rust/scenarios.rs", "crates/kimberlite-scenarios/src/generated_admin.rs"),
    ("c/scenarios.h", "crates/kimberlite-ffi/tests/c/scenario_generated_admin.h"),
    ("python/admin.py", "sdks/python/src/kimberlite/admin.py"),
    ("python/methods.py", "sdks/python/src/kimberlite/_generated_admin_methods.py"),
    ("python/methods.py", "sdks/python/src/kimberlite/_generated_async_admin_methods.py"),
    ("python/scenarios.py", "sdks/python/tests/scenario_generated_admin.py"),
    ("typescript/admin.ts", "sdks/typescript/src/generated-admin.ts"),
    ("typescript/exports.ts", "sdks/typescript/src/generated-admin-exports.ts"),
    ("typescript/scenarios.ts", "sdks/typescript/test/scenarios/generated-admin.mts"),
    ("go/admin.go", "sdks/go/generated_admin.go"),
    ("go/scenarios.go", "sdks/go/internal/scenarios/generated_admin.go"),
    ("java/scenarios.java", "sdks/java/src/test/java/com/kimberlite/ScenarioGeneratedAdmin.java"),
    ("csharp/Admin.cs", "sdks/csharp/src/Generated/Admin.cs"),
    ("csharp/scenarios.cs", "sdks/csharp/tests/Generated/ScenarioDriver.Admin.cs"),
    ("cpp/admin.hpp", "sdks/cpp/include/kimberlite/admin.hpp"),
    ("cpp/scenarios.hpp", "sdks/cpp/tests/scenario_generated_admin.hpp"),
];

/// The path and text of each file. `java` is the directory of Java's generated classes.
pub fn outputs(
    contract: &Contract,
    templates: &Templates,
    java: &str,
) -> Result<Vec<(String, String)>, String> {
    let mut outputs = Vec::new();
    for &(template, file) in FILES {
        let text = templates.render(&format!("calls/{template}"), context! { file })?;
        outputs.push((file.to_string(), text));
    }
    for (template, class, source) in java_classes(contract) {
        let template = format!("calls/java/{template}.java");
        let text = templates.render(&template, context! { class => &class, source })?;
        outputs.push((format!("{java}/{class}.java"), text));
    }
    Ok(outputs)
}

/// Java needs a file for each class: its template, its name, and what it is generated from.
fn java_classes(Contract { calls, results, .. }: &Contract) -> Vec<(&str, String, Value)> {
    let clients = ["AdminMethods", "AsyncAdminMethods"];
    let mut classes = Vec::from(clients.map(|class| ("methods", class.into(), Value::from(()))));
    let offline = calls.iter().filter(|call| call.offline).map(|call| call.module.as_str());
    for module in BTreeSet::from_iter(offline) {
        classes.push(("methods", module.to_upper_camel_case(), module.into()));
    }
    for call in calls.iter().filter(|call| !call.options.is_empty()) {
        let class = call.name.to_upper_camel_case() + "Options";
        classes.push(("options", class, Value::from(Serde(call))));
    }
    for result in results {
        let template = if result.positional.is_some() { "record" } else { "result" };
        classes.push((template, result.name.clone(), Value::from(Serde(result))));
    }
    classes
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const NEW_CALL: &str = r#"
[[call]]
name = "count_zebras"
number = 9000
module = "retention"
doc = "Counts zebras."
options = [{ name = "herd", type = "string", doc = "The herd." }]
returns = "ZebraCount"

[[result]]
name = "ZebraCount"
doc = "The result of counting."
fields = [
  { name = "zebras", type = "u64", doc = "The number of zebras." },
  { name = "ranger", type = "string", added = true, doc = "The person who counted." },
]
"#;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
    }

    fn spec() -> String {
        xtask::files::read(&root().join("spec/api.toml")).unwrap()
    }

    /// The contract with another option or field at the end of the named table's list.
    fn with_field(table: &str, field: &str) -> String {
        let mut spec = spec();
        // Operations, which have the same names, come before the calls.
        let start = spec.rfind(&format!("]]\nname = \"{table}\"\n")).unwrap();
        let start = start + spec[start..].find("\npositional = ").unwrap();
        let end = start + spec[start..].find("\n]\n").unwrap();
        spec.insert_str(end, &format!("\n{{ {field}, doc = 'Counts stripes.' }},"));
        spec
    }

    /// Asserts that each file contains its code, ignoring comment lines and indentation.
    fn assert_generates(spec: &str, expected: &[(&str, &str)]) {
        let contract = Contract::parse(spec).unwrap();
        let files = outputs(&contract, &Templates::new(root(), &contract).unwrap(), "").unwrap();
        for (name, code) in expected {
            let (_, text) = files.iter().find(|(path, _)| path.ends_with(name)).unwrap();
            let lines = text.lines().map(str::trim).filter(|line| !line.starts_with("//"));
            assert!(Vec::from_iter(lines).join(" ").contains(code), "{name} lacks {code}");
        }
    }

    /// Programs cannot depend on the number or order of a new type's fields, or omit an added one.
    #[test]
    fn new_types_can_grow() {
        let expected = [
            ("generated_types.rs", "#[non_exhaustive] pub struct ZebraCount {"),
            ("generated_types.rs", "#[non_exhaustive] pub struct CountZebrasOptions {"),
            ("go/generated_admin.go", "type ZebraCount struct { _ keyed _ [0]func()"),
            ("go/generated_admin.go", "type CountZebrasOptions struct { _ keyed _ [0]func()"),
            ("/ZebraCount.java", "public final class ZebraCount {"),
            ("/ZebraCount.java", "private ZebraCount(Builder builder) {"),
            ("/ZebraCount.java", "private String ranger = \"\";"),
            ("/CountZebrasOptions.java", "private CountZebrasOptions("),
            ("kimberlite/admin.hpp", "struct ZebraCount : private internal::Extensible {"),
            ("kimberlite/admin.hpp", "struct CountZebrasOptions : private internal::Extensible {"),
            ("Generated/Admin.cs", "public string Ranger { get; init; } = \"\";"),
            ("kimberlite/admin.py", "kw_only=True) class ZebraCount"),
            ("kimberlite/admin.py", "ranger: str = \"\""),
            ("src/generated-admin.ts", "readonly ranger?: string;"),
        ];
        assert_generates(&(spec() + NEW_CALL), &expected);
    }

    /// In C++, a new option follows the timeout, and structured bindings omit it.
    #[test]
    fn a_released_call_gains_an_option() {
        let expected = [
            "timeout = std::nullopt; std::optional<std::string> stream_name = std::nullopt; bool \
             in_advance = false; bool zebra =",
            "KIMBERLITE_BINDINGS(PlaceHoldOptions, 3, value.stream, value.subject, value.timeout);",
        ];
        let spec = with_field("place_hold", "name = 'zebra', type = 'bool'");
        assert_generates(&spec, &expected.map(|code| ("kimberlite/admin.hpp", code)));
    }

    /// A new call cannot take a stream's id without its name.
    #[test]
    fn calls_that_take_only_ids_are_rejected() {
        let herd = r#"name = "herd", type = "string""#;
        for (option, reason) in [
            ("name = 'stream', type = 'stream', scope = true", "stream_name"),
            ("name = 'stream_id', type = 'u64'", "accepts a name"),
        ] {
            let error = Contract::parse(&(spec() + &NEW_CALL.replace(herd, option))).err().unwrap();
            assert!(error.contains("count_zebras") && error.contains(reason), "{error}");
        }
    }

    /// An addition that would break released programs is rejected with an alternative.
    #[test]
    fn incompatible_additions_are_rejected() {
        for (table, field, reason) in [
            ("ExpireResult", "name = 'zebras', type = 'u64', added = true", "record patterns"),
            ("place_hold", "name = 'zebras', type = 'list<offset>'", "Go programs"),
        ] {
            let error = Contract::parse(&with_field(table, field)).err().unwrap();
            assert!([table, reason, "[[call]]"].iter().all(|part| error.contains(part)), "{error}");
        }
    }
}
