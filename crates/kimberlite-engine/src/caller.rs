//! Who calls the engine.

use kimberlite_wire::{Role, constant};

/// An authenticated caller: a principal, the tenant that it works for, and its role there.
///
/// Whoever created it (a server that checked a token, a program that embeds the database) vouches
/// for the identity. The engine checks the role for each operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    principal: String,
    tenant_id: u64,
    role: Role,
    admin_of_all: bool,
    knows_attributes: bool,
}

impl Caller {
    pub(crate) fn new(principal: &str, tenant_id: u64, role: Role, admin_of_all: bool) -> Caller {
        Caller {
            principal: principal.to_string(),
            tenant_id,
            role,
            admin_of_all,
            knows_attributes: true,
        }
    }

    /// The same caller as a client of this version of the protocol. It is refused what that version
    /// would take for damage.
    pub fn speaking(&self, protocol_version: u16) -> Caller {
        let knows_attributes = protocol_version >= constant::ATTRIBUTES_PROTOCOL_VERSION.into();
        Caller { knows_attributes, ..self.clone() }
    }

    pub(crate) fn knows_attributes(&self) -> bool {
        self.knows_attributes
    }

    /// The name under which `_audit` records what the caller does.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The tenant that it works for.
    pub fn tenant_id(&self) -> u64 {
        self.tenant_id
    }

    /// Its role on that tenant.
    pub fn role(&self) -> Role {
        if self.admin_of_all { Role::Admin } else { self.role }
    }

    /// Whether it is admin of every tenant, including those that do not exist yet.
    pub fn is_admin_of_all(&self) -> bool {
        self.admin_of_all
    }
}
