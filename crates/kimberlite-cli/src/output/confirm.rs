//! Asks before an irreversible change.

use std::io::{self, IsTerminal, Write};

use tokio::sync::oneshot;

use crate::failure::{CliResult, Failure, exit};

/// Fails unless `--yes` was given or the user agrees. Piped input is never taken as agreement.
pub(crate) async fn confirm(question: &str, yes: bool) -> CliResult<()> {
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        let message = format!("nothing was changed, because this needs confirmation: {question}");
        return Err(Failure::new(exit::USAGE, message).hint("add --yes to confirm in a script"));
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
