//! The jars.

use std::path::Path;
use std::process::Command;

use xtask::files::{copy, create, read_bytes, write};
use xtask::java::{java, package};
use xtask::native::Artifact;
use xtask::process::{cmd, command, run, target, words};
use xtask::targets::Target;

use super::builds::Builds;
use super::contents::{NOTICES, notices_of};
use super::zip_entries::{self, Entries};
use super::{PackageFile, VERSION};

const LICENSE: &str = "META-INF/LICENSE";

/// Makes the jars: the classes with the libraries of all platforms, the same with each one alone
/// under its classifier, sources and reference.
pub fn pack(builds: &Builds<'_>, folder: &Path) -> Result<Vec<PackageFile>, String> {
    let (root, here) = (builds.root, builds.here());
    let native = builds.folder(here, Artifact::Jni)?;
    let mut maven = cmd!("mvn --batch-mode --no-transfer-progress -Dnative.folder={native}");
    maven.args(words!("--quiet package -DskipTests -Djar.compress=false"));
    run(maven.current_dir(package(root)))?;
    let name = |suffix: &str| format!("kimberlite-client-{VERSION}{suffix}.jar");
    let built = package(root).join("target");
    let mut classes = zip_entries::read(&built.join(name("")))
        .map_err(|e| format!("{e}; does pom.xml have the workspace's version?"))?;
    classes.retain(|(name, _)| !name.starts_with("native/"));

    let mut made = vec![PackageFile::new(folder.join(name("")), &builds.targets)];
    let mut all = classes.clone();
    for platform in &builds.targets {
        let own = native_entries(builds, platform)?;
        let jar = folder.join(name(&format!("-{}", platform.java)));
        zip_entries::write_at(builds.compression(), &jar, classes.iter().chain(&own))?;
        made.push(PackageFile::new(jar, [platform]));
        all.extend(own);
    }
    zip_entries::write_at(builds.compression(), &made[0].path, &all)?;
    for jar in ["-sources", "-javadoc"].map(name) {
        let mut entries = zip_entries::read(&built.join(&jar))?;
        entries.retain(|(name, _)| name != LICENSE && !name.starts_with("native/"));
        entries.push((LICENSE.into(), read_bytes(&root.join("LICENSE"))?));
        zip_entries::write(&folder.join(&jar), &entries)?;
        made.push(PackageFile::new(folder.join(jar), []));
    }
    Ok(made)
}

fn native_entries(builds: &Builds<'_>, platform: &Target) -> Result<Entries, String> {
    let (name, folder) = (platform.library_of("jni"), format!("native/{}", platform.java));
    let library = target(builds.root).join("java").join(&folder).join(&name);
    let engine = builds.copy_libraries(platform, Artifact::Jni, &library)?;
    let notices = notices_of(builds.root, Artifact::Jni, platform)?;
    Ok(vec![
        (format!("{folder}/{name}"), read_bytes(&library)?),
        (format!("{folder}/{}", platform.engine()), read_bytes(&engine)?),
        (format!("{folder}/{NOTICES}"), notices.into_bytes()),
    ])
}

/// A project that knows nothing of our sources.
pub const PROJECT: &str = r#"<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>clinic</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>
  <dependencies>
    <dependency>
      <groupId>com.kimberlite</groupId>
      <artifactId>kimberlite-client</artifactId>
      <version>VERSION</version>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
      </plugin>
    </plugins>
  </build>
</project>
"#;

/// Maven with this local repository.
pub fn maven(repository: &Path) -> Command {
    cmd!("mvn --batch-mode --quiet --no-transfer-progress -Dmaven.repo.local={repository}")
}

/// Installs a jar into a local repository.
pub fn install_jar(repository: &Path, jar: &Path) -> Result<(), String> {
    const GOAL: &str = "org.apache.maven.plugins:maven-install-plugin:3.2.0:install-file";
    create(repository)?;
    run(maven(repository).args(words!("{GOAL} -Dfile={jar}")).current_dir(repository))
}

/// Installs the jars into a repository that never saw them, builds two examples in a new project,
/// and runs them with the jar as a module.
pub fn test(root: &Path, jar: &Path, folder: &Path) -> Result<(), String> {
    let repository = folder.join("maven-repository");
    let project = folder.join("clinic");
    let version = env!("CARGO_PKG_VERSION");
    write(&project.join("pom.xml"), &PROJECT.replace("VERSION", version))?;
    for name in ["Quickstart.java", "Jdbc.java"] {
        copy(&root.join("examples/java").join(name), &project.join("src/main/java").join(name))?;
    }
    install_jar(&repository, jar)?;
    run(maven(&repository).arg("compile").current_dir(&project))?;
    let installed =
        format!("com/kimberlite/kimberlite-client/{version}/kimberlite-client-{version}.jar");
    let installed = repository.join(installed);
    // A program made of modules compiles with nothing else, JUnit among it.
    let module = project.join("module-info.java");
    write(&module, "module clinic { requires com.kimberlite.client; }")?;
    run(cmd!("javac -d {project}/module --module-path {installed} {module}"))?;
    ["Quickstart", "Jdbc"].into_iter().try_for_each(|name| {
        let modules = words!("--add-modules com.kimberlite.client --module-path {installed}");
        let program = words!("-cp {project}/target/classes {name} memory:");
        // With the README's option, the jar must need no other native access.
        let access =
            ["--enable-native-access=com.kimberlite.client", "--illegal-native-access=deny"];
        run(command(java(), access).args(modules).args(program).current_dir(folder))
    })
}
