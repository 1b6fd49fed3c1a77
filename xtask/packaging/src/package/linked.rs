//! What is linked into a library or program: crates as Cargo resolves them, and what
//! packaging/licenses/licenses.toml adds. The notices and the SBOM both describe this list.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use serde::Deserialize;
use xtask::files;
use xtask::process::{cargo, quiet, words};

/// The folder of the licence texts that Cargo cannot provide.
pub const LICENSES: &str = "packaging/licenses";

/// Crates that one run of Cargo may build together. They then share features, so that one of them
/// can link a crate that only another asks for.
const BUILT_TOGETHER: [&str; 6] = [
    "kimberlite-cli",
    "kimberlite-embedded",
    "kimberlite-ffi",
    "kimberlite-jni",
    "kimberlite-node",
    "kimberlite-server",
];

/// Components by `name@version`, or by their name if they have no version.
pub type Components = BTreeMap<String, Component>;

/// A crate, or other code in a binary.
pub struct Component {
    pub name: String,
    pub version: Option<String>,
    /// An SPDX expression.
    pub license: String,
    pub website: Option<String>,
    pub origin: Origin,
    /// The licence texts in [`LICENSES`] that apply to it.
    pub texts: Vec<PathBuf>,
    /// Keys of [`Components`].
    pub dependencies: BTreeSet<String>,
}

pub enum Origin {
    Workspace,
    /// A crate of others, and the folder of its sources.
    Registry(PathBuf),
    /// No crate.
    Other,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Licenses {
    crates: BTreeMap<String, String>,
    other: Vec<Other>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Other {
    name: String,
    license: String,
    website: String,
    texts: Vec<String>,
    targets: Option<Vec<String>>,
    inside: Option<Inside>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Inside {
    #[serde(rename = "crate")]
    name: String,
    header: String,
    version: String,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    license: Option<String>,
    repository: Option<String>,
    source: Option<String>,
    manifest_path: PathBuf,
}

/// These crates of the workspace, and everything that is linked into them for a target.
pub fn components(root: &Path, crates: &[&str], triple: &str) -> Result<Components, String> {
    let path = root.join(LICENSES).join("licenses.toml");
    let licenses: Licenses =
        toml::from_str(&files::read(&path)?).map_err(|e| format!("{}: {e}", path.display()))?;
    let metadata = ask_cargo(root, &words!("metadata --locked --format-version 1"))?;
    let metadata: Metadata =
        serde_json::from_str(&metadata).map_err(|e| format!("cargo metadata: {e}"))?;
    let packages: BTreeMap<String, Package> =
        metadata.packages.into_iter().map(|p| (format!("{}@{}", p.name, p.version), p)).collect();

    let graph = graph(&tree(root, crates, triple)?);
    let roots: Vec<String> = crates.iter().map(|name| key_of_own(name)).collect();
    let (mut found, mut pending) = (Components::new(), roots.clone());
    while let Some(key) = pending.pop() {
        if found.contains_key(&key) {
            continue;
        }
        let (Some(package), Some(dependencies)) = (packages.get(&key), graph.get(&key)) else {
            return Err(format!("Cargo does not list {key}; name crates of the workspace"));
        };
        pending.extend(dependencies.iter().cloned());
        let text = licenses.crates.get(&package.name).map(|name| root.join(LICENSES).join(name));
        found.insert(key, of_crate(package, text, dependencies.clone())?);
    }
    for other in licenses.other {
        if other.targets.as_ref().is_none_or(|ends| ends.iter().any(|end| triple.ends_with(end))) {
            add_other(root, other, &roots, &mut found)?;
        }
    }
    Ok(found)
}

/// The key of a crate of the workspace.
pub fn key_of_own(name: &str) -> String {
    format!("{name}@{}", env!("CARGO_PKG_VERSION"))
}

fn of_crate(
    package: &Package,
    text: Option<PathBuf>,
    dependencies: BTreeSet<String>,
) -> Result<Component, String> {
    let name = package.name.clone();
    let license = package.license.as_ref().ok_or_else(|| {
        format!("the crate {name} declares no licence; use another one, or ask its authors")
    })?;
    let origin = match package.source {
        Some(_) => Origin::Registry(package.manifest_path.with_file_name("")),
        None => Origin::Workspace,
    };
    Ok(Component {
        name,
        version: Some(package.version.clone()),
        // Older crates write a slash, which SPDX does not know.
        license: license.split('/').map(str::trim).collect::<Vec<_>>().join(" OR "),
        website: package.repository.clone(),
        origin,
        texts: text.into_iter().collect(),
        dependencies,
    })
}

/// Adds what is no crate, as a dependency of the crate that holds it or else of the `roots`.
fn add_other(
    root: &Path,
    other: Other,
    roots: &[String],
    found: &mut Components,
) -> Result<(), String> {
    let (mut users, mut version) = (roots.to_vec(), None);
    if let Some(inside) = &other.inside {
        let holder = found.iter().find(|(_, component)| component.name == inside.name);
        let Some((key, Component { origin: Origin::Registry(folder), .. })) = holder else {
            return Ok(());
        };
        users = vec![key.clone()];
        version = Some(defined(&folder.join(&inside.header), &inside.version)?);
    }
    let key = version.iter().fold(other.name.clone(), |name, version| format!("{name}@{version}"));
    for (_, user) in found.iter_mut().filter(|(key, _)| users.contains(key)) {
        user.dependencies.insert(key.clone());
    }
    let component = Component {
        name: other.name,
        version,
        license: other.license,
        website: Some(other.website),
        origin: Origin::Other,
        texts: other.texts.iter().map(|name| root.join(LICENSES).join(name)).collect(),
        dependencies: BTreeSet::new(),
    };
    found.insert(key, component);
    Ok(())
}

/// The text that a macro of a C header stands for.
fn defined(header: &Path, name: &str) -> Result<String, String> {
    let start = format!("#define {name} ");
    let text = files::read(header)?;
    let value = text.lines().find_map(|line| line.strip_prefix(&start)?.split('"').nth(1));
    value.map(String::from).ok_or_else(|| format!("{} does not define {name}", header.display()))
}

/// Unlike `cargo metadata`, `cargo tree` resolves features as a build does.
fn tree(root: &Path, crates: &[&str], triple: &str) -> Result<String, String> {
    let mut packages = BTreeSet::from_iter(crates);
    if !triple.starts_with("wasm") {
        packages.extend(&BUILT_TOGETHER);
    }
    let mut arguments = words!("tree --locked --color never --prefix depth --target {triple}");
    arguments.extend(words!("--edges normal,no-proc-macro"));
    arguments.extend(packages.iter().map(|name| format!("--package={name}").into()));
    ask_cargo(root, &arguments)
}

/// The dependencies of each crate, from lines such as `2bytes v1.12.2`.
fn graph(tree: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut graph = BTreeMap::<String, BTreeSet<String>>::new();
    let mut parents: Vec<String> = Vec::new();
    for line in tree.lines() {
        let rest = line.trim_start_matches(|c: char| c.is_ascii_digit());
        let Ok(depth) = line[..line.len() - rest.len()].parse() else { continue };
        let key = rest.replacen(" v", "@", 1).split(' ').take(1).collect::<String>();
        parents.truncate(depth);
        if let Some(parent) = parents.last() {
            graph.entry(parent.clone()).or_default().insert(key.clone());
        }
        graph.entry(key.clone()).or_default();
        parents.push(key);
    }
    graph
}

/// What Cargo prints. It is remembered, because every package of a run asks the same.
fn ask_cargo(root: &Path, arguments: &[std::ffi::OsString]) -> Result<String, String> {
    static ANSWERS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    let mut answers = ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
    let question = format!("{root:?} {arguments:?}");
    if let Some(answer) = answers.get(&question) {
        return Ok(answer.clone());
    }
    let answer = quiet(cargo(root, arguments))?;
    answers.insert(question, answer.clone());
    Ok(answer)
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// The repository.
    pub fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
    }

    fn names(name: &str, triple: &str) -> BTreeSet<String> {
        components(root(), &[name], triple).unwrap().into_values().map(|c| c.name).collect()
    }

    /// The list follows the crate and the target, and leaves out what only the build runs.
    #[test]
    fn only_what_is_linked_is_listed() {
        let library = names("kimberlite-ffi", "x86_64-unknown-linux-gnu");
        for name in ["ring", "rustls", "sqlite", "rust-std", "signal-hook-registry"] {
            assert!(library.contains(name), "{name}");
        }
        for name in ["cc", "syn", "tokio-macros", "proptest", "clap", "windows-sys", "musl"] {
            assert!(!library.contains(name), "{name}");
        }
        assert!(names("kimberlite-cli", "aarch64-unknown-linux-musl").contains("musl"));
        let windows = names("kimberlite-ffi", "x86_64-pc-windows-gnu");
        assert!(windows.contains("windows-sys") && windows.contains("mingw-w64"));
        let wasm = names("kimberlite-wasm", "wasm32-unknown-unknown");
        assert!(wasm.contains("rust-std") && !wasm.contains("sqlite"));
    }
}
