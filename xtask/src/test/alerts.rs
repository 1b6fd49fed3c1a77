//! Validates the Prometheus alert rules and the dashboard's queries, and runs the tests of both,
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
    // A test file names its rules by relative paths, and some of the rules are generated.
    let work = files::fresh(target(root).join("tools/alerts"))?;
    for name in ["alerts.yml", "alerts.test.yml", "dashboard.test.yml"] {
        files::write(&work.join(name), &files::read(&directory.join(name))?)?;
    }
    let dashboard = files::read(&directory.join("dashboard.json"))?;
    files::write(&work.join("dashboard.yml"), &as_rules(&dashboard)?)?;
    run(cmd!("{promtool} check rules alerts.yml dashboard.yml").current_dir(&work))?;
    run(cmd!("{promtool} test rules alerts.test.yml dashboard.test.yml").current_dir(&work))
}

/// The dashboard's queries for all servers, as recording rules. JSON is also YAML.
fn as_rules(dashboard: &str) -> Result<String, String> {
    let variables = [("$__rate_interval", "5m"), ("$job", "kimberlite"), ("$instance", ".*")];
    let text = variables.iter().fold(dashboard.to_string(), |text, it| text.replace(it.0, it.1));
    let dashboard: Value =
        serde_json::from_str(&text).map_err(|e| format!("packaging/server/dashboard.json: {e}"))?;
    let mut rules = Vec::new();
    for panel in dashboard["panels"].as_array().into_iter().flatten() {
        for query in panel["targets"].as_array().into_iter().flatten() {
            let expr = query["expr"].as_str().unwrap_or_default();
            rules.push(json!({ "record": format!("query_{}", rules.len()), "expr": expr }));
            if panel["type"] == "stat" {
                rules.extend(color_rules(panel, expr)?);
            }
        }
    }
    Ok(json!({ "groups": [{ "name": "dashboard", "rules": rules }] }).to_string())
}

/// Rules that record a status panel's value as `panel{title,color}`, and 1 if it has no value.
fn color_rules(panel: &Value, expr: &str) -> Result<[Value; 3], String> {
    let (title, settings) = (&panel["title"], &panel["fieldConfig"]["defaults"]);
    let Some([below, above]) = settings["thresholds"]["steps"].as_array().map(Vec::as_slice) else {
        return Err(format!("the panel {title} needs exactly one threshold"));
    };
    // Unless a mapping matches, Grafana gives a missing value the color below the threshold.
    let mut mappings = settings["mappings"].as_array().into_iter().flatten();
    let missing = mappings.find(|mapping| mapping["options"]["match"] == "null");
    let missing = missing.map_or(below, |mapping| &mapping["options"]["result"]);
    let rule = |expr: String, style: &Value| {
        let labels = json!({ "title": title, "color": style["color"] });
        json!({ "record": "panel", "expr": expr, "labels": labels })
    };
    Ok([
        rule(format!("({expr}) < {}", above["value"]), below),
        rule(format!("({expr}) >= {}", above["value"]), above),
        rule(format!("absent(sum({expr}))"), missing),
    ])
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
