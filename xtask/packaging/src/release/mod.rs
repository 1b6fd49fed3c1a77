//! `cargo xtask release`: publishes what `cargo xtask package --all-targets` made.
//!
//! Registries have no common transaction and take nothing back. So whatever can fail here fails
//! before the first upload, and a run that was interrupted is completed by running it again. Each
//! registry's file stages its packages under the names of packaging/names.toml and returns steps.

mod archive;
mod crates;
mod github;
mod go;
mod hosts;
mod http;
mod inventory;
mod maven;
mod npm;
mod nuget;
mod pypi;
mod readiness;
mod rehearsal;
mod trusted;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use xtask::files;
use xtask::needs::{self, NODE, PYTHON, RELEASE};
use xtask::process::{or_all, target};

use crate::names::Names;
use crate::package::{self, VERSION};
use hosts::Hosts;
use inventory::Inventory;

pub use rehearsal::test;

/// What the command line asks for.
#[derive(clap::Args)]
pub struct Options {
    /// The registries; all by default.
    registries: Vec<Registry>,
    /// Checks and stages everything and prints the steps. It needs no account and uploads nothing.
    #[arg(long)]
    dry_run: bool,
    /// Only checks the commit: its tag, its changelog and the names. It needs no packages.
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
    /// Does not compile the packed crates, which takes minutes.
    #[arg(long)]
    no_verify: bool,
    /// The folder of the packages; target/packages by default.
    #[arg(long)]
    packages: Option<PathBuf>,
}

/// Where packages go. Maven Central is first, because it has the most reasons to refuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
enum Registry {
    Maven,
    Crates,
    Pypi,
    Npm,
    Nuget,
    /// A tag in the module's repository.
    Go,
    /// The release's page, with every package as a file.
    Github,
}

/// What the registries' steps work with.
struct Release {
    root: PathBuf,
    packages: Inventory,
    /// An empty folder for the packages under their registries' names.
    staging: PathBuf,
    names: Names,
    hosts: Hosts,
    /// The variables that hold tokens and keys; Cargo reads its own from them.
    variables: BTreeMap<String, String>,
    tokens: trusted::Tokens,
    twine: PathBuf,
    verify_crates: bool,
}

impl Release {
    /// Empty if it is not set.
    fn secret(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }
}

/// What a registry has under a package's name and version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Nothing,
    Same,
    Other,
}

impl Found {
    /// Compares the checksum that a registry tells with ours.
    fn by(theirs: Option<&str>, ours: &str) -> Found {
        match theirs {
            None => Found::Nothing,
            Some(theirs) if theirs == ours => Found::Same,
            Some(_) => Found::Other,
        }
    }
}

/// One upload.
struct Step<'a> {
    what: String,
    find: Box<dyn Fn() -> Result<Found, String> + 'a>,
    /// Validates the credentials without publishing anything.
    check: Box<dyn Fn() -> Result<(), String> + 'a>,
    send: Box<dyn Fn() -> Result<(), String> + 'a>,
}

impl<'a> Step<'a> {
    fn new(
        what: String,
        find: impl Fn() -> Result<Found, String> + 'a,
        check: impl Fn() -> Result<(), String> + 'a,
        send: impl Fn() -> Result<(), String> + 'a,
    ) -> Step<'a> {
        Step { what, find: Box::new(find), check: Box::new(check), send: Box::new(send) }
    }
}

pub fn run(root: &Path, options: &Options) -> Result<(), String> {
    let names = Names::load(root)?;
    if options.check {
        let obstacles = readiness::obstacles_of_commit(root, &names);
        return if obstacles.is_empty() { Ok(()) } else { Err(obstacles.join("\n")) };
    }
    let folder = options.packages.clone().unwrap_or_else(|| package::folder(root));
    let folder = std::path::absolute(&folder).map_err(files::named(&folder))?;
    let packages = Inventory::check(&folder, &names.name)?;
    needs::install(root, [PYTHON, NODE, RELEASE].into_iter().flatten())?;
    let release = Release {
        root: root.into(),
        packages,
        staging: files::fresh(target(root).join("publish"))?,
        hosts: Hosts::public(&names),
        names,
        variables: readiness::secrets_of_environment(),
        tokens: trusted::Tokens::reused_for(trusted::REUSE),
        twine: pypi::install_twine(root)?,
        verify_crates: !options.no_verify,
    };
    let registries = or_all(&options.registries);
    if options.dry_run { dry_run(&release, registries) } else { publish(&release, registries) }
}

/// Stages the packages, and returns the uploads in their order.
fn plan<'a>(release: &'a Release, registries: &[Registry]) -> Result<Vec<Step<'a>>, String> {
    let mut steps = Vec::new();
    let has_page = registries.contains(&Registry::Github);
    // A draft can be deleted, and the page that announces the release appears when all is there.
    steps.extend(has_page.then(|| github::draft(release)));
    for registry in or_all::<Registry>(&[]).iter().filter(|one| registries.contains(one)) {
        steps.extend(match registry {
            Registry::Maven => vec![maven::step(release)?],
            Registry::Crates => crates::steps(release)?,
            Registry::Pypi => pypi::steps(release)?,
            Registry::Npm => npm::steps(release)?,
            Registry::Nuget => vec![nuget::step(release)?],
            Registry::Go => vec![go::step(release)?],
            Registry::Github => vec![github::announcement(release)],
        });
    }
    Ok(steps)
}

fn dry_run(release: &Release, registries: &[Registry]) -> Result<(), String> {
    let steps = plan(release, registries)?;
    println!("a release of {VERSION} publishes, in this order:");
    for step in &steps {
        println!("  {}", step.what);
    }
    for obstacle in readiness::obstacles(release, registries) {
        println!("before a release: {obstacle}");
    }
    println!("dry run: nothing was uploaded; the files are in {}", release.staging.display());
    Ok(())
}

fn publish(release: &Release, registries: &[Registry]) -> Result<(), String> {
    let refusal =
        |reasons: &[String]| format!("nothing was published:\n  {}", reasons.join("\n  "));
    let obstacles = readiness::obstacles(release, registries);
    if !obstacles.is_empty() {
        return Err(refusal(&obstacles));
    }
    let (mut missing, mut problems) = (Vec::new(), Vec::new());
    for step in plan(release, registries)? {
        match (step.find)().map_err(|e| refusal(&[format!("{}: {e}", step.what)]))? {
            Found::Nothing => missing.push(step),
            Found::Same => println!("already there: {}", step.what),
            Found::Other => problems.push(format!(
                "{} exists with different contents. Use the files of the run that published it, or \
                 choose another version or name.",
                step.what
            )),
        }
    }
    for step in &missing {
        let rejected = (step.check)().err();
        problems.extend(rejected.map(|e| format!("{}: credential check failed: {e}", step.what)));
    }
    if !problems.is_empty() {
        return Err(refusal(&problems));
    }
    for (i, step) in missing.iter().enumerate() {
        println!("{}/{} publishing {}", i + 1, missing.len(), step.what);
        (step.send)().map_err(|e| {
            format!("{}: {e}\nRun the same command again; it skips what is published.", step.what)
        })?;
    }
    println!("{VERSION} is published");
    Ok(())
}
