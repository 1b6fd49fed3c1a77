//! The code that is generated from the options of reads, subscriptions and appends, with
//! xtask/templates/options.

use std::path::Path;

use minijinja::context;
use xtask::files;

use super::templates::Templates;

/// The templates and files of the C structs.
pub const C_STRUCTS: [(&str, &str); 2] = [
    ("options/ffi.rs", "crates/kimberlite-ffi/src/reads/generated_options.rs"),
    ("options/ffi_append.rs", "crates/kimberlite-ffi/src/streams/generated_options.rs"),
];

/// Each other template and its file. A template with several files tells them apart by `file`.
const FILES: &[(&str, &str)] = &[
    ("reference.md", "docs/reference/read-options.md"),
    ("accelerator.rs", "crates/kimberlite-ffi/src/python/generated_options.rs"),
    ("wasm.rs", "sdks/wasm/native/src/generated_options.rs"),
    ("sdk.py", "sdks/python/src/kimberlite/_generated_options.py"),
    ("sdk.ts", "sdks/typescript/src/generated-options.ts"),
    ("sdk.go", "sdks/go/generated_options.go"),
    ("sdk.java", "sdks/java/src/generated/java/com/kimberlite/GeneratedReadOptions.java"),
    ("sdk.java", "sdks/java/src/generated/java/com/kimberlite/GeneratedSubscribeOptions.java"),
    ("sdk.java", "sdks/java/src/generated/java/com/kimberlite/GeneratedAppendOptions.java"),
    ("sdk.cs", "sdks/csharp/src/Generated/Options.cs"),
    ("sdk.hpp", "sdks/cpp/include/kimberlite/generated_options.hpp"),
    ("shapes.rs", "xtask/src/scenario/language/generated_options.rs"),
    ("scenarios.rs", "crates/kimberlite-scenarios/src/generated_options.rs"),
    ("scenarios.h", "crates/kimberlite-ffi/tests/c/generated_options.h"),
    ("scenarios.py", "sdks/python/tests/scenario_generated_options.py"),
    ("scenarios.ts", "sdks/typescript/test/scenarios/generated-options.mts"),
    ("scenarios.go", "sdks/go/internal/scenarios/generated_options.go"),
    ("scenarios.java", "sdks/java/src/test/java/com/kimberlite/ScenarioGeneratedOptions.java"),
    ("scenarios.cs", "sdks/csharp/tests/Generated/ScenarioDriver.Options.cs"),
    ("scenarios.hpp", "sdks/cpp/tests/scenario_generated_options.hpp"),
];

/// Hand-written files with generated regions, because a struct or a signature cannot span files.
const FILES_WITH_REGIONS: &[&str] = &[
    "sdks/python/src/kimberlite/aio.py",
    "sdks/python/src/kimberlite/client.py",
    "sdks/typescript/src/types.ts",
    "sdks/go/read.go",
    "sdks/go/subscribe.go",
    "sdks/cpp/include/kimberlite/filter.hpp",
    "sdks/cpp/include/kimberlite/request_options.hpp",
];

/// The path and text of each file that is generated as a whole.
pub fn outputs(templates: &Templates) -> Result<Vec<(String, String)>, String> {
    let mut outputs = Vec::new();
    for (template, file) in C_STRUCTS {
        outputs.push((file.to_string(), templates.render(template, ())?));
    }
    for &(template, file) in FILES {
        let text = templates.render(&format!("options/{template}"), context! { file })?;
        outputs.push((file.to_string(), text));
    }
    Ok(outputs)
}

/// The path and text of each file with regions.
pub fn filled(root: &Path, templates: &Templates) -> Result<Vec<(String, String)>, String> {
    let one = |path: &&str| {
        let text = fill(templates, &files::read(&root.join(path))?);
        Ok((path.to_string(), text.map_err(|e| format!("{path}: {e}"))?))
    };
    FILES_WITH_REGIONS.iter().map(one).collect()
}

/// If a line starts a region, returns its macro call and the line that ends it. In a docstring,
/// where users would see markers, a region is the paragraph under a heading.
fn region(line: &str) -> Option<(&str, String)> {
    match (line, line.split_once(" generated:")) {
        ("Append options:", _) => Some(("python_docs(append_options)", String::new())),
        ("Read options:", _) => Some(("python_docs(read_options)", String::new())),
        ("Subscription options:", _) => Some(("python_docs(subscribe_options)", String::new())),
        (_, Some((mark @ ("//" | "#"), call))) => Some((call.trim(), format!("{mark} /generated"))),
        _ => None,
    }
}

fn fill(templates: &Templates, text: &str) -> Result<String, String> {
    let (mut out, mut lines) = (String::new(), text.lines());
    while let Some(line) = lines.next() {
        out += &format!("{line}\n");
        let Some((call, close)) = region(line.trim()) else { continue };
        let mut region = lines.by_ref().take_while(|line| region(line.trim()).is_none());
        let end = region.find(|line| line.trim() == close);
        let end = end.ok_or_else(|| format!("{call} has no closing line {close:?}"))?;
        out += &format!("{}{end}\n", templates.call_macro("options/regions", call)?);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use xtask::contract::Contract;

    use super::*;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
    }

    fn contract_with(request: &str, keys: &str) -> Result<Contract, String> {
        let spec = files::read(&root().join("spec/api.toml"))?;
        let option = format!("name = 'zebra_ns'\ndoc = 'Counts stripes.'\n{keys}");
        Contract::parse(&format!("{spec}\n[[{request}_option]]\n{option}"))
    }

    /// An option of any type reaches every file for its request, and every SDK documents it.
    #[test]
    fn a_new_option_reaches_every_sdk() {
        let limited = [
            ("GeneratedReadOptions.java", "read"),
            ("read.go", "read"),
            ("GeneratedSubscribeOptions.java", "subscribe"),
            ("subscribe.go", "subscribe"),
            ("filter.hpp", "subscribe"),
            ("GeneratedAppendOptions.java", "append"),
            ("streams/generated_options.rs", "append"),
            ("reads/generated_options.rs", "read subscribe"),
            ("python/generated_options.rs", "read append"),
        ];
        let kinds = [
            "'bool'\nflag = 65536",
            "'offset'\nflag = 65536",
            "'u64'",
            "'time'",
            "'data_class'\nflag = 65536",
            "'string'",
        ];
        for (request, count) in [("read", 4), ("subscribe", 4), ("append", 6)] {
            for kind in &kinds[..count] {
                let contract = contract_with(request, &format!("type = {kind}")).unwrap();
                let templates = Templates::new(root(), &contract).unwrap();
                let mut files = outputs(&templates).unwrap();
                files.extend(filled(root(), &templates).unwrap());
                for (path, text) in &files {
                    let is_related = limited
                        .iter()
                        .all(|(name, only)| !path.ends_with(name) || only.contains(request));
                    assert_eq!(text.to_lowercase().contains("zebra"), is_related, "{path}: {kind}");
                }
                files.retain(|(_, text)| text.contains("stripes"));
                for sdk in ["python", "typescript", "go", "java", "csharp", "cpp"] {
                    let directory = format!("sdks/{sdk}/");
                    assert!(files.iter().any(|(path, _)| path.starts_with(&directory)), "{sdk}");
                }
            }
        }
    }

    /// A flag cannot be missing, have several bits, or belong to an option or another constant.
    #[test]
    fn rejects_wrong_flags() {
        for flag in ["", "flag = 3072", "flag = 2", "flag = 1"] {
            let error = contract_with("subscribe", &format!("type = 'bool'\n{flag}")).err();
            assert!(error.is_some_and(|e| e.contains("zebra_ns") && e.contains("flag")), "{flag}");
        }
    }

    /// A lost end marker does not delete the hand-written code up to the next region.
    #[test]
    fn rejects_an_unclosed_region() {
        let templates = Templates::new(root(), &Contract::load(root()).unwrap()).unwrap();
        let open = "// generated: go_fields(read_options)\n";
        assert!(fill(&templates, &format!("{open}// /generated\n")).is_ok());
        assert!(fill(&templates, &format!("{open}code\n{open}// /generated\n")).is_err());
    }
}
