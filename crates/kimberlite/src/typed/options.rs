//! The options of a command.

/// The options of one command.
#[derive(Clone, Debug, Default)]
pub struct CommandOptions {
    pub(super) request_id: Option<String>,
    pub(super) metadata: Option<String>,
    pub(super) expected_version: Option<u64>,
}

impl CommandOptions {
    /// Makes the command safe to repeat: if the stream or subject has events of a command with this
    /// id, nothing is decided or appended.
    pub fn request_id(self, request_id: impl Into<String>) -> CommandOptions {
        CommandOptions { request_id: Some(request_id.into()), ..self }
    }

    /// Fails with OFFSET_MISMATCH unless the state still has this [version](super::Snapshot::version).
    pub fn expected_version(self, version: u64) -> CommandOptions {
        CommandOptions { expected_version: Some(version), ..self }
    }

    /// Gives each event this JSON object as its metadata.
    pub fn metadata(self, json: impl Into<String>) -> CommandOptions {
        CommandOptions { metadata: Some(json.into()), ..self }
    }
}
