//! Moves a tenant from a running database, the source, into a new directory.
//!
//! It keeps no progress of its own. The two ledgers say which steps have been taken, and taking one
//! again changes nothing, so a repeated call continues wherever the last one ended.

use std::path::Path;
use std::sync::Arc;

use kimberlite::core::move_step;
use kimberlite::{CallOptions, Client};
use kimberlite_crypto::KeySource;
use kimberlite_engine::{Engine, LOCAL_PRINCIPAL, SystemClock, has_database_files};
use kimberlite_log::{FsDisk, Lineage};
use kimberlite_proof::{Checkpoint, Move, MoveStep, Signer};
use kimberlite_wire::{
    Error, ErrorCode, MoveAction, MoveEndAction, MoveTenantRequest, MoveTenantResponse, Request,
    Response, Role, Tagged, Tags, tag,
};

use super::history::RestorePoint;
use super::staging::log_name;
use super::writer::RestoreWriter;
use crate::blocking::blocking;
use crate::directory::{DataDirectory, check_outside_database, inspect};
use crate::encryption::Encryption;
use crate::identity::{directory_instance, full_location};
use crate::layout::{LogId, hex};
use crate::source::Source;

/// The settings of [`move_tenant`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MoveOptions {
    /// The tenant. The client must be connected to another, whose trail records the steps.
    pub tenant_id: u64,
    /// The client addresses of the new database, separated by commas.
    pub addresses: String,
    /// The keys with which the new database signs checkpoints.
    pub signing_keys: KeySource,
    /// The encryption of the new database. It must be specified if the source is encrypted.
    pub encryption: Encryption,
    /// The stage after which to return.
    pub stop_after: MoveStage,
}

impl MoveOptions {
    /// The settings of a complete move.
    pub fn new(tenant_id: u64, addresses: &str, signing_keys: KeySource) -> MoveOptions {
        let (addresses, encryption) = (addresses.to_string(), Encryption::Unspecified);
        MoveOptions {
            tenant_id,
            addresses,
            signing_keys,
            encryption,
            stop_after: MoveStage::Activated,
        }
    }
}

/// The stages of a move, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveStage {
    /// The copy has caught up with the source.
    Copied,
    /// The source rejects the tenant's reads and writes.
    Frozen,
    /// The directory has all of the tenant, and is frozen too.
    Verified,
    /// The source has given the tenant to the directory, so the move cannot be cancelled.
    Released,
    /// The directory is writable and closed, so its server can start.
    Activated,
}

/// What [`move_tenant`] reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveProgress {
    /// The copy has reached this position, and the source that one.
    Copying(u64, u64),
    /// A stage is complete.
    Reached(MoveStage),
}

/// What a database knows of a tenant's move.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MoveState {
    /// The newest record; `None` if the tenant has never been frozen.
    pub record: Option<Move>,
    /// Whether the tenant was deleted.
    pub is_deleted: bool,
    /// The copies of the tenant for which its erasure requests in this database wait.
    pub copies: Vec<String>,
}

impl MoveState {
    /// The step of the newest record.
    pub fn step(&self) -> Option<MoveStep> {
        self.record.as_ref().map(|record| record.step)
    }
}

/// The state of a tenant's move.
pub async fn describe_move(client: &Client, tenant_id: u64) -> Result<MoveState, Error> {
    ask(client, request(tenant_id, MoveAction::Describe)).await
}

/// Ends a tenant's freeze, if it has one. TENANT_MOVED if it has been released.
pub async fn cancel_move(client: &Client, tenant_id: u64) -> Result<MoveState, Error> {
    ask(client, request(tenant_id, MoveAction::Cancel)).await
}

/// States that one of a tenant's [copies](MoveState::copies) has been deleted, so that erasure
/// requests stop waiting for it. That is audited. The name may omit its `#ID` if it is unique, and
/// an unknown name changes nothing.
///
/// OFFSET_MISMATCH if this machine still has that copy; STORAGE if its directory is unreadable.
pub async fn forget_copy(client: &Client, tenant_id: u64, name: &str) -> Result<MoveState, Error> {
    let mut named = describe_move(client, tenant_id).await?.copies;
    named.retain(|it| it == name || it.rsplit_once('#').is_some_and(|(path, _)| path == name));
    // The database rejects an ambiguous name.
    if let Ok([copy]) = <[String; 1]>::try_from(named) {
        blocking(move || check_deleted(&copy, tenant_id)).await?;
    }
    let action = MoveEndAction::Forget.number();
    let body = MoveTenantRequest { tenant_id, action, ..MoveTenantRequest::default() };
    send(client, Tagged { body, tags: Tags::default() }.with(tag::COPIES, vec![name.to_string()]))
        .await
}

/// Recognizes a copy by its log id, because another database may have taken its path.
fn check_deleted(copy: &str, tenant_id: u64) -> Result<(), Error> {
    let (path, id) = copy.split_at(copy.rfind('#').unwrap_or(0));
    if !Path::new(path).is_absolute() {
        return Ok(());
    }
    let is_copy = |directory: &Path| {
        let lineage = Lineage::read(&FsDisk::new(directory))?;
        Ok::<_, Error>(lineage.map(|lineage| copy_id(&lineage.file_id) == id))
    };
    let staging = format!("{path}.restoring");
    let unfinished = Path::new(&staging).join(log_name(Some(tenant_id)));
    // Release 0.1.1 recorded the id only in a complete copy.
    let remaining = if is_copy(&unfinished)?.unwrap_or_else(|| has_database_files(&unfinished)) {
        &staging
    } else if is_copy(Path::new(path))? == Some(true) {
        path
    } else {
        return Ok(());
    };
    let detail = format!(
        "the copy {copy} was not forgotten, because {remaining:?} still has its events. Delete \
         that directory first, unless the move has activated it"
    );
    Err(Error::new(ErrorCode::OffsetMismatch, detail))
}

/// Copies a tenant into a new directory while it is in use, freezes it for the remainder, and makes
/// the directory writable in its place. Returns the last stage. After an error or a cancellation,
/// the tenant may be frozen: call this again, or [`cancel_move`].
///
/// The source keeps the tenant's events until [`finish_move`](super::finish_move). If a hold or a
/// retention period protects any, the source's configuration must list the successor.
///
/// The client must be an admin of all tenants with `allow_removal`, and the source must have a
/// signing key. OFFSET_MISMATCH if the directory has anything but this move's copy.
pub async fn move_tenant(
    client: &Client,
    folder: &Path,
    options: &MoveOptions,
    progress: &mut dyn FnMut(MoveProgress),
) -> Result<MoveStage, Error> {
    let (tenant_id, private_keys) = (options.tenant_id, options.signing_keys.read()?);
    let signers = Signer::parse_list(&private_keys)?;
    let keys = Vec::from_iter(signers.iter().map(|signer| signer.public_key().to_string()));
    let directory = DataDirectory { path: folder.into(), keys: options.encryption.keys().cloned() };
    let mut mover = Mover { client, directory, options, successor_key: keys.join("\n"), progress };
    let state = describe_move(client, tenant_id).await?;
    let is_released = state.step() == Some(MoveStep::Released);
    let freeze = state.record.as_ref().filter(|record| record.is_frozen());
    if let Some(freeze) = freeze.filter(|freeze| freeze.addresses != options.addresses) {
        let advice = if is_released { "which can no longer change" } else { "or cancel it" };
        return Err(Error::invalid(format!(
            "tenant {tenant_id} is frozen for a move to {}; give those addresses, {advice}",
            freeze.addresses
        )));
    }
    if !is_released {
        check_outside_database(folder.parent().unwrap_or(folder))?;
        mover.check(Vec::new(), false).await?;
    }
    let mut stage = match has_database_files(folder) {
        true => mover.stage_of_copy(state).await?,
        false if !is_released => mover.copy().await?,
        false if state.is_deleted => {
            let detail = format!(
                "tenant {tenant_id} has moved and is deleted here, but {folder:?} has no database. \
                 If the new database is lost and has no backup, use a backup of this one from \
                 before the deletion, and {}",
                restore_advice(tenant_id, &state)
            );
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
        false => {
            let detail = format!(
                "tenant {tenant_id} was released to a copy, but {folder:?} has none. If that copy \
                 is in use, finish the move (`kimberlite tenants finish-move`). If it is lost, \
                 back up this database and {}",
                restore_advice(tenant_id, &state)
            );
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
    };
    if stage == MoveStage::Verified && stage < options.stop_after {
        stage = mover.hand_over(&private_keys).await?;
    }
    Ok(stage)
}

struct Mover<'a> {
    client: &'a Client,
    directory: DataDirectory,
    options: &'a MoveOptions,
    successor_key: String,
    progress: &'a mut dyn FnMut(MoveProgress),
}

impl Mover<'_> {
    fn reach(&mut self, stage: MoveStage) -> MoveStage {
        (self.progress)(MoveProgress::Reached(stage));
        stage
    }

    fn freeze_request(&self, action: MoveAction) -> MoveTenantRequest {
        let (addresses, successor_key) =
            (self.options.addresses.clone(), self.successor_key.clone());
        MoveTenantRequest { addresses, successor_key, ..request(self.options.tenant_id, action) }
    }

    /// Fails if the freeze would, and tells the source which copies are about to get events.
    /// Returns all that it knows.
    async fn check(&self, copies: Vec<String>, are_empty: bool) -> Result<Vec<String>, Error> {
        let (body, tags) = (self.freeze_request(MoveAction::Check), Tags::default());
        let mut check = Tagged { body, tags }.with(tag::COPIES_ARE_EMPTY, are_empty);
        // An empty list must be sent too, because a missing one stands for an unnamed copy.
        check.tags.set(tag::COPIES, copies);
        Ok(send(self.client, check).await?.copies)
    }

    /// Examines the directory without locking it, because its server may be running.
    async fn stage_of_copy(&mut self, source: MoveState) -> Result<MoveStage, Error> {
        let (directory, tenant_id) = (self.directory.clone(), self.options.tenant_id);
        let copy = blocking(move || Ok(inspect(directory.disk()?)?.last_move(tenant_id))).await?;
        let advice = restore_advice(tenant_id, &source);
        let freeze = source.record.filter(Move::is_frozen);
        let copy = copy.filter(|copy| freeze.is_some_and(|freeze| copy.has_freeze_of(&freeze)));
        match copy.map(|copy| copy.step) {
            // The deletion follows an activation, so this is a duplicate of the active directory.
            Some(MoveStep::Frozen) if source.is_deleted => {
                let detail = format!(
                    "the move has finished with another copy of {:?}; delete this one. If the \
                     other is lost and has no backup, back up this one and {advice}",
                    self.directory.path
                );
                Err(Error::new(ErrorCode::OffsetMismatch, detail))
            }
            Some(MoveStep::Frozen) => Ok(self.reach(MoveStage::Verified)),
            Some(MoveStep::Activated) => Ok(self.reach(MoveStage::Activated)),
            _ => {
                let detail = format!(
                    "{:?} has another database, or the copy of a cancelled move; use a new directory",
                    self.directory.path
                );
                Err(Error::new(ErrorCode::OffsetMismatch, detail))
            }
        }
    }

    /// The stages up to [`MoveStage::Verified`].
    async fn copy(&mut self) -> Result<MoveStage, Error> {
        let MoveOptions { tenant_id, stop_after, ref encryption, .. } = *self.options;
        let source = &mut Source::server(self.client.clone()).await?;
        if source.is_encrypted() && matches!(encryption, Encryption::Unspecified) {
            let detail = "the database is encrypted; give the new one a key (--new-data-key-file), \
                          or choose plaintext (--plaintext)";
            return Err(Error::invalid(detail));
        }
        let (DataDirectory { path, keys }, latest) = (&self.directory, RestorePoint::Latest);
        let mut writer =
            RestoreWriter::open(path, keys.as_ref(), source, latest, Some(tenant_id)).await?;
        writer = blocking(move || writer.record_id().map(|()| writer)).await?;
        let name = |log_id| full_location(&path.to_string_lossy()) + &copy_id(&log_id);
        let listed =
            self.check(vec![name(writer.log_id())], writer.history.position() == 0).await?;
        if let Some(replaced) = writer.replaced_log_id().map(name).filter(|it| listed.contains(it))
        {
            forget_copy(self.client, tenant_id, &replaced).await?;
        }
        // Whatever grows with the tenant's size must end before the freeze.
        writer = self.catch_up(writer, source).await?;
        writer.fetch_names(source).await?;
        writer = blocking(move || writer.settle().map(|()| writer)).await?;
        writer = self.catch_up(writer, source).await?;
        if self.reach(MoveStage::Copied) >= stop_after {
            return Ok(MoveStage::Copied);
        }
        let freeze = ask(self.client, self.freeze_request(MoveAction::Freeze)).await?.record;
        let freeze = freeze.filter(|record| record.step == MoveStep::Frozen).ok_or_else(|| {
            Error::new(ErrorCode::OffsetMismatch, "another command has cancelled the move")
        })?;
        if self.reach(MoveStage::Frozen) >= stop_after {
            return Ok(MoveStage::Frozen);
        }
        while writer.history.position() < freeze.position {
            writer = self.catch_up(writer, source).await?;
        }
        // This copies the audit record of the previous read.
        writer = self.catch_up(writer, source).await?;
        writer.fetch_names(source).await?;
        blocking(move || writer.finish_move(&freeze, tenant_id)).await?;
        Ok(self.reach(MoveStage::Verified))
    }

    /// Copies until one read reaches the source's end. Each read overlaps the previous write.
    async fn catch_up(
        &mut self,
        mut writer: RestoreWriter,
        source: &mut Source,
    ) -> Result<RestoreWriter, Error> {
        let mut batch = source.read(writer.history.position() + 1).await?;
        loop {
            let (end, entries) = (batch.position, batch.entries);
            let last = entries.last().map_or(end, |entry| entry.index);
            let written = blocking(move || writer.write_unchecked(&entries).map(|()| writer));
            let next = if last < end { Some(source.read(last + 1).await) } else { None };
            writer = written.await?;
            (self.progress)(MoveProgress::Copying(last, end));
            let Some(next) = next else { return Ok(writer) };
            batch = next?;
        }
    }

    /// Exchanges the signed checkpoints that release the source and activate the directory.
    async fn hand_over(&mut self, private_keys: &str) -> Result<MoveStage, Error> {
        let (directory, tenant_id) = (self.directory.clone(), self.options.tenant_id);
        let copy = blocking(move || directory.open_engine(Arc::new(SystemClock))).await?;
        copy.set_signing_keys(Signer::parse_list(private_keys)?);
        let sign = request(tenant_id, MoveAction::Sign);
        let signed = ask_copy(&copy, sign.clone(), Vec::new()).await?.checkpoint;
        // File-level duplicates share a log id, so the release also names the directory.
        let instance = format!("move-directory {}", directory_instance(&self.directory.path)?);
        let signers = Signer::parse_list(private_keys)?;
        let successor_checkpoint =
            Checkpoint::parse_unverified(&signed)?.sign_extended(&instance, &signers);
        let release =
            MoveTenantRequest { successor_checkpoint, ..request(tenant_id, MoveAction::Release) };
        // A repeated release keeps the first checkpoint, which other keys may have signed too.
        // The tag makes a server reject the step if it cannot finish a move.
        let release = Tagged { body: release, tags: Tags::default() };
        let release = release.with(tag::NEEDS_CONFIRMATION, true);
        let mut source = send(self.client, release).await?;
        let successor_checkpoint = source.record.clone().unwrap_or_default().successor_checkpoint;
        // A stored checkpoint of an earlier release may not name the directory.
        if ![instance, String::new()].contains(&Checkpoint::extension(&successor_checkpoint)?) {
            let detail = format!(
                "tenant {tenant_id} was released to a duplicate of {:?}; use that one, and delete \
                 this one. If the other is lost, back up the old database and {}",
                self.directory.path,
                restore_advice(tenant_id, &source)
            );
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
        if self.reach(MoveStage::Released) >= self.options.stop_after {
            return Ok(MoveStage::Released);
        }
        let activate = MoveTenantRequest {
            successor_checkpoint,
            source_checkpoint: sign_with(self.client, sign).await?,
            ..request(tenant_id, MoveAction::Activate)
        };
        source.copies.retain(|name| !name.ends_with(&copy_id(&copy.log_id())));
        ask_copy(&copy, activate, source.copies).await?;
        blocking(move || {
            copy.close();
            copy.close_error().map_or(Ok(()), Err)
        })
        .await?;
        Ok(self.reach(MoveStage::Activated))
    }
}

/// How to get a writable copy of the tenant as it was before its freeze.
fn restore_advice(tenant_id: u64, state: &MoveState) -> String {
    let position = state.record.as_ref().map_or(0, |record| record.position.saturating_sub(1));
    format!("restore with --tenant {tenant_id} --at-position {position}")
}

/// The end of a copy's name, which tells directories at the same path apart.
fn copy_id(log_id: &LogId) -> String {
    format!("#{}", &hex(log_id)[..8])
}

fn request(tenant_id: u64, action: MoveAction) -> MoveTenantRequest {
    MoveTenantRequest { tenant_id, action: action.number(), ..MoveTenantRequest::default() }
}

pub(super) async fn ask(client: &Client, body: MoveTenantRequest) -> Result<MoveState, Error> {
    send(client, Tagged { body, tags: Tags::default() }).await
}

async fn exchange(
    client: &Client,
    mut request: Tagged<MoveTenantRequest>,
) -> Result<Tagged<MoveTenantResponse>, Error> {
    if MoveEndAction::from_number(request.body.action).is_some() {
        request.tags.set(tag::NEEDS_CONFIRMATION, true);
    }
    move_step(client.as_core(), request, &CallOptions::default()).await
}

async fn send(client: &Client, request: Tagged<MoveTenantRequest>) -> Result<MoveState, Error> {
    let Tagged { body, tags } = exchange(client, request).await?;
    let (record, copies) = (Move::decode(&body.record)?, tags.or_default(tag::COPIES));
    Ok(MoveState { record, is_deleted: body.is_deleted, copies })
}

/// Returns the checkpoint that a database signs for a step.
pub(super) async fn sign_with(client: &Client, step: MoveTenantRequest) -> Result<String, Error> {
    Ok(exchange(client, Tagged { body: step, tags: Tags::default() }).await?.body.checkpoint)
}

async fn ask_copy(
    copy: &Engine,
    request: MoveTenantRequest,
    copies: Vec<String>,
) -> Result<MoveTenantResponse, Error> {
    let caller = copy.caller(LOCAL_PRINCIPAL, request.tenant_id, Role::Admin, true);
    let request = Tagged::from(Request::MoveTenant(request)).with(tag::COPIES, copies);
    match copy.execute(&caller, request, Default::default(), None, false).await?.body {
        Response::MoveTenant(response) => Ok(response),
        _ => Err(Error::new(ErrorCode::Internal, "move_tenant got another operation's response")),
    }
}
