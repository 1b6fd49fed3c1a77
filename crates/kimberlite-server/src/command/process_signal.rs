//! What the operating system, or its service manager, asks of the server.

pub(super) enum ProcessSignal {
    /// Stop; the name of the cause is for the log.
    End(&'static str),
    Reload,
}
