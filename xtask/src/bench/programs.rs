//! Installs each SDK's package in a new project, and builds its benchmark program there.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::install::{self, GoProject};
use crate::process::{again, cargo, cmd, quiet, run, target, words};
use crate::scenario::runners::Sdk;
use crate::server::Certificate;
use crate::targets::{self, Target};
use crate::{csharp, files, java, native, typescript, wasm};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The SDKs that `commands` measures.
pub const SERVICES: [Sdk; 3] = [Sdk::Rust, Sdk::Python, Sdk::Typescript];
/// PostgreSQL's drivers. Rust's is pinned in benches/postgres.
const PSYCOPG: &str = "psycopg[binary]==3.3.11";
const PG: &str = "pg@8.23.1";
/// The peer of `features`, from its makers. The package has both the server and the client.
const UMADB: &str = "umadb==0.7.8";
/// The codec's baseline in `commands`.
const PYDANTIC: &str = "pydantic==2.14.4";

/// Variables that would replace an installed package or its library.
const OVERRIDES: [&str; 4] =
    ["KIMBERLITE_ENGINE_LIBRARY", "KIMBERLITE_LIBRARY", "KIMBERLITE_NODE_ADDON", "PYTHONPATH"];

/// The name of an SDK's package for `cargo xtask package`.
pub fn package_of(sdk: Sdk) -> Option<String> {
    match sdk {
        Sdk::Rust => None,
        Sdk::PythonAsyncio => Some(Sdk::Python.name()),
        Sdk::JavaAsync => Some(Sdk::Java.name()),
        _ => Some(sdk.name()),
    }
}

/// An installed SDK.
struct Installed {
    /// The command line of its benchmark program.
    program: String,
    /// The command line of a program on the same runtime that does not use the SDK.
    empty: String,
    /// The file with its native code.
    library: PathBuf,
    /// The name and version of its runtime or compiler.
    runtime: String,
}

/// Installs packages, and passes their programs to kimberlite-bench.
pub struct Installer<'a> {
    pub root: &'a Path,
    /// The output directory of `cargo xtask package`.
    pub packages: &'a Path,
    pub profile: &'a str,
    /// The directory of the Rust programs.
    pub built: &'a Path,
    pub bench: &'a mut Command,
}

impl Installer<'_> {
    /// Installs what an experiment needs for these SDKs, in new directories under `folder`.
    pub fn add_all(&mut self, experiment: &str, sdks: &[Sdk], folder: &Path) -> Result<(), String> {
        match experiment {
            "features" => self.add_features(sdks, folder),
            "sdks" => sdks.iter().try_for_each(|sdk| self.add(*sdk, folder)),
            _ => sdks.iter().try_for_each(|sdk| self.add_service(*sdk, folder)),
        }
    }

    fn add_features(&mut self, sdks: &[Sdk], folder: &Path) -> Result<(), String> {
        let root = self.root;
        let project = self.new_project(Sdk::Python, folder)?;
        let python = self.install_wheel(&project, &[PSYCOPG, UMADB])?;
        let mut program = cmd!("{python} -B {root}/benches/features");
        if sdks.contains(&Sdk::Typescript) {
            let project = self.new_project(Sdk::Typescript, folder)?;
            self.typescript(&project, &targets::here()?, None)?;
            program.arg("--typescript").arg(project.join("features.mjs"));
        }
        self.bench.arg("--features").arg(line(program));
        Ok(())
    }

    /// Installs an SDK and the programs of `sdks`.
    fn add(&mut self, sdk: Sdk, folder: &Path) -> Result<(), String> {
        let (name, here, built) = (sdk.name(), targets::here()?, self.built);
        let project = self.new_project(sdk, folder)?;
        let Installed { program, empty, library, runtime } = match sdk {
            Sdk::Rust => Installed {
                program: line(cmd!("{built}/throughput")),
                empty: line(cmd!("{built}/empty")),
                library: built.join("throughput"),
                runtime: version("rustc", cmd!("rustc --version"))?,
            },
            Sdk::C | Sdk::Cpp => self.c_or_cpp(sdk, &project, &here)?,
            Sdk::Python => self.python(&project, &here, None)?,
            Sdk::PythonAsyncio => self.python(&project, &here, Some("--asyncio"))?,
            Sdk::Go => self.go(&project, &here)?,
            Sdk::Typescript => self.typescript(&project, &here, None)?,
            Sdk::Java => self.java(&project, &here, None)?,
            Sdk::JavaAsync => self.java(&project, &here, Some("--async"))?,
            Sdk::Csharp => self.csharp(&project, &here)?,
            Sdk::Wasm => self.wasm(&project)?,
        };
        let bytes = files::size(&library)?.to_string();
        self.bench.args(words!("--sdk {name} {program} {empty} {bytes} {runtime}"));
        Ok(())
    }

    /// Installs one of the [`SERVICES`] and PostgreSQL's driver for its language.
    fn add_service(&mut self, sdk: Sdk, folder: &Path) -> Result<(), String> {
        let (root, built, project) = (self.root, self.built, self.new_project(sdk, folder)?);
        let both = |program: Command| {
            let ours = line(program);
            [ours.clone(), ours + " --postgres"]
        };
        let (language, programs) = match sdk {
            Sdk::Rust => {
                let output = target(root).join("tools/postgres");
                let mut build =
                    cargo(root, words!("build --release --locked --target-dir {output}"));
                run(build.args(["--manifest-path", "benches/postgres/Cargo.toml"]))?;
                let theirs = cmd!("{output}/release/everyday-postgres");
                ("Rust", [cmd!("{built}/kimberlite-bench service"), theirs].map(line))
            }
            Sdk::Python => {
                let python = self.install_wheel(&project, &[PSYCOPG, PYDANTIC])?;
                let typed_layer = line(cmd!("{python} -I {root}/benches/typed_layer.py"));
                self.bench.arg("--typed-layer").arg(typed_layer);
                ("Python", both(cmd!("{python} -I {root}/benches/everyday.py")))
            }
            Sdk::Typescript => {
                self.typescript(&project, &targets::here()?, Some(PG))?;
                ("TypeScript", both(cmd!("node {project}/everyday.mjs")))
            }
            _ => return Err(format!("{} has no service", sdk.name())),
        };
        self.bench.args(["--service", language]).args(programs);
        Ok(())
    }

    fn new_project(&mut self, sdk: Sdk, folder: &Path) -> Result<PathBuf, String> {
        println!("installing {}", sdk.name());
        for variable in OVERRIDES {
            self.bench.env_remove(variable);
        }
        files::fresh(folder.join(sdk.name()))
    }

    /// A package's path. A package of another profile than the Rust client's is an error, because
    /// the comparison would be meaningless.
    fn package(&self, name: &str) -> Result<PathBuf, String> {
        let note = files::read(&self.packages.join(format!("profiles/{name}.txt")))?;
        match note.lines().next().unwrap_or_default() {
            profile if profile == self.profile => Ok(self.packages.join(name)),
            other => Err(format!("{name} has the profile {other}, not {}", self.profile)),
        }
    }

    fn c_or_cpp(&mut self, sdk: Sdk, project: &Path, here: &Target) -> Result<Installed, String> {
        let (root, language, cc) = (self.root, sdk.name(), native::cc());
        let name = format!("kimberlite-{language}-{VERSION}-{}.tar.gz", here.java);
        let archive = self.package(&name)?;
        run(cmd!("tar -xzf {archive} --strip-components=1 -C {project}"))?;
        let library = project.join("lib").join(&here.library);
        let c23 = || cmd!("{cc} -std=c23 -D_POSIX_C_SOURCE=200809L -O2 -I {project}/include");
        let mut compiler = cmd!("c++ -std=c++23 -O2 -pthread -I {project}/include");
        if sdk == Sdk::C {
            compiler = c23();
            compiler.arg("-pthread");
            run(c23().args(words!("{root}/benches/cold_start.c -o {project}/cold_start -ldl")))?;
            let program = line(cmd!("{project}/cold_start {library}"));
            let Certificate { certificate_file, key_file } = Certificate::create(project)?;
            self.bench.args(words!("--cold-start {program} --tls {certificate_file} {key_file}"));
        }
        compiler.args(words!("{root}/benches/sdk.{language} -o {project}/sdk"));
        run(compiler.args(words!("-L {project}/lib -Wl,-rpath,{project}/lib -lkimberlite_ffi")))?;
        run(c23().args(words!("{root}/benches/empty.c -o {project}/empty")))?;
        let compiler = compiler.get_program().to_string_lossy().into_owned();
        Ok(Installed {
            program: line(cmd!("{project}/sdk")),
            empty: line(cmd!("{project}/empty")),
            library,
            runtime: version(&compiler, cmd!("{compiler} -dumpversion"))?,
        })
    }

    /// Creates an environment with the SDK and other packages; returns its interpreter.
    fn install_wheel(&self, project: &Path, others: &[&str]) -> Result<PathBuf, String> {
        let (root, packages) = (self.root, self.packages);
        let python = install::python_environment(root, project)?;
        let pip =
            |arguments| quiet(again(&python).args(["-m", "pip"]).args::<Vec<_>, _>(arguments));
        // pip selects this platform's wheel.
        let source = words!("--no-index --only-binary :all: --find-links {packages}");
        pip(words!("download {source...} --dest {project} kimberlite=={VERSION}"))?;
        let wheel = find(project, ".whl")?;
        let wheel = self.package(&wheel.file_name().unwrap_or_default().to_string_lossy())?;
        pip(words!("install --no-index {wheel}"))?;
        for &other in others {
            let versions = root.join("sdks/python/requirements-test.txt");
            pip(words!("install --no-compile {other} --constraint {versions}"))?;
        }
        Ok(python.get_program().into())
    }

    fn python(
        &self,
        project: &Path,
        here: &Target,
        flag: Option<&str>,
    ) -> Result<Installed, String> {
        let root = self.root;
        let python = self.install_wheel(project, flag.is_none().then_some("pyarrow").as_slice())?;
        Ok(Installed {
            program: line(cmd!("{python} -I {root}/benches/sdk.py {flag...}")),
            empty: line(cmd!("{python} -I {root}/benches/runtime.py {flag...}")),
            library: find(project, &here.library)?,
            runtime: version("Python", cmd!("{python} --version"))?,
        })
    }

    fn go(&self, project: &Path, here: &Target) -> Result<Installed, String> {
        self.package(&format!("v{VERSION}.zip"))?;
        let module = GoProject::new(&self.packages.join("go"), project.into())?;
        for name in ["sdk", "empty"] {
            let (original, source) = (format!("benches/go/{name}/main.go"), format!("{name}.go"));
            files::copy(&self.root.join(original), &project.join(&source))?;
            module.go(&["build", "-o", name, &source], here)?;
        }
        let libc = if here.is_musl() { "musl_" } else { "" };
        let embedded = format!("/{libc}{}/{}", here.go.replace('/', "_"), here.library);
        Ok(Installed {
            program: line(cmd!("{project}/sdk")),
            empty: line(cmd!("{project}/empty")),
            library: find(project, &embedded)?,
            runtime: version("Go", cmd!("go env GOVERSION"))?,
        })
    }

    fn typescript(
        &self,
        project: &Path,
        here: &Target,
        other: Option<&str>,
    ) -> Result<Installed, String> {
        let main = self.package(&format!("kimberlite-client-{VERSION}.tgz"))?;
        let addon = self.package(&format!("kimberlite-client-{}-{VERSION}.tgz", here.node))?;
        let packages = Vec::from_iter([main, addon].into_iter().chain(other.map(PathBuf::from)));
        install::npm_project(project.into(), &packages)?;
        self.node_programs(Path::new("node"), project, "kimberlite.node")
    }

    fn wasm(&mut self, project: &Path) -> Result<Installed, String> {
        let package = self.package(&format!("kimberlite-wasm-{VERSION}.tgz"))?;
        // The alias lets TypeScript's benchmark program run unchanged.
        let alias = format!("@kimberlite/client@file:{}", package.display());
        install::npm_project(project.into(), &[alias.into()])?;
        let installed = self.node_programs(Path::new("node"), project, "kimberlite.wasm")?;
        self.bench.arg("--page").arg(wasm::page_program(self.root, &installed.library)?);
        self.bench.env("KIMBERLITE_CHROMIUM", wasm::browser().unwrap_or_default());
        Ok(installed)
    }

    fn node_programs(
        &self,
        node: &Path,
        project: &Path,
        library: &str,
    ) -> Result<Installed, String> {
        typescript::compile(self.root)?;
        for name in ["sdk.mjs", "empty.mjs", "everyday.mjs", "features.mjs"] {
            let compiled = self.root.join("sdks/typescript/build/benches").join(name);
            files::copy(&compiled, &project.join(name))?;
        }
        Ok(Installed {
            program: line(cmd!("{node} --expose-gc {project}/sdk.mjs")),
            empty: line(cmd!("{node} --expose-gc {project}/empty.mjs")),
            library: find(project, library)?,
            runtime: version("Node", cmd!("{node} --version"))?,
        })
    }

    fn java(&self, project: &Path, here: &Target, flag: Option<&str>) -> Result<Installed, String> {
        let (root, jar) = (self.root, self.package(&format!("kimberlite-client-{VERSION}.jar"))?);
        let sources = words!("{root}/benches/Sdk.java {root}/benches/Empty.java");
        run(cmd!("javac --release 25 -cp {jar} -d {project}/classes {sources...}"))?;
        let library = format!("native/{}/{}", here.java, here.library_of("jni"));
        run(cmd!("jar --extract --file {jar} {library}").current_dir(project))?;
        let java = java::java();
        Ok(Installed {
            program: line(cmd!("{java} -cp {project}/classes:{jar} Sdk {flag...}")),
            empty: line(cmd!("{java} -cp {project}/classes Empty")),
            library: project.join(library),
            runtime: version("Java", cmd!("{java} --version"))?,
        })
    }

    fn csharp(&mut self, project: &Path, here: &Target) -> Result<Installed, String> {
        let package = self.package(&format!("Kimberlite.Client.{VERSION}.nupkg"))?;
        let root = self.root;
        let build = |name: &str| {
            let (source, folder) = (format!("benches/csharp/{name}.cs"), project.join(name));
            let program = install::dotnet_program(root, &package, &folder, &source)?;
            csharp::dotnet(root, [folder.join(program)]).map(line)
        };
        // The machine may have no ICU.
        self.bench.env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
        Ok(Installed {
            program: build("Sdk")?,
            empty: build("Empty")?,
            library: find(project, &format!("/{}/native/{}", here.dotnet, here.library))?,
            runtime: version(".NET SDK", csharp::dotnet(root, ["--version"])?)?,
        })
    }
}

/// A command line in the form that kimberlite-bench takes.
fn line(command: Command) -> String {
    crate::process::words_of(&command).join(" ".as_ref()).to_string_lossy().into_owned()
}

/// The first file under `folder` whose path has this ending.
fn find(folder: &Path, end: &str) -> Result<PathBuf, String> {
    let found = files::below(folder, end, &[]).into_iter().next();
    found.ok_or_else(|| format!("{} contains no {end}", folder.display()))
}

/// `name` followed by the first version number that the command prints.
fn version(name: &str, command: Command) -> Result<String, String> {
    let output = quiet(command)?;
    let rest = output.trim_start_matches(|character: char| !character.is_ascii_digit());
    Ok(format!("{name} {}", rest.split_whitespace().next().unwrap_or_default()))
}
