//! Link arguments of the shared library.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let os = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if os == "linux" {
        // Its threads outlive a dlclose, which follows the end of the class loader that loaded it.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
    }
    if os == "macos" {
        // Or it is named by the folder that it was built in.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-install_name,@rpath/libkimberlite_jni.dylib");
        // Or it asks for libraries of which it calls nothing.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-dead_strip_dylibs");
    }
}
