//! Link arguments and hidden symbols of the addon.

use std::error::Error;

const HEADER: &str = include_str!("../../../crates/kimberlite-ffi/kimberlite-ffi.h");

fn main() -> Result<(), Box<dyn Error>> {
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
    let hidden: String = functions().map(|name| format!(".hidden {name}\n")).collect();
    Ok(std::fs::write(std::env::var("OUT_DIR")? + "/hidden.s", hidden)?)
}

/// The names of the C ABI's functions, whose declarations are not indented.
fn functions() -> impl Iterator<Item = &'static str> {
    let declarations = HEADER.lines().filter(|line| line.starts_with(char::is_alphabetic));
    let names = declarations.filter_map(|line| line.split_once('(')?.0.rsplit([' ', '*']).next());
    names.filter(|name| name.starts_with("kmb_"))
}
