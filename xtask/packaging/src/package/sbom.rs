//! The software bill of materials of a package, in CycloneDX 1.6. It has no time and no random
//! number, so that the same package gets the same bytes.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use xtask::files;

use super::linked::{self, Component, Components, Origin};
use super::{archive, checksums};

/// Where the SBOM of a package is.
pub fn path(package: &Path) -> PathBuf {
    let mut path = package.as_os_str().to_owned();
    path.push(".cdx.json");
    path.into()
}

/// Writes the SBOM beside a package that holds these crates, built for each of the targets.
pub fn write(root: &Path, crates: &[&str], triples: &[&str], package: &Path) -> Result<(), String> {
    let mut all = Components::new();
    for triple in triples {
        for (key, component) in linked::components(root, crates, triple)? {
            let dependencies = component.dependencies.clone();
            all.entry(key).or_insert(component).dependencies.extend(dependencies);
        }
    }
    let name = archive::file_name(package)?;
    let mut direct: Vec<String> = crates.iter().map(|name| linked::key_of_own(name)).collect();
    direct.retain(|key| all.contains_key(key));
    let mut components: Vec<Value> = all.iter().map(|(key, c)| describe(key, c)).collect();
    if crates.contains(&"kimberlite-server") {
        for (key, component) in console_packages(root)? {
            direct.push(key);
            components.push(component);
        }
    }
    let mut dependencies = vec![json!({ "ref": name, "dependsOn": direct })];
    dependencies
        .extend(all.iter().map(|(key, c)| json!({ "ref": key, "dependsOn": c.dependencies })));
    let targets = triples.iter().map(|t| json!({ "name": "kimberlite:target", "value": t }));
    let sum = checksums::sha256(package)?;
    let bom = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": serial_number(&sum),
        "version": 1,
        "metadata": {
            "component": {
                "type": "file",
                "bom-ref": name,
                "name": name,
                "version": env!("CARGO_PKG_VERSION"),
                "hashes": [{ "alg": "SHA-256", "content": sum }],
                "licenses": [{ "expression": env!("CARGO_PKG_LICENSE") }],
                "externalReferences": [{ "type": "vcs", "url": env!("CARGO_PKG_REPOSITORY") }],
            },
            "properties": targets.collect::<Vec<_>>(),
        },
        "components": components,
        "dependencies": dependencies,
    });
    files::write(&path(package), &format!("{bom:#}\n"))
}

/// The keys and descriptions of the npm packages that the web console depends on.
fn console_packages(root: &Path) -> Result<Vec<(String, Value)>, String> {
    let text = files::read(&root.join("console/package-lock.json"))?;
    let lock: Value = serde_json::from_str(&text).map_err(|e| e.to_string())?;
    let packages = lock["packages"].as_object().ok_or("the console's lock file has no packages")?;
    let shipped = packages.iter().filter(|(_, package)| package.get("dev").is_none());
    let described = shipped.filter_map(|(path, package)| {
        let (name, version) = (path.rsplit_once("node_modules/")?.1, package["version"].as_str()?);
        let purl = format!("pkg:npm/{}@{version}", name.replace('@', "%40"));
        let component = json!({
            "type": "library",
            "bom-ref": purl,
            "name": name,
            "version": version,
            "purl": purl,
            "licenses": [{ "expression": package["license"] }],
        });
        Some((purl, component))
    });
    Ok(described.collect())
}

/// A UUID of version 8, made of the package's hash.
fn serial_number(sum: &str) -> String {
    let [a, b, c, d, e] = [0..8, 8..12, 13..16, 17..20, 20..32].map(|range| &sum[range]);
    format!("urn:uuid:{a}-{b}-8{c}-8{d}-{e}")
}

fn describe(key: &str, component: &Component) -> Value {
    let kind = if matches!(component.origin, Origin::Registry(_)) { "cargo" } else { "generic" };
    let mut value = json!({
        "type": "library",
        "bom-ref": key,
        "name": component.name,
        "purl": format!("pkg:{kind}/{}", key.replace('+', "%2B")),
        "licenses": [{ "expression": component.license }],
    });
    if let Some(version) = &component.version {
        value["version"] = json!(version);
    }
    if let Some(website) = &component.website {
        value["externalReferences"] = json!([{ "type": "website", "url": website }]);
    }
    value
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::linked::tests::root;
    use super::*;

    /// The console's libraries are listed, but not its test tools.
    #[test]
    fn it_lists_the_console_packages() {
        let packages = console_packages(root()).unwrap();
        let has = |part: &str| packages.iter().any(|(purl, _)| purl.contains(part));
        assert!(has("pkg:npm/%40codemirror/view@6.") && !has("playwright"));
    }

    /// The SBOM names the package by its hash and has the components of all its targets, each of
    /// which something depends on.
    #[test]
    fn it_describes_the_package() {
        let work = tempfile::tempdir().unwrap();
        let package = work.path().join("client.jar");
        files::write(&package, "abc").unwrap();
        let triples = ["x86_64-unknown-linux-musl", "x86_64-pc-windows-gnu"];
        write(root(), xtask::native::Artifact::Jni.packaged_crates(), &triples, &package).unwrap();
        let text = files::read(&work.path().join("client.jar.cdx.json")).unwrap();
        let bom: Value = serde_json::from_str(&text).unwrap();
        let sum = &bom["metadata"]["component"]["hashes"][0]["content"];
        assert_eq!(sum, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
        for purl in ["cargo/ring@0.", "cargo/windows-sys@", "generic/sqlite@3.", "generic/musl"] {
            assert!(text.contains(&format!("\"pkg:{purl}")), "{purl}");
        }
        let list = |value: &Value| value.as_array().unwrap().clone();
        let components = list(&bom["components"]).into_iter().map(|c| c["bom-ref"].to_string());
        let used = list(&bom["dependencies"]).into_iter().flat_map(|d| list(&d["dependsOn"]));
        let used: BTreeSet<String> = used.map(|key| key.to_string()).collect();
        assert_eq!(components.collect::<BTreeSet<_>>(), used);
    }
}
