//! What versions have promised: spec/abi/VERSION lists each number, field, function and layout that
//! was released, and the contract and the C ABI must still hold every one of them.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use xtask::contract::Contract;
use xtask::operations::Field;

use super::c_abi::Abi;

/// The value of a removed operation, call or function, whose number or name is never reused.
const RETIRED: &str = "retired";

/// Facts that must never change: what each is about, and how it is.
pub fn facts(contract: &Contract, abi: &Abi) -> BTreeMap<String, String> {
    let mut facts = BTreeMap::new();
    let mut fact = |about: String, is: String| {
        facts.insert(about, is);
    };
    for o in &contract.operations {
        fact(format!("operation {}", o.number), o.name.clone());
        fields(&mut fact, &format!("{}.request", o.name), &o.request);
        fields(&mut fact, &format!("{}.response", o.name), &o.response);
    }
    for f in &contract.tagged_fields {
        let required = if f.required == Some(true) { " required" } else { "" };
        fact(format!("tag {}", f.tag), format!("{} {}{required}", f.name, f.kind));
    }
    for s in &contract.structs {
        fields(&mut fact, &s.name, &s.fields);
    }
    for c in &contract.calls {
        let arguments = c.arguments.iter().map(|f| format!("{} {}", f.name, f.kind));
        // The first option adds a parameter in Rust and Go, so it changes the signature.
        let requires_options = !c.options.is_empty() && !c.gained_options;
        let options = requires_options.then(|| "options".to_string());
        let parameters = Vec::from_iter(arguments.chain(options)).join(", ");
        let kind = if c.offline { "offline " } else { "" };
        let result =
            if c.returns_list { format!("list<{}>", c.returns) } else { c.returns.clone() };
        fact(format!("call {}", c.number), format!("{kind}{}({parameters}) {result}", c.name));
    }
    let options = contract.calls.iter().map(|c| (format!("{}.options", c.name), &c.options));
    let results = contract.results.iter().map(|r| (format!("{}.result", r.name), &r.fields));
    for (name, fields) in options.chain(results) {
        for (i, f) in fields.iter().enumerate() {
            fact(format!("field {name} {}", i + 1), format!("{} {}", f.name, f.kind));
        }
    }
    for r in &contract.results {
        let required = r.fields.iter().filter(|field| !field.added).count();
        let form = r.positional.map_or("extensible".into(), |count| format!("{count} positional"));
        fact(format!("shape {}", r.name), format!("{form}, {required} without `added = true`"));
    }
    for c in &contract.calls {
        if let Some(count) = c.positional {
            fact(format!("shape {}.options", c.name), format!("{count} positional"));
        }
    }
    for e in &contract.enums {
        for v in &e.values {
            fact(format!("enum {} {}", e.name, v.number), v.name.clone());
        }
        if let (Some(prefix), Some(kind)) = (&e.c_prefix, &e.c_type) {
            fact(format!("enum {} in C", e.name), format!("{prefix}* {kind}"));
        }
    }
    for c in &contract.constants {
        fact(format!("constant {}", c.name), format!("{} {} {:?}", c.kind, c.value, c.part));
    }
    for t in &contract.system_event_types {
        fact(format!("system_event_type {}", t.name), t.value.clone());
    }
    fact("protocol default_port".into(), contract.protocol.default_port.to_string());
    for e in &contract.errors {
        fact(format!("error {}", e.number), format!("{} retryable={}", e.name, e.retryable));
    }
    for o in &contract.options {
        fact(format!("option {}", o.name), o.kind.clone());
    }
    for f in &abi.functions {
        fact(format!("function {}", f.name), f.declaration.clone());
    }
    for l in &abi.layouts {
        let fields: Vec<&str> = l.fields.iter().map(|field| field.declaration.as_str()).collect();
        if fields.first() != Some(&"uint32_t size") {
            fact(format!("layout {}", l.name), format!("{} bytes: {}", l.size, fields.join("; ")));
            continue;
        }
        // A struct that starts with its size may gain fields at its end.
        fact(format!("layout {}", l.name), "extensible".into());
        for (index, field) in fields.iter().enumerate() {
            fact(format!("field {} {}", l.name, index + 1), field.to_string());
        }
    }
    facts
}

/// The fixed fields of a message. Their number is frozen too, because tagged fields follow them.
fn fields(fact: &mut impl FnMut(String, String), message: &str, fields: &[Field]) {
    let remedy = "add a [[tagged_field]] for more";
    fact(format!("fields of {message}"), format!("{}; {remedy}", fields.len()));
    for (i, f) in fields.iter().enumerate() {
        fact(format!("field {message} {}", i + 1), format!("{} {}", f.name, f.kind));
    }
}

/// The text of a baseline.
pub fn baseline(facts: &BTreeMap<String, String>) -> String {
    let mut text = String::from(
        "# What this version promised; `cargo xtask codegen --check` holds every later contract against it.\n",
    );
    for (about, is) in facts {
        let _ = writeln!(text, "{about} = {is}");
    }
    text
}

/// What the contract broke of a baseline.
pub fn broken(version: &str, baseline: &str, facts: &BTreeMap<String, String>) -> Vec<String> {
    let mut broken = Vec::new();
    for line in baseline.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let Some((about, was)) = line.split_once(" = ") else {
            broken.push(format!("spec/abi/{version}: cannot read {line:?}"));
            continue;
        };
        match facts.get(about) {
            None if was == RETIRED => {}
            Some(is) if is == was => {}
            Some(is) => broken.push(format!("{about} was {was:?} in {version} and is {is:?} now")),
            None => broken.push(format!("{about} was {was:?} in {version} and is gone")),
        }
    }
    broken
}

/// The baselines of spec/abi: each version with its text, the oldest first.
#[derive(Clone)]
pub struct Baselines(Vec<(String, String)>);

impl Baselines {
    pub fn load(root: &Path) -> Result<Baselines, String> {
        let folder = root.join("spec/abi");
        let unreadable = |e: std::io::Error| format!("{}: {e}", folder.display());
        let mut found = Vec::new();
        for entry in std::fs::read_dir(&folder).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let version = entry.file_name().to_string_lossy().into_owned();
            found.push((version, std::fs::read_to_string(entry.path()).map_err(unreadable)?));
        }
        // 0.10 comes after 0.9.
        found.sort_by_key(|(version, _)| {
            version.split('.').map(|part| part.parse().unwrap_or(0)).collect::<Vec<u32>>()
        });
        Ok(Baselines(found))
    }

    /// The version that first promised a fact; what none has promised yet comes with this one.
    pub fn since(&self, about: &str) -> String {
        let line = format!("{about} = ");
        let promises = |text: &str| text.lines().any(|l| l.starts_with(&line));
        let first = self.0.iter().find(|(_, text)| promises(text));
        first.map_or_else(this_version, |(version, _)| version.clone())
    }

    /// Holds the facts against every baseline.
    pub fn check(&self, facts: &BTreeMap<String, String>) -> Result<(), String> {
        if self.0.is_empty() {
            return Err(
                "spec/abi holds no baseline; `cargo xtask codegen --freeze` writes one".into()
            );
        }
        let broken: Vec<String> =
            self.0.iter().flat_map(|(version, text)| broken(version, text, facts)).collect();
        if broken.is_empty() {
            return Ok(());
        }
        Err(format!(
            "a released number, field, function or layout was changed, reused or removed:\n  {}",
            broken.join("\n  ")
        ))
    }
}

/// The workspace's version as `major.minor`.
fn this_version() -> String {
    let (version, _patch) = env!("CARGO_PKG_VERSION").rsplit_once('.').unwrap_or_default();
    version.into()
}

/// Writes the baseline of the workspace's version. One that exists may only grow.
pub fn freeze(root: &Path, facts: &BTreeMap<String, String>) -> Result<(), String> {
    let version = this_version();
    let path = root.join("spec/abi").join(&version);
    if let Ok(text) = std::fs::read_to_string(&path) {
        let broken = broken(&version, &text, facts);
        if !broken.is_empty() {
            return Err(format!(
                "{} would not only grow:\n  {}",
                path.display(),
                broken.join("\n  ")
            ));
        }
    }
    std::fs::write(&path, baseline(facts)).map_err(|e| format!("{}: {e}", path.display()))?;
    println!("wrote {}", path.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
    }

    fn contract() -> Contract {
        Contract::load(root()).unwrap()
    }

    fn header() -> String {
        std::fs::read_to_string(root().join(super::super::header::PATH)).unwrap()
    }

    fn facts_of(contract: &Contract, header: &str) -> BTreeMap<String, String> {
        facts(contract, &Abi::parse(header).unwrap())
    }

    fn broken_by(change: impl FnOnce(&mut Contract)) -> Vec<String> {
        let baseline = baseline(&facts_of(&contract(), &header()));
        let mut changed = contract();
        change(&mut changed);
        broken("0.1", &baseline, &facts_of(&changed, &header()))
    }

    /// What the committed baseline says where a text of the header is another one.
    fn broken_by_header(old: &str, new: &str) -> String {
        assert!(header().contains(old), "{old}");
        let changed = facts_of(&contract(), &header().replace(old, new));
        Baselines::load(root()).unwrap().check(&changed).err().unwrap_or_default()
    }

    /// The contract itself, and one that only gains things, keep every promise.
    #[test]
    fn growing_is_allowed() {
        assert_eq!(broken_by(|_| ()), Vec::<String>::new());
        let grown = broken_by(|c| {
            let mut error = c.errors.remove(0);
            c.errors.insert(0, contract().errors.remove(0));
            error.number = 4_000_000;
            error.name = "ANOTHER".into();
            c.errors.push(error);
            let mut field = contract().tagged_fields.remove(0);
            (field.tag, field.name) = (30_000, "more".into());
            c.tagged_fields.push(field);
        });
        assert_eq!(grown, Vec::<String>::new());
    }

    /// A retired number may be absent, but cannot be used again.
    #[test]
    fn retired_numbers_stay_unused() {
        let facts = facts_of(&contract(), &header());
        assert!(broken("0.1", "operation 60000 = retired", &facts).is_empty());
        let reused = broken("0.1", "operation 1 = retired", &facts);
        assert_eq!(reused, [r#"operation 1 was "retired" in 0.1 and is "hello" now"#]);
    }

    /// Changing a number, reusing one, and removing an error or a field are each refused.
    #[test]
    fn changes_are_refused() {
        let changed = broken_by(|c| c.errors[4].number = 99);
        assert!(changed.iter().any(|b| b.contains("error 4") && b.contains("gone")), "{changed:?}");
        let reused = broken_by(|c| c.errors[4].name = "SOMETHING_ELSE".into());
        assert!(reused.iter().any(|b| b.contains("SOMETHING_ELSE")), "{reused:?}");
        let removed = broken_by(|c| {
            c.errors.remove(4);
        });
        assert_eq!(removed.len(), 1, "{removed:?}");
        let field = broken_by(|c| {
            c.operations[2].request.remove(0);
        });
        assert!(!field.is_empty());
        let added = broken_by(|c| {
            let extra = Field { name: "more".into(), kind: "u64".into(), doc: String::new() };
            c.operations[2].request.push(extra);
        });
        assert!(added.len() == 1 && added[0].contains("[[tagged_field]]"), "{added:?}");
        let optional = broken_by(|c| c.tagged_fields[0].required = Some(false));
        assert_eq!(optional.len(), 1, "{optional:?}");
        let operation = broken_by(|c| c.operations[2].number = 1000);
        assert!(operation.iter().any(|b| b.contains("operation 3")), "{operation:?}");
        let retryable = broken_by(|c| c.errors[3].retryable = !c.errors[3].retryable);
        assert_eq!(retryable.len(), 1, "{retryable:?}");
        let option = broken_by(|c| c.options[0].name = "other".into());
        assert_eq!(option.len(), 1, "{option:?}");
    }

    /// A released type keeps its form, and its constructors cannot require another field.
    #[test]
    fn changed_shapes_are_refused() {
        let result = broken_by(|c| c.results[0].positional = None);
        let options = broken_by(|c| c.calls[0].positional = Some(11));
        let required = broken_by(|c| c.results[0].fields[0].added = true);
        for broken in [result, options, required] {
            assert!(broken.len() == 1 && broken[0].starts_with("shape "), "{broken:?}");
        }
    }

    /// A C function that was released keeps its name, its arguments and its result, a struct its
    /// size and its fields; a new function breaks nothing.
    #[test]
    fn changes_of_the_c_abi_are_refused() {
        let free = "void kmb_page_free(KmbPage *page);";
        let new = "/**\n * New.\n */\nvoid kmb_page_new(void);";
        assert_eq!(broken_by_header(free, &format!("{free}\n\n{new}")), "");
        for changed in [
            "void kmb_page_release(KmbPage *page);",
            "void kmb_page_free(KmbPage *page, bool now);",
            "KmbError kmb_page_free(KmbPage *page);",
        ] {
            let refused = broken_by_header(free, changed);
            assert!(refused.contains("\n  function kmb_page_free was "), "{changed}: {refused}");
        }
        let field = "uint64_t values[3];";
        for changed in ["uint64_t values[4];", "uint32_t values[3];", "uint64_t numbers[3];"] {
            let refused = broken_by_header(field, changed);
            assert!(refused.contains("\n  layout KmbCompletion was "), "{changed}: {refused}");
        }
    }

    /// What was released came with the first version that has it, all else comes with this one.
    #[test]
    fn since_is_the_first_version() {
        let text = |about: &str| format!("{about} = it\n");
        let baselines = Baselines(vec![
            ("old".into(), text("function kmb_a")),
            ("newer".into(), text("function kmb_a") + &text("function kmb_ab")),
        ]);
        assert_eq!(baselines.since("function kmb_a"), "old");
        assert_eq!(baselines.since("function kmb_ab"), "newer");
        assert_eq!(baselines.since("function kmb_abc"), this_version());
    }

    /// A constant keeps its number, its type and its place in the C ABI, an enum its C names.
    #[test]
    fn changed_constants_are_refused() {
        for i in 0..contract().constants.len() {
            let number = broken_by(|c| c.constants[i].value ^= 1);
            assert!(number.len() == 1 && number[0].starts_with("constant "), "{number:?}");
        }
        let kind = broken_by(|c| c.constants[0].kind = "u32".into());
        assert_eq!(kind.len(), 1, "{kind:?}");
        let hidden = broken_by(|c| c.constants[0].part = xtask::contract::Part::Protocol);
        assert_eq!(hidden.len(), 1, "{hidden:?}");
        let removed = broken_by(|c| {
            c.constants.remove(0);
        });
        assert_eq!(removed.len(), 1, "{removed:?}");
        let renamed = broken_by(|c| c.enums[0].c_prefix = Some("KMB_OTHER_".into()));
        assert_eq!(renamed.len(), 1, "{renamed:?}");
        let port = broken_by(|c| c.protocol.default_port += 1);
        assert_eq!(port.len(), 1, "{port:?}");
    }

    /// The baseline that is committed holds every constant, and every enum's names in C, so that
    /// none of the changes above passes `cargo xtask codegen --check`.
    #[test]
    fn constants_are_in_the_committed_baseline() {
        let text = std::fs::read_to_string(root().join("spec/abi/0.1")).unwrap();
        let is_constant = |about: &str| about.starts_with("constant ") || about.ends_with(" in C");
        let facts = facts_of(&contract(), &header());
        for (about, is) in facts.iter().filter(|(about, _)| is_constant(about)) {
            let line = format!("{about} = {is}");
            assert!(text.lines().any(|l| l == line), "{line}: run `cargo xtask codegen --freeze`");
        }
    }
}
