//! The baseline for Rust's memory and startup time: prints 0 for each line of input.

use std::io::{BufRead, Write};

fn main() -> std::io::Result<()> {
    for line in std::io::stdin().lock().lines() {
        line?;
        println!("0");
        std::io::stdout().flush()?;
    }
    Ok(())
}
