//! Link arguments of the shared library.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "macos") {
        // Otherwise, its name contains the build directory, and it needs unused system libraries.
        let name = "@rpath/libkimberlite_embedded.dylib";
        println!("cargo:rustc-cdylib-link-arg=-Wl,-install_name,{name},-dead_strip_dylibs");
    }
}
