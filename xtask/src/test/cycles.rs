//! The modules of every crate can be read from the bottom up: no files or folders that lie side by
//! side import each other in a circle.
//!
//! The sources are scanned as text in rustfmt's layout. That covers macro arguments and the code of
//! all platforms, and is much faster than parsing them in an unoptimized build.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::files;

/// The names that lead to a module or an item.
type Names = Vec<String>;
type Modules = BTreeMap<Names, Module>;

/// The paths in a module, as they are written there.
#[derive(Default)]
struct Module {
    /// Its top-level `use` declarations, which other modules may import in turn.
    imports: Vec<Names>,
    /// Other paths that start with `crate` or `super`, such as those in functions and macros.
    references: Vec<Names>,
}

impl Module {
    fn add(&mut self, source: &str) {
        let (mut rest, mut inline_module) = (source, None);
        for line in source.split_inclusive('\n') {
            let text = rest;
            rest = &rest[line.len()..];
            let is_public = line.starts_with("pub");
            let item =
                if is_public { text.split_once(' ').map_or(text, |(_, item)| item) } else { text };
            if let Some(tree) = item.strip_prefix("use ") {
                self.imports.extend(paths(tree).0);
            } else if item.starts_with("mod ") && line.trim_end().ends_with('{') {
                inline_module = item.split(' ').nth(1);
            } else if line.starts_with('}') {
                inline_module = None;
            } else if line.contains("::") && !inline_module.is_some_and(is_test) {
                self.add_references(line, text, inline_module.is_some());
            }
        }
    }

    /// Adds the paths that start in `line`, which is the first line of `text`.
    fn add_references(&mut self, line: &str, text: &str, is_inline: bool) {
        for (at, root) in line.match_indices("crate::").chain(line.match_indices("super::")) {
            let before = &line[..at];
            if before.trim_start().starts_with("//") || before.ends_with([':', '_']) {
                continue;
            }
            // In an inline module, the first `super` is the enclosing file.
            let start = if is_inline && root == "super::" { at + root.len() } else { at };
            self.references.extend(paths(&text[start..]).0);
        }
    }
}

fn join(names: &[String], last: impl ToString) -> Names {
    [names, &[last.to_string()]].concat()
}

/// Expands the path or `use` tree at the start of `text`, and returns the text after it.
fn paths(text: &str) -> (Vec<Names>, &str) {
    let mut rest = text.trim_start();
    if rest.starts_with('{') {
        let mut all = Vec::new();
        while rest.starts_with(['{', ',']) {
            let (found, after) = paths(&rest[1..]);
            all.extend(found.into_iter().filter(|path| !path.is_empty()));
            rest = after.trim_start_matches(|c| c != ',' && c != '}');
        }
        return (all, rest.strip_prefix('}').unwrap_or(rest));
    }
    let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
    let name = rest[..rest.len() - after.len()].to_string();
    if name.is_empty() {
        return (vec![Names::new()], after);
    }
    let (mut found, after) = after.strip_prefix("::").map_or((vec![Names::new()], after), paths);
    found.iter_mut().for_each(|path| path.insert(0, name.clone()));
    (found, after)
}

fn is_test(module: &str) -> bool {
    module.ends_with("tests") || module.ends_with("schedules")
}

/// Reads a folder's modules, except for tests, which may use anything.
fn read_modules(folder: &Path, parent: &[String], modules: &mut Modules) -> Result<(), String> {
    for path in files::inside(folder, "")? {
        let module = match &*path.file_stem().unwrap_or_default().to_string_lossy() {
            name if is_test(name) => continue,
            "mod" | "lib" | "main" => parent.to_vec(),
            name => join(parent, name),
        };
        if path.is_dir() {
            read_modules(&path, &module, modules)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            modules.entry(module).or_default().add(&files::read(&path)?);
        }
    }
    Ok(())
}

/// The module that defines what `from` imports, behind any re-exports. For an item of another crate
/// it is the module that imports it.
fn origin(modules: &Modules, from: &Names, path: &Names) -> Names {
    let mut module = from.clone();
    for name in path {
        match name.as_str() {
            "crate" => module.clear(),
            "super" => drop(module.pop()),
            "self" => {}
            _ if modules.contains_key(&join(&module, name)) => module.push(name.clone()),
            _ => {
                return match modules[&module].imports.iter().find(|path| path.last() == Some(name))
                {
                    Some(export) if module != *from => origin(modules, &module, export),
                    _ => module,
                };
            }
        }
    }
    module
}

/// The imports between neighbours that form circles, or lead from one circle to another.
fn circles(modules: &Modules) -> Vec<String> {
    let mut edges = BTreeSet::new();
    for (module, Module { imports, references }) in modules {
        for used in imports.iter().chain(references).map(|path| origin(modules, module, path)) {
            if let Some(depth) = module.iter().zip(&used).position(|(a, b)| a != b) {
                edges.insert((module[..=depth].join("::"), used[..=depth].join("::")));
            }
        }
    }
    // A module that uses nothing, or that nothing uses, is in no circle.
    loop {
        let (users, used): (BTreeSet<_>, BTreeSet<_>) = edges.iter().cloned().unzip();
        if users == used {
            return edges.iter().map(|(from, to)| format!("{from} uses {to}")).collect();
        }
        edges.retain(|(from, to)| used.contains(from) && users.contains(to));
    }
}

/// Fails if the modules of any crate in the repository form a cycle.
pub fn check(root: &Path) -> Result<(), String> {
    let tracked = files::tracked(root)?;
    let packages = tracked.iter().filter_map(|path| path.strip_suffix("/Cargo.toml"));
    let packages = Vec::from_iter(packages.filter(|path| root.join(path).join("src").is_dir()));
    assert!(packages.contains(&"crates/kimberlite-engine"));
    let mut found = Vec::new();
    for package in packages {
        let mut modules = Modules::new();
        read_modules(&root.join(package).join("src"), &[], &mut modules)?;
        found.extend(circles(&modules).iter().map(|edge| format!("{package}: {edge}")));
    }
    if found.is_empty() {
        return Ok(());
    }
    Err(format!("move what these modules share into a lower module:\n{}", found.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A circle shows although it passes through a folder and a re-export.
    #[test]
    fn a_hidden_circle_is_found() {
        let modules = [
            ("", "pub use a::A;"),
            ("a", "use crate::b::{self, B};"),
            ("b", "pub use self::inner::B;"),
            ("b inner", "use crate::A; use crate::low::*;"),
            ("low", "use std::fmt;"),
            ("high", "use super::a::A as First;"),
        ];
        assert_eq!(circles_in(&modules), ["a uses b", "b uses a"]);
    }

    /// A cycle is found at any depth of directories, and without a top-level `use` declaration.
    #[test]
    fn a_cycle_through_function_bodies_is_found() {
        let with = |source| {
            circles_in(&[
                ("", ""),
                ("x", ""),
                ("x y", ""),
                ("x y a", "use super::b;"),
                ("x y b", source),
            ])
        };
        for source in [
            "fn run() { #[cfg(windows)] super::a::run(); }",
            "fn run() { use super::{a::{One, Two}}; }",
            "fn run() { select! { _ = crate::x::y::a::next::<u8>() => {} } }",
            "mod inner {\n    use super::super::a::*;\n}",
        ] {
            assert_eq!(with(source), ["x::y::a uses x::y::b", "x::y::b uses x::y::a"], "{source}");
        }
        for source in
            ["mod tests {\n    use crate::x::y::a;\n}", "mod inner {\n    use super::a;\n}"]
        {
            assert!(with(source).is_empty(), "{source}");
        }
    }

    /// The cycles among modules given as space-separated names and source text.
    fn circles_in(sources: &[(&str, &str)]) -> Vec<String> {
        let mut modules = Modules::new();
        for (names, source) in sources {
            let names = names.split_whitespace().map(String::from).collect();
            modules.entry(names).or_default().add(source);
        }
        circles(&modules)
    }
}
