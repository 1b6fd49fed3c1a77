//! The server and the command as a container image, laid out without an engine. Like what
//! `docker save` writes, the tarball is an OCI layout with Docker's older manifest.json beside it.

use std::fs::File;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};
use xtask::console;
use xtask::files::{self, named};
use xtask::process::{cmd, quiet, target as target_folder};
use xtask::targets::Target;

use super::system::{self, CONFIGURATION, LICENSES, NAME, PROGRAMS};
use super::{archive, checksums};
use crate::names::Names;

/// The number of the user and the group that the server runs as.
const USER: u64 = 1000;
/// The volume. As the working directory it holds the database unless an option says otherwise.
const DATA: &str = "var/lib/kimberlite";
const PROGRAM_FOLDER: &str = "usr/bin";
/// One of the paths that the TLS library searches by default.
const CA_BUNDLE: &str = "etc/ssl/certs/ca-certificates.crt";
const CA_LICENSE: &str = include_str!("../../../../packaging/server/CA-CERTIFICATES-LICENSE");
const MEDIA: &str = "application/vnd.oci.image";

/// Makes an image in `folder` for each unpacked archive of the command. The programs must be
/// static, because the image has no C library.
pub fn pack(
    root: &Path,
    trees: &[(Target, PathBuf)],
    folder: &Path,
) -> Result<Vec<PathBuf>, String> {
    files::create(folder)?;
    let mut made = Vec::new();
    for (target, tree) in trees {
        let work = files::fresh(target_folder(root).join("images").join(&target.triple))?;
        let architecture = system::architecture(target)?;
        let version = env!("CARGO_PKG_VERSION");
        let path = folder.join(format!("{NAME}-image-{version}-linux-{architecture}.tar"));
        pack_one(tree, &Names::load(root)?.name, architecture, &work, &path)?;
        std::fs::remove_dir_all(&work).map_err(named(&work))?;
        made.push(path);
    }
    Ok(made)
}

fn pack_one(
    tree: &Path,
    name: &str,
    architecture: &str,
    work: &Path,
    to: &Path,
) -> Result<(), String> {
    let layout = work.join("layout");
    let (layer, unpacked_digest) = layer(tree, work, &layout)?;
    let config = config(architecture, &unpacked_digest);
    let config = add_json(&layout, "config.v1+json", &config)?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": format!("{MEDIA}.manifest.v1+json"),
        "config": config,
        "layers": [layer],
    });
    let mut manifest = add_json(&layout, "manifest.v1+json", &manifest)?;
    // A tag cannot hold the plus sign of a version.
    let tag = env!("CARGO_PKG_VERSION").replace('+', "_");
    manifest["platform"] = json!({ "architecture": architecture, "os": "linux" });
    manifest["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{name}:{tag}"),
        "org.opencontainers.image.ref.name": tag,
    });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": format!("{MEDIA}.index.v1+json"),
        "manifests": [manifest],
    });
    let docker = json!([{
        "Config": blob_name(&config),
        "RepoTags": [format!("{name}:{tag}")],
        "Layers": [blob_name(&layer)],
    }]);
    files::write(&layout.join("index.json"), &index.to_string())?;
    files::write(&layout.join("manifest.json"), &docker.to_string())?;
    files::write(&layout.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    archive::tar(&archive::entries(&layout, "")?, |_| 0, File::create(to).map_err(named(to))?)
}

/// Adds the one layer; returns its descriptor and the digest that it has before compression.
fn layer(tree: &Path, work: &Path, layout: &Path) -> Result<(Value, String), String> {
    let top = work.join("root");
    for name in PROGRAMS {
        let program = tree.join("bin").join(name);
        if quiet(cmd!("readelf --program-headers {program}"))?.contains("INTERP") {
            let program = program.display();
            return Err(format!("{program} needs a C library; an image takes those for musl"));
        }
        files::copy(&program, &top.join(PROGRAM_FOLDER).join(name))?;
    }
    for name in LICENSES {
        files::copy(&tree.join(name), &top.join("usr/share/licenses").join(NAME).join(name))?;
    }
    let installed = top.join("usr").join(console::DIRECTORY);
    for entry in archive::entries(&tree.join(console::DIRECTORY), "")? {
        files::copy(&entry.path, &installed.join(entry.name))?;
    }
    files::write(&top.join(CA_BUNDLE), &ca_bundle())?;
    files::write(&top.join("usr/share/licenses/ca-certificates/LICENSE"), CA_LICENSE)?;
    let user = format!("kimberlite:x:{USER}:{USER}::/{DATA}:/bin/false");
    files::write(&top.join("etc/passwd"), &format!("root:x:0:0::/:/bin/false\n{user}\n"))?;
    files::write(&top.join("etc/group"), &format!("root:x:0:\nkimberlite:x:{USER}:\n"))?;
    // A new volume takes its owner from the image.
    let writable = [DATA, "tmp"];
    for folder in writable.iter().chain(&["etc/kimberlite"]) {
        files::create(&top.join(folder))?;
    }
    let owner = |name: &str| if writable.contains(&name.trim_end_matches('/')) { USER } else { 0 };

    let (plain, packed) = (work.join("layer.tar"), work.join("layer.tar.gz"));
    let file = File::create(&plain).map_err(named(&plain))?;
    archive::tar(&archive::entries(&top, "")?, owner, file)?;
    let compress = || {
        let mut gzip = GzEncoder::new(File::create(&packed)?, Compression::default());
        std::io::copy(&mut File::open(&plain)?, &mut gzip)?;
        gzip.finish()
    };
    compress().map_err(named(&packed))?;
    Ok((add_blob(layout, "layer.v1.tar+gzip", &packed)?, digest(&plain)?))
}

/// Mozilla's root certificates as PEM, for backups to buckets. The build machine's own bundle may
/// contain private CAs, and would make the image irreproducible.
fn ca_bundle() -> String {
    let pem = |der: &[u8]| {
        let lines: Vec<String> = der.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    };
    webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().map(|certificate| pem(certificate)).collect()
}

fn config(architecture: &str, layer_digest: &str) -> Value {
    // archive::TIME_SECONDS.
    let created = "2024-01-01T00:00:00Z";
    json!({
        "created": created,
        "architecture": architecture,
        "os": "linux",
        "config": {
            // Kubernetes can tell only from a number that it is not root.
            "User": format!("{USER}:{USER}"),
            "Env": [
                format!("PATH=/{PROGRAM_FOLDER}"),
                format!("KIMBERLITE_DEFAULT_DATA_DIR=/{DATA}/kimberlite-data"),
            ],
            "Entrypoint": ["kimberlite-server"],
            "Cmd": ["--config", format!("/{CONFIGURATION}")],
            "WorkingDir": format!("/{DATA}"),
            "Volumes": { format!("/{DATA}"): {} },
            "ExposedPorts": { "5432/tcp": {} },
            "Labels": {
                "org.opencontainers.image.title": NAME,
                "org.opencontainers.image.version": env!("CARGO_PKG_VERSION"),
                "org.opencontainers.image.source": env!("CARGO_PKG_REPOSITORY"),
                "org.opencontainers.image.licenses": env!("CARGO_PKG_LICENSE"),
            },
        },
        "rootfs": { "type": "layers", "diff_ids": [layer_digest] },
        "history": [{ "created": created, "created_by": "cargo xtask package" }],
    })
}

fn digest(path: &Path) -> Result<String, String> {
    Ok(format!("sha256:{}", checksums::sha256(path)?))
}

/// Where in the layout the content of a descriptor is.
fn blob_name(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

/// Copies a file into the layout; returns its descriptor.
fn add_blob(layout: &Path, kind: &str, file: &Path) -> Result<Value, String> {
    let descriptor = json!({
        "mediaType": format!("{MEDIA}.{kind}"),
        "digest": digest(file)?,
        "size": file.metadata().map_err(named(file))?.len(),
    });
    files::copy(file, &layout.join(blob_name(&descriptor)))?;
    Ok(descriptor)
}

fn add_json(layout: &Path, kind: &str, value: &Value) -> Result<Value, String> {
    let file = layout.with_file_name(kind);
    files::write(&file, &value.to_string())?;
    add_blob(layout, kind, &file)
}

/// Unpacks each image below `folder` as an engine would, and runs its programs if they are for this
/// processor.
pub fn test(root: &Path, packages: &[PathBuf], folder: &Path) -> Result<(), String> {
    for package in packages {
        let work = files::fresh(folder.join(format!("{}.unpacked", archive::file_name(package)?)))?;
        let top = unpack(package, &work).map_err(|e| format!("{}: {e}", package.display()))?;
        let configuration = root.join("packaging/server/kimberlite.toml");
        system::run_programs(root, &top.join(PROGRAM_FOLDER), &configuration)?;
    }
    Ok(())
}

/// Follows the index to the layer, checking every digest; returns the folder of the image's files.
fn unpack(image: &Path, work: &Path) -> Result<PathBuf, String> {
    quiet(cmd!("tar -xf {image} -C {work}"))?;
    let parse = |path: PathBuf| {
        let text = files::read(&path)?;
        serde_json::from_str::<Value>(&text).map_err(|e| format!("{}: {e}", path.display()))
    };
    let checked = |path: PathBuf, expected: &Value| match digest(&path)? {
        found if found == *expected => Ok(path),
        found => Err(format!("{} has the digest {found}, not {expected}", path.display())),
    };
    let blob =
        |descriptor: &Value| checked(work.join(blob_name(descriptor)), &descriptor["digest"]);
    let manifest = parse(blob(&parse(work.join("index.json"))?["manifests"][0])?)?;
    let config = parse(blob(&manifest["config"])?)?;
    files::copy(&blob(&manifest["layers"][0])?, &work.join("layer.tar.gz"))?;
    quiet(cmd!("gzip -d {work}/layer.tar.gz"))?;
    let layer = checked(work.join("layer.tar"), &config["rootfs"]["diff_ids"][0])?;
    let top = files::fresh(work.join("root"))?;
    quiet(cmd!("tar -xf {layer} -C {top}"))?;
    Ok(top)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use serde::Deserialize;

    use super::*;
    use xtask::native;

    /// Packs programs that do nothing, linked with this flag.
    fn image(work: &Path, flag: &str) -> Result<PathBuf, String> {
        let (cc, tree) = (native::cc(), work.join("tree"));
        files::write(&tree.join("bin/main.c"), "int main(void) { return 0; }")?;
        for name in PROGRAMS {
            quiet(cmd!("{cc} {flag} main.c -o {name}").current_dir(tree.join("bin")))?;
        }
        LICENSES.iter().try_for_each(|name| files::write(&tree.join(name), name))?;
        files::write(&tree.join(console::DIRECTORY).join("index.html"), "")?;
        pack_one(&tree, NAME, "amd64", work, &work.join("image.tar"))?;
        Ok(work.join("image.tar"))
    }

    /// The same programs give the same image, in which the server's user owns only what it writes.
    #[test]
    fn an_image_is_reproducible_and_whole() {
        let [one, other, opened] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let path = image(one.path(), "-static").unwrap();
        assert_eq!(digest(&path), digest(&image(other.path(), "-static").unwrap()));
        let opened = opened.path();
        quiet(cmd!("env").arg(unpack(&path, opened).unwrap().join("usr/bin/kimberlite"))).unwrap();
        assert!(opened.join("root/usr/share/kimberlite/console/index.html").is_file());
        let bundle = files::read(&opened.join("root").join(CA_BUNDLE)).unwrap();
        assert!(bundle.matches("-----BEGIN CERTIFICATE-----\nMII").count() > 50);
        let mut layer = tar::Archive::new(File::open(opened.join("layer.tar")).unwrap());
        let entries = layer.entries().unwrap().map(Result::unwrap);
        let owned = entries.filter(|entry| entry.header().uid().unwrap() == USER);
        let owned: Vec<PathBuf> = owned.map(|entry| entry.path().unwrap().into_owned()).collect();
        assert_eq!(owned, [Path::new("tmp"), Path::new(DATA)]);
    }

    /// A program that would not start in the image is refused.
    #[test]
    fn programs_must_be_static() {
        let work = tempfile::tempdir().unwrap();
        assert!(image(work.path(), "-O0").unwrap_err().contains("needs a C library"));
    }

    /// The manifests for Kubernetes use the image's user, entry point and volume.
    #[test]
    fn the_manifests_fit_the_image() {
        let text = include_str!("../../../../packaging/server/kubernetes.yaml");
        let last = serde_yaml_ng::Deserializer::from_str(text).last().unwrap();
        let pod = &Value::deserialize(last).unwrap()["spec"]["template"]["spec"];
        assert_eq!(pod["securityContext"]["runAsUser"], USER);
        assert_eq!(pod["securityContext"]["fsGroup"], USER);
        let container = &pod["containers"][0];
        assert_eq!(container["command"], Value::Null);
        assert_eq!(container["args"][0], format!("--config=/{CONFIGURATION}"));
        assert_eq!(container["volumeMounts"][0]["mountPath"], format!("/{DATA}"));
        // Neither the image nor a pod creates a database by itself.
        assert_eq!(pod["initContainers"], Value::Null);
        assert_eq!(config("amd64", "")["config"]["Cmd"][0], "--config");
        // A probe with a time limit would kill every long recovery.
        assert_eq!(container["startupProbe"], Value::Null);
    }
}
