//! Gives the last release and the working tree the same generated work. The Python package in
//! reliability/comparison runs and compares them.

use std::path::Path;

use crate::process::{run, target, words};
use crate::{files, last_release, native, python};

/// Builds both, and runs the comparison.
pub fn test(root: &Path) -> Result<(), String> {
    let old = last_release::build(root)?;
    let new = native::build_all(root)?;
    python::install_tools(root)?;
    let output = files::fresh(target(root).join("previous-release"))?;
    let mut compare = python::plain(root)?;
    compare.args(words!("-m comparison --output {output} --old {old} {old} --new {new} {root}"));
    run(compare.current_dir(root.join("reliability")))
}
