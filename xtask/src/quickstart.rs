//! `cargo xtask quickstart`: shows a first database working, then the same program in each language
//! that is found here, on an embedded database and against a server over TLS, and on request
//! against a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use clap::ValueEnum;

use crate::cluster::TestCluster;
use crate::native::{PROFILE, build, build_server, compile_c, library_name};
use crate::needs;
use crate::process::{again, cargo, name_of, or_all, run, shown, target, words};
use crate::server::{Certificate, Server, Setup, Token};
use crate::{cpp, csharp, files, go, java, python, typescript};

/// The token of the quickstart's own server, which lives as long as this command.
const TOKEN: &str = "quickstart-token";

/// How many answers a program gets before its leader is killed: more than connecting takes, and
/// fewer than its calls.
const ANSWERS_BEFORE_KILL: usize = 8;

/// A language whose quickstart can run here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Language {
    Rust,
    C,
    Python,
    Go,
    Typescript,
    Java,
    Cpp,
    Csharp,
}

impl Language {
    /// What is not here of the tools that build and run it.
    fn missing(self) -> Vec<String> {
        needs::missing(match self {
            Language::Rust | Language::C => needs::C,
            Language::Python => needs::PYTHON,
            Language::Go => needs::GO,
            Language::Typescript => needs::NODE,
            Language::Java => needs::JAVA,
            Language::Cpp => needs::CPP,
            Language::Csharp => needs::DOTNET,
        })
    }

    /// Compiles its program; the command's arguments will be ADDRESS [TOKEN CA_FILE].
    fn program(self, root: &Path) -> Result<Command, String> {
        Ok(match self {
            Language::Rust => Command::new(build_rust(root)?),
            Language::C => {
                let source = root.join("examples/c/quickstart.c");
                Command::new(compile_c(root, &[source], "quickstart", &[])?)
            }
            Language::Python => {
                let mut python = python::command(root)?;
                python.arg(root.join("examples/python/quickstart.py"));
                python
            }
            Language::Go => {
                let program = go::build(root, "examples/go", "quickstart.go", "quickstart")?;
                let mut program = Command::new(program);
                program.env("KIMBERLITE_LIBRARY", target(root).join(PROFILE).join(library_name()));
                program
            }
            Language::Typescript => {
                typescript::build_addon(root, PROFILE)?;
                typescript::compile(root)?;
                typescript::build_examples(root)?;
                typescript::example(root, "quickstart")
            }
            Language::Java => java::example(root, "Quickstart")?,
            Language::Cpp => {
                Command::new(cpp::build(root, "examples/cpp/quickstart.cpp", "cpp-quickstart")?)
            }
            Language::Csharp => csharp::example(root, "Quickstart")?,
        })
    }
}

/// Shows a first database working, in Rust, then the languages that are named and those that are
/// found here where none is; ends with those that were left out, and what they need.
pub fn run_programs(root: &Path, named: &[Language], cluster: bool) -> Result<(), String> {
    let (present, left_out): (Vec<Language>, Vec<Language>) =
        or_all(named).iter().partition(|language| language.missing().is_empty());
    let start = Instant::now();
    let folder = files::fresh(target(root).join("quickstart"))?;
    if present.contains(&Language::Rust) {
        run_first(root, &folder)?;
        println!("\na first database works after {:.0} s", start.elapsed().as_secs_f64());
    }
    let ran = if present.is_empty() { 0 } else { run_languages(root, &folder, &present, cluster)? };
    let ways =
        if cluster { "embedded, over TLS and on a cluster" } else { "embedded and over TLS" };
    println!(
        "\nquickstart: {ran} programs, each {ways}, passed in {:.0} s",
        start.elapsed().as_secs_f64()
    );
    for language in &left_out {
        println!("left out: {}, which needs {}", name_of(language), language.missing().join(", "));
    }
    println!("next: README.md, docs/guides, and the programs themselves in examples/");
    if named.is_empty() || left_out.is_empty() {
        return Ok(());
    }
    Err("not every language that was named could run, see above".into())
}

/// The program in Rust, which needs nothing else and is compiled first.
fn run_first(root: &Path, folder: &Path) -> Result<(), String> {
    step("compiling a first program, examples/rust/quickstart.rs");
    let program = build_rust(root)?;
    let data = folder.join("first");
    step(&format!("a database in {}", data.display()));
    show(Command::new(program).arg(format!("embedded:{}", data.display())))
}

fn build_rust(root: &Path) -> Result<PathBuf, String> {
    run(cargo(root, words!("build --package kimberlite --example quickstart")))?;
    Ok(target(root).join("debug/examples/quickstart"))
}

/// Runs each language's program as soon as it is compiled; returns how many there were.
fn run_languages(
    root: &Path,
    folder: &Path,
    languages: &[Language],
    with_cluster: bool,
) -> Result<usize, String> {
    step("building the C library and kimberlite-server (the first time takes some minutes)");
    // Not quiet, so that there is something to see meanwhile.
    run(build(root, PROFILE).args(["--lib", "--bin", "kimberlite-server"]))?;
    let certificate = Certificate::create(folder)?;
    let ca_file = certificate.certificate_file.clone();
    step("starting kimberlite-server over TLS with a certificate made just now");
    let (server_program, setup) = (build_server(root)?, setup(folder, certificate));
    let server = Server::start(&server_program, folder, &setup)?;
    let cluster = with_cluster.then(|| TestCluster::start(&server_program, folder, &setup));
    let cluster = cluster.transpose()?;
    let address = server.address.replace("127.0.0.1", "localhost");
    for language in languages {
        let name = name_of(language);
        step(&format!("compiling the quickstart in {name}"));
        let program = language.program(root)?;
        let data = folder.join(format!("embedded-{name}"));
        step(&format!("{name}, embedded in {}", data.display()));
        show(again(&program).arg(format!("embedded:{}", data.display())))?;
        step(&format!("{name}, tls://{address}"));
        show(again(&program).arg(format!("tls://{address}")).arg(TOKEN).arg(&ca_file))?;
        if let Some(cluster) = &cluster {
            let leader = cluster.restart_after(ANSWERS_BEFORE_KILL)?;
            step(&format!("{name}, three members, of which {leader} leads"));
            show(again(&program).arg(leader).arg(TOKEN).arg(&ca_file))?;
            cluster.check()?;
        }
    }
    Ok(languages.len())
}

fn step(what: &str) {
    println!("\n== {what}");
}

fn show(command: &mut Command) -> Result<(), String> {
    println!("$ {}", shown(command).replace(TOKEN, "TOKEN"));
    run(command).map_err(|e| e.replace(TOKEN, "TOKEN"))
}

fn setup(folder: &Path, certificate: Certificate) -> Setup {
    let token = Token {
        name: "quickstart",
        text: TOKEN.into(),
        role: "admin",
        tenants: Some(vec![1]),
        require_actor: false,
    };
    Setup {
        tokens: vec![token],
        tenants: vec![1],
        data_dir: Some(folder.join("server-data")),
        certificate: Some(certificate),
    }
}
