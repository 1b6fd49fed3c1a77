//! The operation `set_view`. Compiling is too slow for the committer, so a change is validated on
//! the pool, and again if another change is committed first.

use std::sync::Arc;
use std::time::Instant;

use kimberlite_sql::quote;
use kimberlite_wire::{Error, ErrorCode, Operation, SetViewRequest, limit};

use super::query_path::QueryPath;
use crate::caller::Caller;
use crate::commit::name_taken;
use crate::queue::{Deadline, WriteOperation};
use crate::read::{AsOf, TenantSnapshot};
use crate::response::{OperationResult, TaggedResponse};
use crate::sql::{PreparedStatement, prepare};
use crate::state::{View, Views, stream_names};

pub(crate) async fn set_view(
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    request: SetViewRequest,
    mut deadline: Deadline,
) -> OperationResult {
    queries.reads.check(&caller, Operation::SetView)?;
    stream_names::check(&request.name)?;
    let bytes = (request.sql.len() + request.columns.len()) as u64;
    if bytes > limit::VIEW_BYTES {
        let what = "the length of sql and columns in bytes";
        return Err(Error::limit(what, bytes, limit::VIEW_BYTES));
    }
    let (started, reads) = (Instant::now(), &queries.reads);
    loop {
        let validator = Validator { queries: queries.clone(), caller: caller.clone(), started };
        let request = request.clone();
        let view = reads.on_pool(&caller, move |_| validator.validate(request));
        let view = Box::new(deadline.bound("validating the view", view).await?);
        let change = WriteOperation::SetView { caller: caller.clone(), view };
        if let Some(body) = queries.writes.run_on_commit_thread(change, deadline.at()).await?? {
            return Ok(TaggedResponse::new(body));
        }
    }
}

struct Validator {
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    /// All statements together get the time limit of one query.
    started: Instant,
}

impl Validator {
    fn validate(&self, request: SetViewRequest) -> Result<View, Error> {
        let SetViewRequest { name, sql, columns, replace } = request;
        let (before, is_stream) = {
            let catalogue = self.queries.reads.applied.catalogue();
            let tenant = catalogue.live(self.caller.tenant_id())?;
            (tenant.views.clone(), tenant.by_name(&name).is_some())
        };
        let (version, created_by) = (before.version + 1, self.caller.principal().to_string());
        let mut view = View { name, sql, columns, version, created_by, ..View::default() };
        match before.get(&view.name) {
            Some(old) if old.has_definition(&view) => return Ok(view),
            Some(old) if !replace => {
                let name = &old.name;
                let detail = format!("view {name:?} exists with another definition; set replace");
                return Err(Error::invalid(detail));
            }
            None if view.sql.is_empty() => return Ok(view),
            None if is_stream => return Err(name_taken("stream", &view.name)),
            None if before.all.len() as u64 >= limit::VIEWS_PER_TENANT => {
                let most = limit::VIEWS_PER_TENANT;
                return Err(Error::limit("the number of the tenant's views", most + 1, most));
            }
            _ => {}
        }
        let mut after = before.clone();
        Arc::make_mut(&mut after).set(view.clone());
        if !view.sql.is_empty() {
            // Only an error of the query itself has its position in the caller's text.
            let statement = self.select_from(&after, &view).map_err(|error| {
                let own = self.compile(&before, &view.sql).err();
                own.filter(|own| own.code == ErrorCode::QuerySyntax).unwrap_or(error)
            })?;
            view.reads = statement.view_reads().to_vec();
        }
        let is_changed = |name: &str| name.eq_ignore_ascii_case(&view.name);
        for user in before.all.iter().filter(|user| before.reads_any(user, &is_changed)) {
            self.check_user(&before, &after, user)?;
        }
        Ok(view)
    }

    /// A change must not break a view that works.
    fn check_user(
        &self,
        before: &Arc<Views>,
        after: &Arc<Views>,
        user: &View,
    ) -> Result<(), Error> {
        let Err(error) = self.select_from(after, user) else { return Ok(()) };
        match self.select_from(before, user) {
            Ok(_) => Err(Error::invalid(format!(
                "the change would break view {:?}, so replace or drop that first: {}",
                user.name, error.detail
            ))),
            Err(error) if matches!(error.code, ErrorCode::Timeout | ErrorCode::Overloaded) => {
                Err(error)
            }
            Err(_) => Ok(()),
        }
    }

    fn select_from(&self, views: &Arc<Views>, view: &View) -> Result<PreparedStatement, Error> {
        self.compile(views, &format!("SELECT * FROM {}", quote(&view.name)))
    }

    fn compile(&self, views: &Arc<Views>, sql: &str) -> Result<PreparedStatement, Error> {
        let Validator { queries, caller, started } = self;
        let position = queries.reads.applied.position();
        let mut snapshot = TenantSnapshot::new(&queries.reads, caller, position, AsOf::Now);
        snapshot.views = Some(views.clone());
        let left = queries.timeout().saturating_sub(started.elapsed());
        prepare(Arc::new(snapshot), sql, &[], &queries.limits(caller.tenant_id(), left))
    }
}
