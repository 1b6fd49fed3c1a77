//! Rules about which module may do what, which the compiler cannot express.

use std::path::Path;

/// Above the log, only the engine's `blocks` module reads segment bytes by position, so nothing can
/// skip its validation. SQL's `read_at` calls are on temporary files.
#[test]
fn only_the_block_reader_reads_stored_blocks() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../kimberlite-engine/src");
    let sql = root.join("../../kimberlite-sql/src");
    let (mut pending, mut readers) = (vec![root.clone(), sql], Vec::new());
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let source = std::fs::read_to_string(&path).unwrap().replace("file.read_at(", "");
        if [".read_at(", ".scan_blocks(", ".scan_segments("].iter().any(|c| source.contains(c)) {
            readers.push(path);
        }
    }
    assert!(!readers.is_empty());
    assert!(readers.iter().all(|path| path.starts_with(root.join("blocks"))), "{readers:?}");
}
