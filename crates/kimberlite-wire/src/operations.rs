//! The values of the traits that spec/api.toml gives each operation.

/// Whether an auditor may call an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Auditor {
    /// An auditor may not call it.
    No,
    /// An auditor may call it while the tenant exists.
    Listing,
    /// The operation can concern the audit trail, which outlives its tenant.
    Trail,
}

/// What a token with grants needs for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// Nothing in advance. Each stream is checked separately.
    Any,
    /// At least one read grant.
    Read,
    /// The grant `read:_audit`.
    Audit,
    /// No grant suffices.
    Unrestricted,
}

/// How a cluster member serves an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routing {
    /// The member first applies everything that the leader has acknowledged.
    CatchUp,
    /// The request goes straight to the committer, which confirms the state that it decides on.
    Direct,
    /// The member responds itself, and never relays the request.
    Member,
}

impl crate::generated_contract::Operation {
    /// Whether its timeout limits each pause in the response instead of the whole of it. The caller
    /// cannot ask for less than one entry of the log, which may take minutes on a slow link.
    #[doc(hidden)]
    pub const fn is_bulk_transfer(self) -> bool {
        matches!(self, Self::ReadLog)
    }
}
