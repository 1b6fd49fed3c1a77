//! Three real servers in this process that form a cluster.

use kimberlite_client::Config;
use kimberlite_client::blocking::Client;
use kimberlite_server::{ClusterConfig, Server, ServerConfig};
use kimberlite_testbed::{reserve_address, wait_for, wait_until, wait_until_free};
use tempfile::TempDir;

use super::{NONE, TOKEN};

/// A token with this name gets `allow_removal`.
pub const OFFICER: &str = "officer";

pub struct Cluster {
    pub servers: Vec<Option<Server>>,
    pub configs: Vec<ServerConfig>,
    pub folder: TempDir,
    pub allows_removal: bool,
}

impl Cluster {
    /// Three configurations; no server runs yet.
    pub fn prepare() -> Cluster {
        let folder = tempfile::tempdir().unwrap();
        let members = vec![
            reserve_address().unwrap(),
            reserve_address().unwrap(),
            reserve_address().unwrap(),
        ];
        let mut cluster = Cluster {
            servers: vec![None, None, None],
            configs: Vec::new(),
            folder,
            allows_removal: false,
        };
        let links = ClusterConfig { members: members.clone(), ..cluster.identity("member") };
        for (number, address) in members.into_iter().enumerate() {
            let mut config = ServerConfig::development(TOKEN)
                .with_data_dir(cluster.folder.path().join(number.to_string()));
            config.listen = vec![reserve_address().unwrap()];
            config.io_threads = 1;
            config.cluster = ClusterConfig { address, ..links.clone() };
            cluster.configs.push(config);
        }
        cluster
    }

    /// The files of a new certificate that is its own authority.
    pub fn identity(&self, name: &str) -> ClusterConfig {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
        let [certificate_file, key_file] =
            ["pem", "key"].map(|kind| self.folder.path().join(name).with_extension(kind));
        std::fs::write(&certificate_file, made.cert.pem()).unwrap();
        std::fs::write(&key_file, made.signing_key.serialize_pem()).unwrap();
        let ca_file = certificate_file.clone();
        ClusterConfig { certificate_file, key_file, ca_file, ..ClusterConfig::default() }
    }

    pub fn start() -> Cluster {
        let mut cluster = Cluster::prepare();
        cluster.start_all();
        cluster
    }

    /// Starts the servers that do not run, and waits until all are ready.
    pub fn start_all(&mut self) {
        std::thread::scope(|scope| {
            for (server, config) in self.servers.iter_mut().zip(&self.configs) {
                if server.is_none() {
                    wait_until_free(&config.cluster.address).unwrap();
                    wait_until_free(&config.listen[0]).unwrap();
                    let mut settings = config.clone();
                    for token in &mut settings.tokens {
                        token.allow_removal = token.name == OFFICER;
                    }
                    settings.removal.enabled = self.allows_removal;
                    scope.spawn(move || *server = Some(Server::start(settings).unwrap()));
                }
            }
        });
        wait_until("readiness", || self.servers.iter().flatten().all(Server::is_ready));
    }

    /// A client that is given one member's address.
    pub fn client(&self, number: usize) -> Client {
        let config = Config::new(&self.configs[number].listen).token(TOKEN);
        wait_for("a connection", || Client::connect(config.clone()).ok())
    }

    /// The number of the member that leads, as one that runs sees it.
    pub fn leader(&self) -> usize {
        let client = self.client(self.servers.iter().position(Option::is_some).unwrap());
        wait_for("an election", || {
            let status = client.cluster_status(&NONE).ok()?;
            let leader =
                status.members.iter().find(|member| member.member_id == status.leader_id)?;
            self.configs.iter().position(|config| config.cluster.address == leader.address)
        })
    }
}
