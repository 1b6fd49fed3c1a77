//! Asks before an irreversible change.

use std::io::{self, IsTerminal, Write};

use tokio::sync::oneshot;

use crate::failure::{CliResult, Failure, exit};

/// Fails unless `--yes` was given or the user agrees. Piped input is never taken as agreement.
pub(crate) async fn confirm(question: &str, yes: bool) -> CliResult<()> {
    if yes {
        return Ok(());
    }
    ask(question, "--yes").await
}

/// Fails unless the user agrees. Without a terminal, the error names the flag that a script passes.
pub(crate) async fn ask(question: &str, flag: &str) -> CliResult<()> {
    if !io::stdin().is_terminal() {
        let message = format!("nothing was changed, because this needs confirmation: {question}");
        let hint = format!("add {flag} to confirm in a script");
        return Err(Failure::new(exit::USAGE, message).hint(hint));
    }
    let _ = write!(io::stderr(), "{question} [y/N] ");
    let (sender, response) = oneshot::channel();
    // The runtime would wait for a blocking task, and so ignore Ctrl-C.
    std::thread::spawn(move || sender.send(io::stdin().lines().next().and_then(Result::ok)));
    let line = response.await.ok().flatten().unwrap_or_default();
    match line.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::failed("cancelled; nothing was changed")),
    }
}
