//! The three servers together: their configuration, and waiting for them.

use std::path::{Path, PathBuf};

use crate::member::Member;
use crate::ports::Ports;
use crate::wait::{TIMEOUT, poll};

/// The number of servers.
pub const MEMBERS: usize = 3;

/// Three servers that form a cluster. The public fields count from the next start on.
pub struct Cluster {
    /// The servers.
    pub members: [Member; MEMBERS],
    /// The configuration of each, without the section `[cluster]`.
    pub configuration: String,
    /// Further lines of that section.
    pub cluster_options: String,
    /// Further arguments of each.
    pub arguments: Vec<String>,
    /// The server binary.
    pub program: PathBuf,
    /// Whether the next start runs `init` first; only the very first one does by default.
    pub runs_init: bool,
    /// After the members, so that they have ended when another cluster gets the ports.
    _ports: Ports,
}

impl Cluster {
    /// Prepares servers below `folder`, in place of earlier ones, without starting them.
    pub fn new(program: &Path, folder: &Path) -> Result<Cluster, String> {
        let ports = Ports::reserve()?;
        let members: [Member; MEMBERS] = std::array::from_fn(|index| {
            let addresses = std::array::from_fn(|at| ports.address(index * 3 + at));
            Member::new(folder.join(format!("member-{index}")), addresses)
        });
        // One certificate serves all members, and is its own authority.
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]);
        let made = made.map_err(|e| format!("the members' certificate: {e}"))?;
        for Member { folder, .. } in &members {
            // There may be none.
            let _ = std::fs::remove_dir_all(folder);
            std::fs::create_dir_all(folder).map_err(|e| format!("{}: {e}", folder.display()))?;
            write(&folder.join("member.pem"), &made.cert.pem())?;
            write(&folder.join("member.key"), &made.signing_key.serialize_pem())?;
        }
        let (configuration, cluster_options, arguments) = Default::default();
        let program = program.into();
        Ok(Cluster {
            members,
            configuration,
            cluster_options,
            arguments,
            program,
            runs_init: true,
            _ports: ports,
        })
    }

    /// Starts a server if it is down, without waiting for it.
    pub fn start(&mut self, index: usize) -> Result<(), String> {
        let all: Vec<String> = self.members.iter().map(|m| m.address.to_string()).collect();
        let member = &mut self.members[index];
        if member.is_up() {
            return Ok(());
        }
        let Member { address, links, client_address, .. } = &*member;
        let text = format!(
            "{}\n[cluster]\nmembers = {all:?}\naddress = \"{address}\"\nlisten = \"{links}\"\n\
             client_address = {client_address:?}\ncertificate_file = \"member.pem\"\n\
             key_file = \"member.key\"\nca_file = \"member.pem\"\n{}\n",
            self.configuration, self.cluster_options
        );
        write(&member.folder.join("server.toml"), &text)?;
        if std::mem::take(&mut self.runs_init) {
            member.init(&self.program, &self.arguments)?;
        }
        member.spawn(&self.program, &self.arguments)
    }

    /// Starts the servers that are down, waits until all three vote and are ready, and returns the
    /// leader.
    pub fn start_all(&mut self) -> Result<usize, String> {
        (0..MEMBERS).try_for_each(|index| self.start(index))?;
        let is_ready = |m: &Member| m.is_ready() && m.metric("voters") == Some(MEMBERS as u64);
        self.wait_for("three ready members", |cluster| {
            cluster.members.iter().all(is_ready).then(|| cluster.leader())?
        })
    }

    /// The server that leads by its own account.
    pub fn leader(&self) -> Option<usize> {
        self.members.iter().position(|member| member.metric("is_leader") == Some(1))
    }

    /// Waits until `find` finds something. Fails if a server ends, or after [`TIMEOUT`].
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        find: impl Fn(&Cluster) -> Option<T>,
    ) -> Result<T, String> {
        let found = poll(|| {
            self.members.iter_mut().try_for_each(Member::check).map(|()| find(self)).transpose()
        });
        found.unwrap_or_else(|| {
            let describe = |member: &Member| {
                member.failure(if member.is_ready() { "is ready" } else { "is not ready" })
            };
            let states = self.members.each_ref().map(describe).join("\n");
            Err(format!("waited {} s for {what}:\n{states}", TIMEOUT.as_secs()))
        })
    }
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|e| format!("{}: {e}", path.display()))
}
