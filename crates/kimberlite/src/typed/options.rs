//! The options of a command.

/// The options of one command.
#[derive(Clone, Debug, Default)]
pub struct CommandOptions {
    pub(super) request_id: Option<String>,
    pub(super) fingerprint: Option<Vec<u8>>,
    pub(super) metadata: Option<String>,
    pub(super) expected_version: Option<u64>,
}

impl CommandOptions {
    /// Makes the command safe to repeat: if the stream or subject has events of a command with this
    /// id, nothing is appended.
    pub fn request_id(self, request_id: impl Into<String>) -> CommandOptions {
        CommandOptions { request_id: Some(request_id.into()), ..self }
    }

    /// Identifies the request's contents, such as its HTTP body. A command with the same request id
    /// and another fingerprint fails with EVENT_ID_CONFLICT.
    pub fn fingerprint(self, fingerprint: impl Into<Vec<u8>>) -> CommandOptions {
        CommandOptions { fingerprint: Some(fingerprint.into()), ..self }
    }

    /// Fails with OFFSET_MISMATCH unless the state still has this version. In `execute_all`, each
    /// [part](super::AggregatePart::expected_version) takes its own.
    pub fn expected_version(self, version: u64) -> CommandOptions {
        CommandOptions { expected_version: Some(version), ..self }
    }

    /// Gives each event this JSON object as its metadata.
    pub fn metadata(self, json: impl Into<String>) -> CommandOptions {
        CommandOptions { metadata: Some(json.into()), ..self }
    }
}
