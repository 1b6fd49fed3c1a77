//! Fills the tables of docs/reference/platforms.md.

use std::collections::BTreeSet;
use std::path::Path;

use super::{Findings, Packages};
use crate::files;
use crate::package::{self, VERSION, go};
use crate::process::{cmd, quiet};

const PAGE: &str = "docs/reference/platforms.md";
const BEGIN: &str = "<!-- tried -->\n";
const END: &str = "<!-- /tried -->";

pub fn write(root: &Path, all: &[Findings]) -> Result<(), String> {
    let page = files::read(&root.join(PAGE))?;
    let parts = page.split_once(BEGIN).zip(page.split_once(END));
    let ((before, _), (_, after)) = parts.ok_or(format!("{PAGE} lacks {BEGIN} or {END}"))?;
    files::write(
        &root.join(PAGE),
        &format!("{before}{BEGIN}\n{}\n{END}{after}", tables(root, all)?),
    )
}

fn tables(root: &Path, all: &[Findings]) -> Result<String, String> {
    let commit = quiet(cmd!("git log -1 '--format=%h, %as'").current_dir(root))?;
    let profile = |path: &Path| files::read(&package::profile_note(root, path)?);
    // Only the size of a release says anything.
    let shown = |path: &Path, bytes: u64| match profile(path)?.as_str() {
        "release" => Ok::<_, String>(format!("{:.2} MB", bytes as f64 / 1e6)),
        _ => Ok("not measured".into()),
    };
    let size = |path: &Path| shown(path, files::size(path)?);
    let mut text = format!(
        "`cargo xtask platforms --write` at {}.\n\n\
         | platform | built and inspected, with the profile | run | library | wheel | npm addon |\n\
         | --- | --- | --- | --- | --- | --- |\n",
        commit.trim()
    );
    for Findings { packages, library_bytes, ran } in all {
        let Packages { target, c, programs, wheel, npm_addon, all_jar, .. } = packages;
        let profiles = [c, programs, wheel, npm_addon, all_jar].map(|path| profile(path));
        let profiles: BTreeSet<String> = profiles.into_iter().collect::<Result<_, _>>()?;
        let rooms =
            ran.iter().map(|(kind, names)| format!("{}: {}", kind.title(), names.join(", ")));
        let rooms = rooms.collect::<Vec<_>>().join("; ");
        text += &format!(
            "| `{}` | {} | {} | {} | {} | {} |\n",
            target.triple,
            Vec::from_iter(profiles).join(" and "),
            if ran.is_empty() { "not tried" } else { &rooms },
            shown(wheel, *library_bytes)?,
            size(wheel)?,
            size(npm_addon)?,
        );
    }
    let module = go::proxy(root).join(go::MODULE).join(format!("@v/v{VERSION}.zip"));
    Ok(text + &format!("\nThe Go module with all its platforms: {}.\n", size(&module)?))
}
