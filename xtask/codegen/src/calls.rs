//! The files that are generated from the administrative calls, with xtask/templates/calls.

use std::collections::BTreeSet;

use heck::ToUpperCamelCase;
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
    ("csharp/scenarios.cs", "sdks/csharp/tests/Generated/ScenarioOperations.Admin.cs"),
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
        let text = templates.render(&template, context! { class, source })?;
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
        classes.push(("options", class, Value::from_serialize(call)));
    }
    classes.extend(results.iter().map(|r| ("result", r.name.clone(), Value::from_serialize(r))));
    classes
}
