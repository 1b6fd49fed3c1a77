//! Runs the members of a cluster as processes on this machine.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use kimberlite_client::{CallOptions, Config, blocking};

use crate::context::{BenchContext, remove};
use crate::server::{Server, TOKEN};
use crate::{Failure, delay};

const MEMBERS: usize = 3;
const POLL: Duration = Duration::from_millis(50);
/// The time limit for members to catch up, with a large log too.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1_200);

/// How a cluster is started.
#[derive(Default)]
pub struct ClusterSetup<'a> {
    pub members: usize,
    /// The round trip of the links.
    pub round_trip: Duration,
    /// The directory that the first member takes over.
    pub database: Option<&'a Path>,
    /// Further sections of each member's configuration.
    pub settings: &'a str,
    /// Further flags of each member's command line.
    pub flags: &'static [&'static str],
    /// Counts the bytes that cross the links.
    pub link_bytes: Option<Arc<AtomicU64>>,
}

/// Members, and room for one more; dropping it kills them.
pub struct Cluster {
    folder: PathBuf,
    built: PathBuf,
    settings: String,
    flags: &'static [&'static str],
    /// For each member and then the spare: where the others reach it, and where it listens.
    links: Vec<(String, String)>,
    pub members: Vec<Server>,
}

impl Cluster {
    /// Starts three members whose links have this round trip.
    pub fn start(context: &BenchContext, round_trip: Duration) -> Result<Cluster, Failure> {
        let setup = ClusterSetup { members: MEMBERS, round_trip, ..Default::default() };
        Cluster::start_with(context, setup)
    }

    /// Starts the members and waits until all of them vote.
    pub fn start_with(context: &BenchContext, setup: ClusterSetup<'_>) -> Result<Cluster, Failure> {
        let ClusterSetup { members, round_trip, database, settings, flags, link_bytes } = setup;
        let folder = context.path(&format!("cluster-{}", round_trip.as_micros()));
        remove(&folder)?;
        std::fs::create_dir_all(folder.join("0"))?;
        if let Some(database) = database {
            std::fs::rename(database, folder.join("0/data"))?;
        }
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()])?;
        std::fs::write(folder.join("member.pem"), identity.cert.pem())?;
        std::fs::write(folder.join("member.key"), identity.signing_key.serialize_pem())?;
        // Held together, so that no port is given twice.
        let free = (0..=members).map(|_| TcpListener::bind("127.0.0.1:0"));
        let free = free.collect::<Result<Vec<_>, _>>()?;
        let mut links = Vec::new();
        for listener in &free {
            let listen = listener.local_addr()?;
            let address = match link_bytes.clone() {
                None if round_trip.is_zero() => listen,
                passed => delay::proxy(listen, round_trip, passed.unwrap_or_default())?,
            };
            links.push((address.to_string(), listen.to_string()));
        }
        drop(free);
        let (built, settings) = (context.arguments.built.clone(), settings.to_owned());
        let mut cluster = Cluster { folder, built, settings, flags, links, members: Vec::new() };
        // Each waits for the others before it listens for clients.
        cluster.members = std::thread::scope(|scope| {
            let cluster = &cluster;
            let start = |number| {
                scope.spawn(move || cluster.start_member(number).map_err(|e| e.to_string()))
            };
            let starting: Vec<_> = (0..members).map(start).collect();
            starting
                .into_iter()
                .map(|member| member.join().expect("starts"))
                .collect::<Result<_, _>>()
        })?;
        cluster.wait_for_voters(members)?;
        Ok(cluster)
    }

    fn spare(&self) -> usize {
        self.links.len() - 1
    }

    fn start_member(&self, number: usize) -> Result<Server, Failure> {
        let members: Vec<&String> =
            self.links[..self.spare()].iter().map(|(address, _)| address).collect();
        let (address, listen) = &self.links[number];
        let file = self.folder.join(format!("{number}.toml"));
        let config = format!(
            "[cluster]\nmembers = {members:?}\naddress = {address:?}\nlisten = {listen:?}\n\
             certificate_file = \"member.pem\"\nkey_file = \"member.key\"\nca_file = \"member.pem\"\n"
        );
        std::fs::write(&file, config + &self.settings)?;
        let file = file.to_string_lossy();
        let mut flags = vec!["--config", &*file];
        flags.extend_from_slice(self.flags);
        Server::start(&self.built, &self.folder.join(number.to_string()), &flags)
    }

    /// Starts one more server; returns its address for the other members.
    pub fn start_spare(&mut self) -> Result<String, Failure> {
        self.members.push(self.start_member(self.spare())?);
        Ok(self.links[self.spare()].0.clone())
    }

    /// A client that knows all members.
    pub fn client(&self) -> Result<blocking::Client, Failure> {
        let addresses = self.members.iter().map(|member| &member.address);
        Ok(blocking::Client::connect(Config::new(addresses).tenant(1).token(TOKEN))?)
    }

    /// Waits until this many members vote.
    pub fn wait_for_voters(&self, count: usize) -> Result<(), Failure> {
        let started = Instant::now();
        while !self.client().is_ok_and(|client| voters(&client) == count) {
            if started.elapsed() > JOIN_TIMEOUT {
                return Err(
                    format!("the cluster in {} does not form", self.folder.display()).into()
                );
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Kills the members and removes their folders.
    pub fn remove(mut self) -> Result<(), Failure> {
        self.members.clear();
        remove(&self.folder)
    }
}

/// How many members vote; 0 if the cluster does not say.
fn voters(client: &blocking::Client) -> usize {
    let status = client.cluster_status(&CallOptions::default());
    status.map_or(0, |status| status.members.iter().filter(|member| member.is_voter).count())
}
