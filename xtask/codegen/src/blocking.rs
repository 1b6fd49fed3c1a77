//! Derives the methods of Rust's blocking clients from the asynchronous ones.

use std::path::Path;

use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;
use xtask::files;

use super::templates::Templates;

/// Each crate, and its hand-written files with methods of `Client`.
const CRATES: &[(&str, &[&str])] = &[
    ("kimberlite", &["client.rs"]),
    ("kimberlite-client", &["client.rs", "admin/proofs.rs", "admin/removal.rs"]),
];

/// The methods that only serve the C ABI and the crate `kimberlite`.
const ASYNC_ONLY: &[&str] = &["create_or_find_stream", "create_stream_with"];

#[derive(Serialize)]
struct Method<'a> {
    name: &'a str,
    /// The text from the name to the body.
    signature: &'a str,
    parameters: Vec<&'a str>,
}

/// The path and text of each file. A method in the crate's `blocking.rs` takes precedence.
pub fn outputs(root: &Path, templates: &Templates) -> Result<Vec<(String, String)>, String> {
    let mut outputs = Vec::new();
    for (package, sources) in CRATES {
        let read = |file: &&str| files::read(&root.join(format!("crates/{package}/src/{file}")));
        let source: String = sources.iter().map(read).collect::<Result<_, _>>()?;
        let blocking = read(&"blocking.rs")?;
        let hand_written = client_methods(&blocking, "pub fn");
        let mut methods = client_methods(&source, "pub async fn");
        methods.retain(|Method { name, signature, .. }| {
            let is_async_only = ASYNC_ONLY.contains(name) || signature.contains("&Stop");
            !is_async_only && hand_written.iter().all(|method| method.name != *name)
        });
        let variables = context! { package => *package, methods => Serde(methods) };
        let text = templates.render("rust/blocking.rs", variables)?;
        outputs.push((format!("crates/{package}/src/generated_blocking.rs"), text));
    }
    Ok(outputs)
}

/// The methods of `Client` that start with `keywords`. It relies on rustfmt's layout.
fn client_methods<'a>(source: &'a str, keywords: &str) -> Vec<Method<'a>> {
    let start = format!("\n    {keywords} ");
    let blocks = source.split("\nimpl Client {").skip(1).map(|rest| before(rest, "\n}"));
    blocks.flat_map(|block| block.split(&start).skip(1)).map(parse_method).collect()
}

fn parse_method(text: &str) -> Method<'_> {
    let signature = before(text, "{");
    let (name, rest) = signature.split_once("&self").unwrap_or((signature, ""));
    let words = before(rest, "\n    where").split_whitespace();
    let parameters = words.filter_map(|word| word.strip_suffix(':')).collect();
    Method { name: before(before(name, "("), "<"), signature, parameters }
}

fn before<'a>(text: &'a str, end: &str) -> &'a str {
    text.split_once(end).map_or(text, |(start, _)| start)
}
