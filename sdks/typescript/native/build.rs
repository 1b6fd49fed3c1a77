//! Link arguments of the addon.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    napi_build::setup();
    let os = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if os == "linux" || os == "android" {
        // Node closes an addon when the last worker that used it ends; the library's threads go on.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
    }
    if os == "macos" {
        // Or it is named by the folder that it was built in.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-install_name,@rpath/libkimberlite_node.dylib");
        // Or it asks for libraries of which it calls nothing.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-dead_strip_dylibs");
    }
}
