//! What the experiment `sdks` runs beside the Rust client: the work in each language, empty
//! programs of their runtimes, and a cold start.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::native::Artifact;
use crate::process::{cmd, run, words};
use crate::server::Certificate;
use crate::{csharp, go, java, native, python, typescript, wasm};

/// Builds them in `folder`, and names them to kimberlite-bench.
pub fn add(root: &Path, folder: &Path, bench: &mut Command) -> Result<(), String> {
    let text = |path: PathBuf| path.display().to_string();
    let built = native::build_artifact(root, Artifact::Library, "release")?;
    let library = built.join(native::library_name());
    let compile = |mut compiler: Command, source: &str, name: &str, libraries: &[&str]| {
        compiler.args(words!("{root}/benches/{source} -o {folder}/{name}"));
        run(compiler.args(words!("-L {built} -Wl,-rpath,{built} {libraries...}")))?;
        Ok::<_, String>(text(folder.join(name)))
    };
    let (cc, ffi) = (native::cc(), root.join("crates/kimberlite-ffi"));
    let c11 = || cmd!("{cc} -std=c11 -D_POSIX_C_SOURCE=200809L -O2 -I {ffi}");
    let cpp17 = cmd!("c++ -std=c++17 -O2 -pthread -I {ffi} -I {root}/sdks/cpp/include");
    let cold = compile(c11(), "cold_start.c", "cold_start", &["-ldl"])?;
    let c = compile(c11(), "sdk.c", "sdk", &["-lkimberlite_ffi"])?;
    let cpp = compile(cpp17, "sdk.cpp", "sdk-cpp", &["-lkimberlite_ffi"])?;
    let empty_c = compile(c11(), "empty.c", "empty", &[])?;
    // It holds pyarrow, whose batches are measured too.
    python::install_tools(root)?;
    let interpreter = text(python::interpreter(root)?);
    let script = |name: &str| format!("{interpreter} {}/benches/{name}", root.display());
    let (work, empty) = (script("sdk.py"), script("runtime.py"));
    let addon = typescript::build_addon(root, "release")?;
    typescript::compile(root)?;
    let scripts = root.join("sdks/typescript/build/benches");
    let node = |name: &str| format!("node --expose-gc {}", text(scripts.join(name)));
    let page = wasm::page_program(root)?;
    let copies = wasm::stand_in(root, &scripts, ".mjs")?;
    let new_node = text(wasm::node(root)?);
    let wasm_node = |name: &str| format!("{new_node} --expose-gc {}", text(copies.join(name)));
    let go = |name: &str| go::build(root, "benches/go", &format!("./{name}"), name).map(text);
    let java = java::bench_program(root, folder)?;
    let csharp = csharp::bench_program(root)?;
    // The name, the program with its arguments, and the empty program.
    let sdks = [
        ("rust", text(built.join("throughput")), text(built.join("empty"))),
        ("c", c, empty_c.clone()),
        ("cpp", cpp, empty_c),
        ("python", work.clone(), empty.clone()),
        ("typescript", node("sdk.mjs"), node("empty.mjs")),
        ("python-asyncio", format!("{work} --asyncio"), format!("{empty} --asyncio")),
        ("go", go("sdk")?, go("empty")?),
        // It does nothing until it is asked for work.
        ("java", java.clone(), java.clone()),
        ("java-async", format!("{java} --async"), java),
        // So does it.
        ("csharp", csharp.clone(), csharp),
        ("wasm", wasm_node("sdk.mjs"), wasm_node("empty.mjs")),
    ];
    for (name, work, empty) in sdks {
        bench.args(words!("--sdk {name}={work} --empty {name}={empty}"));
    }
    let cold_start = format!("{cold} {}", library.display());
    let Certificate { certificate_file, key_file } = Certificate::create(folder)?;
    bench.args(words!("--page {page} --cold-start {cold_start}"));
    bench.args(words!("--tls {certificate_file} {key_file}"));
    bench.env("KIMBERLITE_LIBRARY", library).env("PYTHONPATH", root.join("sdks/python/src"));
    bench.env("KIMBERLITE_NODE_ADDON", addon);
    bench.env("KIMBERLITE_CHROMIUM", wasm::browser().unwrap_or_default());
    Ok(())
}
