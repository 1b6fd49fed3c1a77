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
