//! Names of the released version that have been replaced. Programs that use them keep working.

use std::sync::Arc;

use kimberlite_wire::Role;

use crate::caller::Caller;
use crate::engine::Engine;
use crate::may_block::MayBlock;
use crate::untagged::EngineResponse;

/// The response to one request.
#[deprecated(note = "use `EngineResponse`")]
pub type Answer = EngineResponse;

/// An authenticated caller.
#[deprecated(note = "use `Caller`")]
pub type Session = Caller;

/// Lets [`Engine::handle`] block this thread while `run` runs.
#[deprecated(note = "use `Engine::handle_blocking`")]
pub fn blocking<T>(run: impl FnOnce() -> T) -> T {
    let _mark = MayBlock::set();
    run()
}

impl Engine {
    /// A caller whom the backend has authenticated.
    #[deprecated(note = "use `Engine::caller`")]
    pub fn session(
        &self,
        principal: &str,
        tenant_id: u64,
        role: Role,
        admin_of_all: bool,
    ) -> Arc<Caller> {
        self.caller(principal, tenant_id, role, admin_of_all)
    }
}
