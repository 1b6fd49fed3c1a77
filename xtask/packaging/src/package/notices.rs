//! The licence texts of everything of others that is linked into a package.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use xtask::files::{self, named};

use super::linked::{self, Component, LICENSES, Origin};

/// How the names of licence files begin, in any case.
const NAMES: [&str; 6] = ["licence", "license", "unlicense", "copying", "copyright", "notice"];

/// The notices of these crates of the workspace, built for a target: a list of the components, then
/// each text once.
pub fn text(root: &Path, crates: &[&str], triple: &str) -> Result<String, String> {
    let mut list = format!(
        "Third-party notices\n\nThe build for {triple} contains the following software of others.\n\
         The numbers refer to the texts below. Where a licence says OR, any of them applies.\n\n"
    );
    let (mut numbers, mut texts) = (BTreeMap::new(), String::new());
    for component in linked::components(root, crates, triple)?.values() {
        let mut references = Vec::new();
        for path in license_files(root, component)? {
            let bytes = std::fs::read(&path).map_err(named(&path))?;
            let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
            // Copies of a licence often differ only in where their lines break.
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let next = numbers.len() + 1;
            let number = *numbers.entry(words).or_insert(next);
            if number == next {
                let (rule, text) = ("=".repeat(36), text.trim_start_matches('\n').trim_end());
                texts += &format!("\n{rule} [{number}] {rule}\n\n{text}\n");
            }
            references.push(number);
        }
        references.sort_unstable();
        references.dedup();
        if !references.is_empty() {
            let Component { name, version, license, website, .. } = component;
            let version: String = version.iter().map(|version| format!(" {version}")).collect();
            list += &format!("{name}{version}: {license} {references:?}\n");
            list.extend(website.iter().map(|website| format!("    {website}\n")));
        }
    }
    Ok(list + &texts)
}

/// The texts that apply to a component; none for our own.
fn license_files(root: &Path, component: &Component) -> Result<Vec<PathBuf>, String> {
    let mut paths = component.texts.clone();
    let Origin::Registry(folder) = &component.origin else { return Ok(paths) };
    // Code that a crate took from elsewhere has its licence in a folder further down.
    let own = files::below(folder, "", &["benches", "examples", "tests"]);
    paths.extend(own.into_iter().filter(|path| is_license(path)));
    if !paths.is_empty() {
        return Ok(paths);
    }
    let Component { name, license, .. } = component;
    // This licence alone has the same text for everybody, without a line of copyright.
    if !license.contains(" AND ") && license.split(" OR ").any(|one| one == "Apache-2.0") {
        return Ok(vec![root.join("LICENSE")]);
    }
    Err(format!(
        "the crate {name} ({license}) has no licence file. Put the text from its repository into \
         {LICENSES}, and name it under [crates] in licenses.toml there."
    ))
}

fn is_license(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let source = [".rs", ".toml", ".c", ".h", ".py"].iter().any(|end| name.ends_with(end));
    !source && NAMES.iter().any(|start| name.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::linked::tests::root;
    use super::*;
    use xtask::targets;

    /// Everything that is shipped has its texts, on every platform, each text once.
    #[test]
    fn every_platform_has_its_notices() {
        let crates = ["kimberlite-cli", "kimberlite-ffi", "kimberlite-jni", "kimberlite-node"];
        for target in targets::all().unwrap() {
            let text = text(root(), &crates, &target.triple).unwrap();
            for part in ["Brian Smith", "The Rust Project Contributors", "LongYinan"] {
                assert!(text.contains(part), "{}: {part}", target.triple);
            }
            assert_eq!(text.matches("May you do good and not evil").count(), 1);
            assert!(
                !text.contains("kimberlite-wire")
                    && !text.contains(xtask::root().to_str().unwrap())
            );
            assert_eq!(text.contains("\nmusl: MIT"), target.triple.ends_with("musl"));
            // Arrow's crates all carry the same notice.
            assert_eq!(text.matches("Apache Arrow\nCopyright").count(), 1);
        }
        text(root(), &["kimberlite-wasm"], "wasm32-unknown-unknown").unwrap();
    }

    /// A crate without a text stops the packaging, unless the Apache licence alone suffices.
    #[test]
    fn a_missing_text_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        files::write(&folder.path().join("src/license.rs"), "").unwrap();
        let find = |license: &str| {
            let component = Component {
                name: "bare".into(),
                version: None,
                license: license.into(),
                website: None,
                origin: Origin::Registry(folder.path().into()),
                texts: Vec::new(),
                dependencies: Default::default(),
            };
            license_files(root(), &component)
        };
        assert!(find("MIT").unwrap_err().contains("bare (MIT) has no licence file"));
        assert!(find("MIT AND ISC OR Apache-2.0").is_err());
        assert_eq!(find("MIT OR Apache-2.0").unwrap(), [root().join("LICENSE")]);
    }
}
