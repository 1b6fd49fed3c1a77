//! The operations `clock_status` and `confirm_clock`.

use std::sync::Arc;

use kimberlite_value::ParsedTime;
use kimberlite_wire::{
    ClockStatusResponse, ConfirmClockRequest, ConfirmClockResponse, Error, ErrorCode, Operation,
    Response,
};

use crate::audit::AdminAct;
use crate::caller::Caller;
use crate::clock::{ClockReading, HOUR_NS, format_seconds};
use crate::queue::{Deadline, RemovalChange};
use crate::removal::expire::resume;
use crate::removal::removal_path::RemovalPath;
use crate::removal::stalled::STALLED;
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};

pub(crate) fn clock_status(path: &RemovalPath, caller: &Caller) -> OperationResult {
    path.reads.check(caller, Operation::ClockStatus)?;
    let clock = path.read_clock();
    let mut reasons = Vec::from_iter(path.suspension(caller.tenant_id()).map(|s| s.to_string()));
    if path.stalled_tenants().contains(&caller.tenant_id()) {
        reasons.push(STALLED.into());
    }
    Ok(TaggedResponse::new(Response::ClockStatus(ClockStatusResponse {
        clock_ns: clock.wall_ns,
        log_ns: clock.log_ns,
        warning: clock.warning().unwrap_or_default(),
        suspension: reasons.join("; also, "),
    })))
}

pub(crate) async fn confirm_clock(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: ConfirmClockRequest,
    deadline: Deadline,
) -> OperationResult {
    path.reads.check(&caller, Operation::ConfirmClock)?;
    let task = Task::new(path.clone(), caller.clone(), deadline);
    // Only the leader's clock matters, and only a leader can commit this.
    task.commit(RemovalChange::Begin).await?;
    let clock = path.read_clock();
    check_date(&request.date, &clock)?;
    let accepted_jump = clock.check().is_err();
    if accepted_jump {
        caller.check_admin_of_all(Operation::ConfirmClock)?;
        accept_jump(&path, &caller, &clock).await?;
    }
    let time = path.rules_at(caller.tenant_id(), &clock, clock.wall_ns).time;
    let confirmed_ns = (!time.gaps.is_empty()).then_some(clock.wall_ns);
    let mut resumed = time.suspension.is_some();
    if resumed || confirmed_ns.is_some() {
        let result = match caller.check_removal(Operation::ConfirmClock) {
            Ok(()) => resume(&task, confirmed_ns).await,
            denied => denied,
        };
        // Ending an outage must not require the right to remove events.
        match result {
            Err(error) if accepted_jump && error.code == ErrorCode::PermissionDenied => {
                resumed = false
            }
            result => result?,
        }
    }
    Ok(TaggedResponse::new(Response::ConfirmClock(ConfirmClockResponse { accepted_jump, resumed })))
}

/// The clock must show the date in some time zone, from UTC-12 to UTC+14.
fn check_date(date: &str, clock: &ClockReading) -> Result<(), Error> {
    let Some(day) = ParsedTime::parse(date.as_bytes()).filter(|time| time.is_date()) else {
        return Err(Error::invalid("date is not valid; give today's date as YYYY-MM-DD"));
    };
    let midnight = (day.seconds() / 3_600) as i64;
    if (-14..24 + 12).contains(&((clock.wall_ns / HOUR_NS).cast_signed() - midnight)) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "date is {date}, but the database's clock shows {}; correct the one that is wrong",
        format_seconds(clock.wall_ns)
    )))
}

async fn accept_jump(path: &RemovalPath, by: &Caller, clock: &ClockReading) -> Result<(), Error> {
    let Some(ahead_s) = path.clock.confirm(clock) else { return Ok(()) };
    let record = AdminAct::ClockConfirmed(ahead_s).record(by.requester(), "");
    let tenant_ids = path.reads.applied.catalogue().tenant_ids();
    let queue = |tenant_id| path.reads.audit.write(tenant_id, record.clone(), false);
    for written in Vec::from_iter(tenant_ids.into_iter().map(queue)) {
        if let Err(error) = written.await
            && error.code != ErrorCode::TenantNotFound
        {
            return Err(error);
        }
    }
    Ok(())
}
