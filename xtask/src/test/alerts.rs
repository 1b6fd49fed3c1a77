//! Validates the Prometheus alert rules and the dashboard's queries, and runs the rules' tests,
//! with promtool.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::files;
use crate::process::{cmd, exists, quiet, run, target};

/// Also fails if the tests do not mention every alert.
pub fn check(root: &Path) -> Result<(), String> {
    let directory = root.join("packaging/server");
    let rules = files::read(&directory.join("alerts.yml"))?;
    let tests = files::read(&directory.join("alerts.test.yml"))?;
    let mut names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    if let Some(name) = names.find(|name| !tests.contains(&format!("alertname={name:?}"))) {
        return Err(format!("packaging/server/alerts.test.yml has no test for {name}"));
    }
    let promtool =
        if exists("promtool") { PathBuf::from("promtool") } else { unpack_promtool(root)? };
    let queries = target(root).join("tools/dashboard-rules.yml");
    files::write(&queries, &as_rules(&files::read(&directory.join("dashboard.json"))?)?)?;
    run(cmd!("{promtool} check rules alerts.yml {queries}").current_dir(&directory))?;
    run(cmd!("{promtool} test rules alerts.test.yml").current_dir(&directory))
}

/// The dashboard's queries as recording rules, which promtool parses. JSON is also YAML.
fn as_rules(dashboard: &str) -> Result<String, String> {
    let dashboard: Value = serde_json::from_str(&dashboard.replace("$__rate_interval", "5m"))
        .map_err(|e| format!("packaging/server/dashboard.json: {e}"))?;
    let panels = dashboard["panels"].as_array().into_iter().flatten();
    let queries = panels.filter_map(|panel| panel["targets"].as_array()).flatten().enumerate();
    let rules =
        queries.map(|(n, it)| json!({ "record": format!("query_{n}"), "expr": it["expr"] }));
    Ok(json!({ "groups": [{ "name": "dashboard", "rules": Vec::from_iter(rules) }] }).to_string())
}

/// The package that contains promtool, which depends on the distribution's release.
pub fn debian_package() -> Option<&'static str> {
    ["promtool", "prometheus"].into_iter().find(|&name| {
        quiet(cmd!("apt-cache show {name}")).is_ok_and(|text| text.contains("Filename:"))
    })
}

/// Unpacks the package under target/tools, because installing it would start a Prometheus server.
/// conda-forge's package has no promtool.
fn unpack_promtool(root: &Path) -> Result<PathBuf, String> {
    let program = target(root).join("tools/promtool");
    if !program.exists() {
        let name = debian_package().ok_or("APT has no package with promtool")?;
        let directory = files::fresh(target(root).join("tools/promtool-package"))?;
        quiet(cmd!("apt-get download {name}").current_dir(&directory))?;
        for package in files::inside(&directory, ".deb")? {
            quiet(cmd!("dpkg-deb --extract {package} {directory}"))?;
        }
        std::fs::rename(directory.join("usr/bin/promtool"), &program)
            .map_err(files::named(&program))?;
        std::fs::remove_dir_all(&directory).map_err(files::named(&directory))?;
    }
    Ok(program)
}
