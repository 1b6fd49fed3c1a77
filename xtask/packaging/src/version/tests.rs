use super::*;

/// Where the present number may stand without being the version of a package: the start of a path,
/// and a part of the line.
const UNRELATED: [(&str, &str); 11] = [
    // An example of the form.
    ("", "such as"),
    // Released data.
    ("", "test-fixtures/data/"),
    ("crates/kimberlite-engine/tests/", "-eb70ed3e"),
    ("crates/kimberlite-engine/src/state/checkpoint.rs", "// Version"),
    // The bytes of a recorded exchange.
    ("crates/kimberlite-wire/tests/", ""),
    ("docs/PROTOCOL.md", "30 2e "),
    ("xtask/packaging/src/version", ""),
    // Others' versions, and made-up ones, which ours may come to equal.
    ("benches/peers/go.mod", ""),
    ("reliability/proofs/go.", ""),
    ("site/test/", ""),
    ("xtask/packaging/src/package/image.rs", "imageLayoutVersion"),
];

const NEW: Version = Version([1, 60_001, 7]);

fn version(text: &str) -> Version {
    text.parse().unwrap()
}

/// A copy of the repository, and its files.
fn copy() -> (tempfile::TempDir, Vec<String>) {
    let (root, copy) = (xtask::root(), tempfile::tempdir().unwrap());
    let paths = tracked(&root).unwrap();
    for path in &paths {
        files::copy(&root.join(path), &copy.path().join(path)).unwrap();
    }
    (copy, paths)
}

/// The versions of our own packages in a lock file; none for any other file.
fn locked(path: &str, text: &str) -> Option<Vec<String>> {
    let versions: Vec<serde_json::Value> = if path.ends_with("Cargo.lock") {
        let lock: serde_json::Value = toml::from_str(text).unwrap();
        let own = lock["package"].as_array().unwrap().iter().filter(|p| p["source"].is_null());
        own.map(|package| package["version"].clone()).collect()
    } else if path.ends_with("package-lock.json") {
        let lock: serde_json::Value = serde_json::from_str(text).unwrap();
        vec![lock["version"].clone(), lock["packages"][""]["version"].clone()]
    } else if path.ends_with("go.sum") {
        Vec::new()
    } else {
        return None;
    };
    Some(versions.iter().filter_map(|version| version.as_str().map(String::from)).collect())
}

/// On a copy of the repository, the old number is left nowhere, and nothing else changes.
#[test]
fn no_place_is_forgotten() {
    let (copy, paths) = copy();
    let old = Version::of(copy.path()).unwrap();
    let changed = rewrite(copy.path(), &paths, NEW).unwrap();
    assert_eq!(Version::of(copy.path()), Ok(NEW));
    let mut forgotten = Vec::new();
    for path in paths.iter().filter(|path| !is_history(path)) {
        let Ok(text) = files::read(&copy.path().join(path)) else { continue };
        let undone = text.replace(&NEW.to_string(), &old.to_string());
        let undone = undone.replace(&NEW.series(), &old.series());
        assert!(undone == files::read(&xtask::root().join(path)).unwrap(), "{path}");
        if let Some(versions) = locked(path, &text) {
            assert!(versions.iter().all(|v| *v == NEW.to_string()), "{path}: {versions:?}");
            assert_eq!(text.matches(&NEW.to_string()).count(), versions.len(), "{path}");
            continue;
        }
        for line in text.lines() {
            let asks_for_series = line.contains("find_package(") || line.contains("--requires");
            let is_left = !places(line, &old.to_string()).is_empty()
                || (asks_for_series && !places(line, &old.series()).is_empty());
            let is_unrelated = UNRELATED
                .iter()
                .any(|(start, part)| path.starts_with(start) && line.contains(part));
            if is_left && !is_unrelated {
                forgotten.push(format!("{path}: {}", line.trim()));
            }
        }
    }
    assert!(
        forgotten.is_empty(),
        "`cargo xtask version` leaves {old} in these lines. Name the package in the same line, \
         teach `holds_our_version` their form, or add them to UNRELATED:\n{}",
        forgotten.join("\n")
    );
    // These would pass above if they had another number than the workspace.
    for manifest in [
        "sdks/csharp/src/Kimberlite.Client.csproj",
        "sdks/java/pom.xml",
        "sdks/python/pyproject.toml",
        "sdks/typescript/package.json",
        "sdks/wasm/package.json",
    ] {
        assert!(changed.iter().any(|path| path == manifest), "{manifest} does not have {old}");
    }
    let error = rewrite(copy.path(), &paths, old).unwrap_err();
    assert!(error.contains("lower than the present version"), "{error}");
}

/// A dependency, an address and a released version keep their numbers.
#[test]
fn other_numbers_stay() {
    for (path, text) in [
        ("Cargo.toml", "kimberlite-log.workspace = true\nitoa = \"1.0.0\"\n"),
        ("Cargo.toml", "[dependencies.itoa]\nversion = \"1.0.0\"\n"),
        ("Cargo.lock", "name = \"itoa\"\nversion = \"1.0.0\"\nsource = \"registry\"\n"),
        ("pom.xml", "<artifactId>gson</artifactId>\n<version>1.0.0</version>\n"),
        ("README.md", "kimberlite --address 1.0.0.1 or 10.1.0.0, version 11.0.0 or 1.0.01\n"),
        ("CHANGELOG.md", "## 1.0.0, 2027-01-05\nkimberlite 1.0.0\n"),
    ] {
        assert_eq!(updated(path, text, version("1.0.0"), NEW), text);
    }
    let heading = updated("CHANGELOG.md", "## 1.0.0, not yet released", version("1.0.0"), NEW);
    assert_eq!(heading, format!("## {NEW}, not yet released"));
}

/// Only three plain numbers are a version, and they are compared as numbers.
#[test]
fn bad_numbers_are_refused() {
    for bad in ["", "1", "1.2", "1.2.3.4", "v1.2.3", "1.02.3", "1.+2.3", "1.2.3-rc1", "1.65535.0"] {
        assert!(bad.parse::<Version>().unwrap_err().contains("is not a version"), "{bad}");
    }
    assert!("2.0.0".parse::<Version>().unwrap_err().contains("/v2"));
    assert!(version("0.9.0") < version("0.10.0") && version("0.65534.0") < version("1.0.0"));
}
