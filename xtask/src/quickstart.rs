//! `cargo xtask quickstart`: runs the same program in each installed language, embedded, over TLS
//! and optionally against a cluster. The launcher shows the first database before this runs.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use clap::ValueEnum;

use crate::cluster::TestCluster;
use crate::native::{self, PROFILE, build_server, compile_c, library_name};
use crate::needs;
use crate::process::{again, name_of, or_all, run, shown, target};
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
    /// How to install its missing tools, if any are missing.
    fn missing(self) -> Option<String> {
        needs::advice(match self {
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
            Language::Rust => Command::new(native::build_program(root, "quickstart")?),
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
                program.env("KIMBERLITE_LIBRARY", native::built(root).join(library_name()));
                program
            }
            Language::Typescript => {
                typescript::build_addon(root, PROFILE)?;
                typescript::compile(root)?;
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

/// Runs the named languages, or all that are installed, and lists those that were skipped.
pub fn run_programs(root: &Path, named: &[Language], cluster: bool) -> Result<(), String> {
    let (present, left_out): (Vec<Language>, Vec<Language>) =
        or_all(named).iter().partition(|language| language.missing().is_none());
    let start = Instant::now();
    let folder = files::fresh(target(root).join("quickstart"))?;
    let ran = if present.is_empty() { 0 } else { run_languages(root, &folder, &present, cluster)? };
    let ways =
        if cluster { "embedded, over TLS and on a cluster" } else { "embedded and over TLS" };
    println!(
        "\nquickstart: {ran} programs, each {ways}, passed in {:.0} s",
        start.elapsed().as_secs_f64()
    );
    for language in &left_out {
        println!("skipped: {} {}", name_of(language), language.missing().unwrap_or_default());
    }
    println!("next: README.md, docs/guides, and the programs themselves in examples/");
    if named.is_empty() || left_out.is_empty() {
        return Ok(());
    }
    Err("not every language that was named could run, see above".into())
}

/// Runs every language, also against a cluster.
pub fn test(root: &Path) -> Result<(), String> {
    run_programs(root, Language::value_variants(), true)
}

/// Runs each language's program as soon as it is compiled; returns how many there were.
fn run_languages(
    root: &Path,
    folder: &Path,
    languages: &[Language],
    with_cluster: bool,
) -> Result<usize, String> {
    step("building the native libraries and the server (the first time takes some minutes)");
    native::build_library(root)?;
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
        allow_removal: false,
    };
    Setup {
        tokens: vec![token],
        tenants: vec![1],
        data_dir: Some(folder.join("server-data")),
        certificate: Some(certificate),
        settings: Default::default(),
    }
}
