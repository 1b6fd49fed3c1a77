//! Link arguments of the shared library.

fn main() {
    // Two packages share this script, and the path must exist in both.
    println!("cargo:rerun-if-changed=Cargo.toml");
    // Cargo passes `cdylib-link-arg` on to dependents, which must not get this library's name.
    let is_rlib = env!("CARGO_PKG_NAME").ends_with("-rlib");
    let link = if is_rlib { "cargo:rustc-link-arg" } else { "cargo:rustc-cdylib-link-arg" };
    let os = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    match os.as_str() {
        // Its threads outlive a dlclose, so it must stay loaded.
        "linux" | "android" => {
            println!("{link}=-Wl,-z,nodelete");
            println!("{link}=-Wl,-soname,libkimberlite_ffi.so");
        }
        "macos" => {
            println!("{link}=-Wl,-install_name,@rpath/libkimberlite_ffi.dylib");
            println!("{link}=-Wl,-dead_strip_dylibs");
        }
        _ => {}
    }
}
