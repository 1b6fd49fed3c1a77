//! Moves and restores of one tenant, between real servers.

mod copies;
mod ends;
mod evidence;
mod index_copies;
mod model;
mod monitoring;
mod moves;
mod restores;

use kimberlite::blocking::Client;
use kimberlite::{
    Config, DataClass, EraseSubjectOptions, Error, ErrorCode, NewEvent, Role, StreamId,
};
use kimberlite_backup::*;
use kimberlite_crypto::KeySource;
use kimberlite_proof::Signer;
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};

use crate::common::*;

/// The tenant that moves. Tenant 1 stays.
const MOVING: u64 = 7;
/// Each is a token and its name.
const WRITERS: [&str; 3] = ["operator", "shared-service", "stranger-writer"];

/// The old database `db`, its signing key `db.key`, and the key `new.key` of the new one.
struct Site {
    server: Option<Server>,
    place: Place,
    /// The address that a move records.
    address: String,
    /// The `[[successor]]` sections of the old database.
    successors: String,
}

fn key_file(name: &str) -> String {
    Signer::key_file(name, &[name.len() as u8; 32]).unwrap()
}

fn public_key(name: &str) -> String {
    Signer::parse_list(&key_file(name)).unwrap()[0].public_key().to_string()
}

impl Site {
    fn new() -> Site {
        Site::at(kimberlite_testbed::reserve_address().unwrap())
    }

    /// `address` is the successor's.
    fn at(address: String) -> Site {
        let mut site =
            Site { server: None, place: Place::new(), address, successors: String::new() };
        for name in ["db", "new"] {
            std::fs::write(site.place.path(&format!("{name}.key")), key_file(name)).unwrap();
        }
        site.restart();
        site
    }

    fn restart(&mut self) {
        self.server = None;
        self.server = Some(self.serve("db"));
    }

    fn settings(&self, folder: &str) -> ServerConfig {
        let token = |name: &str| {
            // A tenant's audit trail lists the tokens that can access it.
            let tenants = Tenants::parse(if name.starts_with("stranger") { "1" } else { "*" });
            TokenConfig::new(name, Role::Admin, tenants.unwrap(), name).unwrap()
        };
        let mut settings =
            ServerConfig::development("unused").with_data_dir(self.place.path(folder));
        settings.tenants = if folder == "db" { vec![1, MOVING] } else { Vec::new() };
        settings.tokens = WRITERS.map(token).to_vec();
        if folder != "db" {
            settings.tokens.pop();
        }
        settings.removal.enabled = true;
        for token in &mut settings.tokens {
            token.allow_removal = true;
        }
        if folder == "db" {
            settings.successors = ServerConfig::from_toml(&self.successors).unwrap().successors;
        }
        settings.signing.key_file =
            self.place.path(if folder == "db" { "db.key" } else { "new.key" });
        settings
    }

    fn serve(&self, folder: &str) -> Server {
        Server::start(self.settings(folder)).unwrap()
    }

    fn serve_at_address(&self, folder: &str) -> Server {
        let mut settings = self.settings(folder);
        settings.listen = vec![self.address.clone()];
        Server::start(settings).unwrap()
    }

    /// Reloads the old database with one successor.
    fn list(&mut self, tenant_id: u64, address: &str, key: &str) {
        let key = public_key(key);
        self.successors = format!(
            "[[successor]]\ntenant = {tenant_id}\naddresses = [{address:?}]\npublic_keys = [{key:?}]"
        );
        assert_eq!(self.old().reload(&self.settings("db")), Ok(Vec::new()));
    }

    fn listed(mut self) -> Site {
        self.list(MOVING, &self.address.clone(), "new");
        self
    }

    /// Compacts after the first attempt, so that one more can finish.
    fn finish(&self) -> Result<bool, Error> {
        // Only a successor that is not running may time out, however busy the machine is.
        let timeout_ms =
            if std::net::TcpStream::connect(&self.address).is_ok() { 30_000 } else { 300 };
        let config = Config::new(["unused:1"]).token("operator").connect_timeout_ms(timeout_ms);
        let (source, successor) = (self.client(1).to_async(), MemberAccess { config, actor: None });
        let finished = block_on(finish_move(&source, MOVING, &successor, None))?;
        self.old().engine().compact_now().map(|()| finished)
    }

    /// Starts the successor in a directory just long enough to end the move.
    fn finish_with(&self, folder: &str) {
        let _successor = self.serve_at_address(folder);
        self.finish().unwrap();
    }

    /// Whether any file of the old database has this text, after a compaction.
    fn keeps(&self, text: &str) -> bool {
        self.old().engine().compact_now().unwrap();
        contains(&self.place.path("db"), text)
    }

    fn old(&self) -> &Server {
        self.server.as_ref().unwrap()
    }

    fn client(&self, tenant_id: u64) -> Client {
        connect(self.old(), tenant_id, "operator").unwrap()
    }

    fn options(&self, stop_after: MoveStage) -> MoveOptions {
        let key = KeySource::File(self.place.path("new.key"));
        let mut options = MoveOptions::new(MOVING, &self.address, key);
        options.stop_after = stop_after;
        options
    }

    fn move_to(&self, folder: &str, stop_after: MoveStage) -> Result<MoveStage, Error> {
        let (client, options) = (self.client(1).to_async(), self.options(stop_after));
        block_on(move_tenant(&client, &self.place.path(folder), &options, &mut |_| {}))
    }

    fn cancel(&self) -> Result<MoveState, Error> {
        block_on(cancel_move(&self.client(1).to_async(), MOVING))
    }

    fn restore(
        &self,
        folder: &str,
        point: RestorePoint,
        tenant_id: Option<u64>,
    ) -> Result<RestoreOutcome, Error> {
        let (mut options, folder) = (RestoreOptions::default(), self.place.path(folder));
        options.tenant_id = tenant_id;
        block_on(restore_with(&self.place.store(), &folder, point, &options, &mut |_, _| {}))
    }
}

fn connect(server: &Server, tenant_id: u64, token: &str) -> Result<Client, Error> {
    Client::connect(Config::new([server.local_addr().to_string()]).tenant(tenant_id).token(token))
}

fn visits(client: &Client) -> Result<StreamId, Error> {
    client.create_stream("visits", DataClass::Phi)
}

/// Appends the event `secret-SUBJECT`, and returns its position.
fn visit(client: &Client, subject: &str) -> Result<u64, Error> {
    let event = NewEvent::new(format!("secret-{subject}")).subject(subject);
    Ok(client.append(visits(client)?, [event])?.position)
}

fn erase(client: &Client, subject: &str) -> Result<(), Error> {
    client
        .erase_subject(&format!("r-{subject}"), subject, &EraseSubjectOptions::default())
        .map(drop)
}

/// The subjects of `visits`, with `-` for an erased event.
fn subjects(client: &Client) -> Vec<String> {
    let rows: Vec<(String,)> =
        client.query_as("SELECT coalesce(subject, '-') FROM visits", ()).unwrap();
    rows.into_iter().map(|(subject,)| subject).collect()
}

/// Signs the erasure of a subject, after doing all that only this database can do for it.
fn attest(server: &Server, subject: &str) -> Result<(), Error> {
    let client = connect(server, MOVING, "operator")?;
    block_on(forget(&client.to_async(), "unlisted-backups", |_| None))?;
    server.engine().compact_now()?;
    let sql = "SELECT id FROM _attestations WHERE erasure = ?";
    client.query(sql, (format!("r-{subject}"),)).map(drop)
}

fn copies(server: &Server) -> Vec<String> {
    let client = connect(server, server.engine().tenant_ids()[0], "operator").unwrap();
    block_on(describe_move(&client.to_async(), MOVING)).unwrap().copies
}

fn forget_a_copy(server: &Server, name: &str) -> Result<MoveState, Error> {
    let client = connect(server, server.engine().tenant_ids()[0], "operator")?;
    block_on(forget_copy(&client.to_async(), MOVING, name))
}

#[track_caller]
fn assert_moved<T>(result: Result<T, Error>) {
    assert_refused(result, ErrorCode::TenantMoved, " to 127.");
}
