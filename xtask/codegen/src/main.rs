//! `cargo xtask codegen`: writes from the contract and the source of the C ABI what is in each
//! language, fills the generated parts of the documentation, and with `--check` proves that every
//! file is up to date and that nothing that was released has changed.
//!
//! Each generated file has a template in xtask/templates and a row in [`FILES`], [`calls`] or
//! [`options`].

mod blocking;
mod c_abi;
mod calls;
mod frozen;
mod header;
mod options;
mod proofs;
mod regions;
mod spelling;
mod templates;
mod types;

use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use minijinja::context;
use minijinja::value::Serde;
use xtask::contract::Contract;
use xtask::files;

use self::c_abi::Abi;
use self::frozen::Baselines;
use self::templates::Templates;

/// Regenerate bindings and reference pages from spec/api.toml and the source of kimberlite-ffi.
#[derive(Parser)]
#[command(bin_name = "cargo xtask codegen")]
struct Options {
    /// Write nothing; fail if a file is out of date, a released number, function or struct has
    /// changed, or an operation or error has no test.
    #[arg(long)]
    check: bool,
    /// Record this version's numbers, functions and structs in spec/abi, so that they cannot change.
    #[arg(long, conflicts_with = "check")]
    freeze: bool,
}

fn main() -> ExitCode {
    xtask::main_with(match Options::parse() {
        Options { check: true, .. } => check,
        Options { freeze: true, .. } => freeze,
        Options { .. } => write,
    })
}

/// What the files are written from.
struct Sources {
    /// spec/api.toml.
    contract: Contract,
    /// The functions and types of kimberlite-ffi.
    abi: Abi,
    /// What each released version promised, and so since when something is there.
    baselines: Baselines,
    /// The C header.
    header: String,
}

impl Sources {
    fn load(root: &Path) -> Result<Sources, String> {
        let contract = Contract::load(root)?;
        let header = header::emit(root, &contract)?;
        let abi = Abi::parse(&header).map_err(|e| format!("the header of kimberlite-ffi: {e}"))?;
        Ok(Sources { contract, abi, baselines: Baselines::load(root)?, header })
    }
}

const JAVA: &str = "sdks/java/src/generated/java/com/kimberlite";

/// A folder of templates, a folder of the repository, and the files that are written there.
const FILES: &[(&str, &str, &[&str])] = &[
    (
        "rust",
        "crates/kimberlite-wire/src",
        &[
            "generated_contract.rs",
            "generated_messages.rs",
            "generated_options.rs",
            "generated_traits.rs",
        ],
    ),
    ("c", "crates/kimberlite-ffi", &["src/generated.rs", "tests/c/generated_layouts.h"]),
    ("postgresql", "integrations/postgresql/src", &["generated_tables.h"]),
    (
        "python",
        "sdks/python/src/kimberlite",
        &["_generated.py", "errors.py", "_generated_tables.py"],
    ),
    ("python", "sdks/python/src/kimberlite", &["__init__.py", "_generated_abi.py", "_native.pyi"]),
    ("go", "sdks/go", &["generated.go", "internal/native/generated_abi.go"]),
    (
        "typescript",
        "sdks/typescript/src",
        &["generated-abi.ts", "generated-addons.ts", "generated.ts"],
    ),
    ("typescript", "console/src/sql", &["generated-tables.ts"]),
    ("cpp", "sdks/cpp/include/kimberlite", &["generated.hpp", "exceptions.hpp"]),
    (
        "csharp",
        "sdks/csharp/src/Generated",
        &["Exceptions.cs", "KimberliteOptions.cs", "Native.cs", "Types.cs"],
    ),
    (
        "java",
        JAVA,
        &["Abi.java", "Failures.java", "SubscriptionState.java", "SystemEventType.java"],
    ),
    ("java", JAVA, &["ClientOptions.java", "DataClass.java", "Limits.java"]),
    ("consume", "sdks/python/src/kimberlite", &["_generated_worker_options.py"]),
    ("consume", "sdks/typescript/src", &["generated-worker-options.ts"]),
    ("consume", "sdks/go", &["generated_consume_params.go"]),
    ("consume", JAVA, &["GeneratedConsumeOptions.java"]),
    ("consume", "sdks/csharp/src/Generated", &["ConsumeOptions.cs"]),
    ("java", JAVA, &["ErrorReason.java", "JdbcContract.java"]),
    ("python", "sdks/python/src/kimberlite", &["_generated_reasons.py"]),
    ("typescript", "sdks/typescript/src", &["generated-reasons.ts"]),
    ("docs", "docs/reference", &["operations.md", "errors.md", "limits.md", "options.md"]),
    ("docs", "docs/reference", &["enums.md", "c-abi.md"]),
];

/// The generated paths that users name, or that must match another file's name. All others must
/// contain `generated`.
const FIXED_PATHS: &[&str] = &[
    "docs/reference/",
    header::PATH,
    "kimberlite/admin.hpp",
    "kimberlite/exceptions.hpp",
    "kimberlite/__init__.py",
    "kimberlite/_native.pyi",
    "kimberlite/admin.py",
    "kimberlite/errors.py",
];

fn check_path(path: &str) -> Result<(), String> {
    if path.to_lowercase().contains("generated") || FIXED_PATHS.iter().any(|p| path.contains(p)) {
        return Ok(());
    }
    Err(format!("{path} must have `generated` in its name or directory"))
}

/// Each generated file: its path below the repository, and its text.
fn outputs(root: &Path, sources: &Sources) -> Result<Vec<(String, String)>, String> {
    let Sources { contract, abi, baselines, header } = sources;
    let templates = Templates::new(root, contract)?.with_abi(abi, baselines);
    let mut outputs = vec![(header::PATH.to_string(), header.clone())];
    for &(language, folder, paths) in FILES {
        for path in paths {
            let name = path.rsplit('/').next().unwrap_or(path);
            let text = templates.render(&format!("{language}/{name}"), ())?;
            outputs.push((format!("{folder}/{path}"), text));
        }
    }
    // Java needs a file for each public class.
    for e in contract.failures() {
        let class = spelling::error_in(&e.name, "Java");
        let variables = context! { e => Serde(e), class => &class };
        let text = templates.render("java/Exception.java", variables)?;
        outputs.push((format!("{JAVA}/{class}.java"), text));
    }
    outputs.extend(blocking::outputs(root, &templates)?);
    outputs.extend(calls::outputs(contract, &templates, JAVA)?);
    outputs.extend(options::outputs(&templates)?);
    let paths = Vec::from_iter(outputs.iter().map(|(path, _)| path));
    paths.iter().try_for_each(|path| check_path(path))?;
    let attributes = templates.render("gitattributes", context! { paths => Serde(paths) })?;
    outputs.push((".gitattributes".into(), attributes));
    outputs.extend(options::filled(root, &templates)?);
    for page in regions::pages(root) {
        let name = page.strip_prefix(root).unwrap_or(&page).display().to_string();
        let old = std::fs::read_to_string(&page).map_err(|e| format!("{name}: {e}"))?;
        let text =
            regions::fill(root, contract, &templates, &old).map_err(|e| format!("{name}: {e}"))?;
        // A page without such parts stays as its author left it, to the last byte.
        if text.trim_end() != old.trim_end() {
            outputs.push((name, text));
        }
    }
    Ok(outputs)
}

/// Writes every generated file.
fn write(root: &Path) -> Result<(), String> {
    // cbindgen reads these files with the rest of the crate, so they come first.
    let templates = Templates::new(root, &Contract::load(root)?)?;
    let constants = ("c/generated.rs", "crates/kimberlite-ffi/src/generated.rs");
    for (template, path) in [constants].into_iter().chain(options::C_STRUCTS) {
        write_changed(root, path, &templates.render(template, ())?)?;
    }
    let outputs = outputs(root, &Sources::load(root)?)?;
    outputs.iter().try_for_each(|(path, text)| write_changed(root, path, text))
}

fn is_changed(root: &Path, path: &str, text: &str) -> bool {
    !files::read(&root.join(path)).is_ok_and(|old| old == text)
}

fn write_changed(root: &Path, path: &str, text: &str) -> Result<(), String> {
    if is_changed(root, path, text) {
        files::write(&root.join(path), text)?;
        println!("wrote {path}");
    }
    Ok(())
}

/// Fails where a file drifted, where a promise of spec/abi is broken, and where a proof is missing.
fn check(root: &Path) -> Result<(), String> {
    let sources = Sources::load(root)?;
    let mut wrong: Vec<String> = Vec::new();
    let drifted: Vec<String> = outputs(root, &sources)?
        .into_iter()
        .filter_map(|(path, text)| is_changed(root, &path, &text).then_some(path))
        .collect();
    if !drifted.is_empty() {
        let names = drifted.join(", ");
        wrong.push(format!("drifted from their sources: {names}; run `cargo xtask codegen`"));
    }
    let Sources { contract, abi, baselines, .. } = &sources;
    wrong.extend(baselines.check(&frozen::facts(contract, abi)).err());
    wrong.extend(proofs::check(root, contract).err());
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
}

/// Writes what the workspace's version promises into spec/abi.
fn freeze(root: &Path) -> Result<(), String> {
    let Sources { contract, abi, .. } = Sources::load(root)?;
    frozen::freeze(root, &frozen::facts(&contract, &abi))
}
