//! Runs every fuzz target on stable Rust: its seeds, then a fixed number of mutations of them.

mod header;
mod mutator;

use std::fs::{self, File};
use std::io::{Seek, Write};
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

use mutator::Mutator;

/// A path relative to the repository.
fn in_repository(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join(path)
}

/// The files in a directory of the repository, sorted.
fn files(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(in_repository(directory)).expect(directory);
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    assert!(!paths.is_empty(), "{directory} is empty");
    paths.sort();
    paths
}

fn setting(name: &str, default: u64) -> u64 {
    let parse = |text: String| text.parse().unwrap_or_else(|e| panic!("{name} is {text:?}: {e}"));
    std::env::var(name).map_or(default, parse)
}

fn fuzz(target: &str, run: fn(&[u8]), rounds: u64) {
    if let Some(path) = std::env::var_os("KIMBERLITE_INPUT") {
        return run(&fs::read(in_repository(path)).expect("KIMBERLITE_INPUT names a file"));
    }
    let (seed, rounds) = (setting("KIMBERLITE_SEED", 1), setting("KIMBERLITE_ROUNDS", rounds));
    let saved = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("fuzz-{target}-{seed}"));
    fs::create_dir_all(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut file = File::create(&saved).unwrap();
    println!(
        "to repeat the last input: KIMBERLITE_INPUT={} cargo test --workspace --test fuzz {target}",
        saved.display()
    );
    let mut passes = |input: &[u8]| {
        // Saved in advance, because an abort or a hang leaves no chance afterwards.
        file.rewind().unwrap();
        file.write_all(input).unwrap();
        file.set_len(input.len() as u64).unwrap();
        catch_unwind(|| run(input)).is_ok()
    };
    assert!(passes(&[]), "the empty input fails");
    let paths = files(&format!("fuzz/seeds/{target}"));
    let seeds: Vec<Vec<u8>> = paths.iter().map(|path| fs::read(path).unwrap()).collect();
    for (path, input) in paths.iter().zip(&seeds) {
        assert!(passes(input), "{} fails", path.display());
    }
    let mut mutator = Mutator::new(seed, &seeds);
    for round in 1..=rounds {
        assert!(passes(&mutator.input()), "round {round} fails; its input is {}", saved.display());
    }
}

/// Defines one test for each target, with its default number of mutations.
macro_rules! targets {
    ($($target:ident: $rounds:literal,)*) => {
        $(#[test]
        fn $target() {
            fuzz(stringify!($target), kimberlite_fuzz::$target::run, $rounds);
        })*

        /// A new libFuzzer target must be added here too.
        #[test]
        fn every_target_runs_on_stable() {
            let programs = files("fuzz/fuzz_targets");
            let names: Vec<_> = programs.iter().filter_map(|path| path.file_stem()).collect();
            assert_eq!(names, [$(stringify!($target)),*]);
        }
    };
}

targets! {
    // slow
    blocks: 20_000,
    // slow
    compaction: 4_000,
    // slow
    config: 3_000,
    // slow
    encryption: 1_500,
    // slow
    ffi: 1_000,
    frames: 10_000,
    // slow
    log: 1_000,
    // slow
    messages: 50_000,
    proofs: 2_000,
    // slow
    session: 2_500,
    // slow
    sql: 4_000,
}
