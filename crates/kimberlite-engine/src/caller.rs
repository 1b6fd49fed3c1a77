//! Who calls the engine.

use std::sync::Arc;

use kimberlite_wire::{Actor, Error, ErrorCode, Origin, Role};

use crate::grants::Grants;

/// The principal of whoever opens an embedded database.
pub const LOCAL_PRINCIPAL: &str = "local";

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
    requires_actor: bool,
    allows_removal: bool,
    grants: Option<Grants>,
    /// Whether its actor was authenticated rather than claimed.
    is_person: bool,
    /// The person of one request, and the caller of the connection on which it came.
    acting: Option<(Arc<Actor>, Arc<Caller>)>,
    source: Option<Arc<CallerSource>>,
}

/// The token and address with which a caller connected. Unknown values are empty.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct CallerSource {
    fingerprint: String,
    peer: String,
}

/// Who made a request, as its audit record says. Unknown values are empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requester<'a> {
    pub(crate) origin: Origin<'a>,
    pub(crate) fingerprint: &'a str,
    pub(crate) peer: &'a str,
}

impl<'a> Requester<'a> {
    pub(crate) fn new(origin: Origin<'a>, source: Option<&'a CallerSource>) -> Requester<'a> {
        let (fingerprint, peer) = source.map_or(("", ""), |it| (&it.fingerprint, &it.peer));
        Requester { origin, fingerprint, peer }
    }

    /// A principal without a connection.
    pub(crate) fn named(principal: &'a str) -> Requester<'a> {
        Requester::new(Origin::new(principal, None), None)
    }
}

impl Caller {
    pub(crate) fn new(principal: &str, tenant_id: u64, role: Role, admin_of_all: bool) -> Caller {
        Caller {
            principal: principal.to_string(),
            tenant_id,
            role,
            admin_of_all,
            requires_actor: false,
            allows_removal: false,
            grants: None,
            is_person: false,
            acting: None,
            source: None,
        }
    }

    /// The same caller with its token's fingerprint and its IP address, which its audit records
    /// then include. Either may be empty.
    pub fn connected_with(&self, fingerprint: &str, peer: &str) -> Caller {
        let source = CallerSource { fingerprint: fingerprint.to_string(), peer: peer.to_string() };
        Caller { source: Some(Arc::new(source)), ..self.clone() }
    }

    /// The fingerprint of its token; empty if it has none.
    pub fn fingerprint(&self) -> &str {
        self.requester().fingerprint
    }

    /// The IP address from which it connected; empty for an embedded database.
    pub fn peer(&self) -> &str {
        self.requester().peer
    }

    pub(crate) fn source(&self) -> Option<&Arc<CallerSource>> {
        self.source.as_ref()
    }

    pub(crate) fn requester(&self) -> Requester<'_> {
        Requester::new(self.origin(), self.source.as_deref())
    }

    /// The same caller, who may then read and write events only on behalf of a person.
    pub fn requiring_actor(&self, requires_actor: bool) -> Caller {
        Caller { requires_actor, ..self.clone() }
    }

    /// Whether it must act for a person to read or write events.
    pub fn requires_actor(&self) -> bool {
        self.requires_actor
    }

    /// The same caller with or without the token flag `allow_removal`.
    pub fn allowing_removal(&self, allows_removal: bool) -> Caller {
        Caller { allows_removal, ..self.clone() }
    }

    /// Whether it has the token flag `allow_removal`.
    pub fn allows_removal(&self) -> bool {
        self.allows_removal
    }

    /// The same caller with its role narrowed by grants; `None` leaves it unchanged.
    pub fn restricted_to(&self, grants: Option<Grants>) -> Caller {
        match grants {
            Some(_) => Caller { grants, role: self.role(), admin_of_all: false, ..self.clone() },
            None => self.clone(),
        }
    }

    /// `None` if its role applies to every stream.
    pub fn grants(&self) -> Option<&Grants> {
        self.grants.as_ref()
    }

    /// The same caller as an authenticated person, who is recorded with every request and cannot
    /// act for anybody else. Fails as [`Actor::check`] does.
    pub fn authenticated_as(&self, user: &str) -> Result<Arc<Caller>, Error> {
        let actor = Arc::new(Actor { user: user.to_string(), purpose: String::new() });
        Arc::new(Caller { is_person: true, ..self.clone() }).acting_for(actor)
    }

    /// The same caller on behalf of a person. Fails as [`Actor::check`] does, and with
    /// PERMISSION_DENIED if the caller is another person.
    pub fn acting_for(self: &Arc<Caller>, actor: Arc<Actor>) -> Result<Arc<Caller>, Error> {
        actor.check()?;
        if let Some(person) = self.actor().filter(|a| self.is_person && a.user != actor.user) {
            let detail = format!(
                "the token belongs to {:?}, who cannot act for {:?}; pass the holder's own name to \
                 acting_for",
                person.user, actor.user
            );
            return Err(Error::new(ErrorCode::PermissionDenied, detail));
        }
        let acting = Some((actor, self.connection().clone()));
        Ok(Arc::new(Caller { acting, ..Caller::clone(self) }))
    }

    /// The person for whom it claims to act.
    pub fn actor(&self) -> Option<&Arc<Actor>> {
        self.acting.as_ref().map(|(actor, _)| actor)
    }

    /// The caller that all requests of its connection share.
    pub(crate) fn connection(self: &Arc<Caller>) -> &Arc<Caller> {
        self.acting.as_ref().map_or(self, |(_, connection)| connection)
    }

    /// What is recorded with its events.
    pub(crate) fn origin(&self) -> Origin<'_> {
        Origin::new(&self.principal, self.actor().map(|actor| &**actor))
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
