//! The jars.

use std::path::{Path, PathBuf};

use super::contents::copy_stripped;
use crate::files::{copy, write};
use crate::java::{java, maven, package};
use crate::native;
use crate::process::{cmd, command, run, target, words};

/// Makes the jars: classes with the native library, sources and reference; returns the first.
pub fn pack(root: &Path, profile: &str, folder: &Path) -> Result<PathBuf, String> {
    let mut maven = maven(root, profile)?;
    let native = target(root).join("java");
    let library = native::library_name().replace("kimberlite_ffi", "kimberlite_jni");
    copy_stripped(&target(root).join(profile).join(&library), &native.join(&library))?;
    run(maven.args(words!("-Dnative.folder={native} --quiet package -DskipTests")))?;
    let name = format!("kimberlite-client-{}", env!("CARGO_PKG_VERSION"));
    for suffix in ["-javadoc.jar", "-sources.jar", ".jar"] {
        let jar = format!("{name}{suffix}");
        let built = package(root).join("target").join(&jar);
        copy(&built, &folder.join(&jar))
            .map_err(|e| format!("{e}; does pom.xml have the workspace's version?"))?;
    }
    Ok(folder.join(name + ".jar"))
}

/// A project that knows nothing of our sources.
const PROJECT: &str = r#"<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>clinic</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>17</maven.compiler.release>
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
        <version>3.14.1</version>
      </plugin>
    </plugins>
  </build>
</project>
"#;

/// Installs the jars into a repository that never saw them, builds the quickstart in a new project,
/// and runs it with the jar as a module.
pub fn test(root: &Path, jar: &Path, folder: &Path) -> Result<(), String> {
    let repository = folder.join("maven-repository");
    let maven = |what: &str| {
        cmd!(
            "mvn --batch-mode --quiet --no-transfer-progress {what} -Dmaven.repo.local={repository}"
        )
    };
    let project = folder.join("clinic");
    let version = env!("CARGO_PKG_VERSION");
    write(&project.join("pom.xml"), &PROJECT.replace("VERSION", version))?;
    let place = project.join("src/main/java/Quickstart.java");
    copy(&root.join("examples/java/Quickstart.java"), &place)?;
    let mut install = maven("org.apache.maven.plugins:maven-install-plugin:3.1.4:install-file");
    run(install.current_dir(folder).arg(format!("-Dfile={}", jar.display())))?;
    run(maven("compile").current_dir(&project))?;
    let installed =
        format!("com/kimberlite/kimberlite-client/{version}/kimberlite-client-{version}.jar");
    let installed = repository.join(installed);
    // A program made of modules compiles with nothing else, JUnit among it.
    let module = project.join("module-info.java");
    write(&module, "module clinic { requires com.kimberlite.client; }")?;
    run(cmd!("javac -d {project}/module --module-path {installed} {module}"))?;
    let modules = words!("--add-modules com.kimberlite.client --module-path {installed}");
    let program = words!("-cp {project}/target/classes Quickstart memory:");
    run(command(java(), modules).args(program).current_dir(folder))
}
