//! A kimberlite-server of our own for tests and the quickstart: its own process, on a free port.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use ring::digest::{SHA256, digest};
use serde_json::json;

use crate::{files, process};

/// A token of the configuration.
pub struct Token {
    pub name: &'static str,
    pub text: String,
    pub role: &'static str,
    /// None for every tenant.
    pub tenants: Option<Vec<u64>>,
    pub require_actor: bool,
    pub allow_removal: bool,
}

/// Certificate and key of a server, as PEM files.
pub struct Certificate {
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
}

impl Certificate {
    /// A certificate for localhost, which is its own authority and so the clients' CA file too.
    pub fn create(folder: &Path) -> Result<Certificate, String> {
        let names = vec!["localhost".to_string(), "127.0.0.1".to_string()];
        let made =
            rcgen::generate_simple_self_signed(names).map_err(|e| format!("certificate: {e}"))?;
        let certificate_file = folder.join("server.pem");
        let key_file = folder.join("server.key");
        files::write(&certificate_file, &made.cert.pem())?;
        files::write(&key_file, &made.signing_key.serialize_pem())?;
        Ok(Certificate { certificate_file, key_file })
    }
}

/// What a server is started with.
pub struct Setup {
    pub tokens: Vec<Token>,
    pub tenants: Vec<u64>,
    /// None keeps the database in memory.
    pub data_dir: Option<PathBuf>,
    pub certificate: Option<Certificate>,
    /// Further sections of the configuration.
    pub settings: Vec<(&'static str, serde_json::Value)>,
}

impl Setup {
    /// The configuration.
    pub fn toml(&self) -> Result<String, String> {
        let tokens = self.tokens.iter().map(|token| {
            let tenants = token.tenants.as_ref().map_or(json!("*"), |tenants| json!(tenants));
            let Token { name, text, role, .. } = token;
            let mut entry =
                json!({ "name": name, "role": role, "tenants": tenants, "hash": hash(text) });
            // Servers of the released commit do not know these options.
            if token.require_actor {
                entry["require_actor"] = json!(true);
            }
            if token.allow_removal {
                entry["allow_removal"] = json!(true);
            }
            entry
        });
        let mut configuration = json!({
            "listen": ["127.0.0.1:0"],
            "tenants": self.tenants,
            // Scenarios show wrong tokens on purpose, thousands where they are mutated.
            "limits": { "auth_failures_burst": 1_000_000, "auth_failures_per_minute": 1_000_000 },
            "token": tokens.collect::<Vec<_>>(),
        });
        for (section, values) in &self.settings {
            configuration[section] = values.clone();
        }
        match &self.data_dir {
            Some(folder) => configuration["data_dir"] = json!(folder),
            None => configuration["memory"] = json!(true),
        }
        if let Some(Certificate { certificate_file, key_file }) = &self.certificate {
            configuration["tls"] =
                json!({ "certificate_file": certificate_file, "key_file": key_file });
        }
        toml::to_string(&configuration).map_err(|e| format!("the server's configuration: {e}"))
    }
}

/// The salted hash that the configuration holds. These servers live for one test on loopback, so
/// that a fixed salt is as good as any.
fn hash(token: &str) -> String {
    let salt = [0x6b; 16];
    let digest = digest(&SHA256, &[&salt, token.as_bytes()].concat());
    format!("sha256:{}:{}", files::hex(&salt), files::hex(digest.as_ref()))
}

/// A running server; dropping it stops it.
pub struct Server {
    child: Child,
    /// host:port.
    pub address: String,
}

impl Server {
    /// Starts `program` in `folder`, which gets its configuration, port file and log.
    pub fn start(program: &Path, folder: &Path, setup: &Setup) -> Result<Server, String> {
        if setup.data_dir.as_ref().is_some_and(|data_dir| !data_dir.exists()) {
            files::write(&folder.join("server.toml"), &setup.toml()?)?;
            let mut init = Command::new(program);
            init.current_dir(folder).args(["init", "--config", "server.toml"]);
            process::quiet(&mut init)?;
        }
        Server::start_in(Command::new(program), folder, setup)
    }

    /// The same by a command that may see the folder under another path.
    pub fn start_in(mut command: Command, folder: &Path, setup: &Setup) -> Result<Server, String> {
        let config = folder.join("server.toml");
        let port_file = folder.join("server.port");
        let log = folder.join("server.log");
        files::write(&config, &setup.toml()?)?;
        // A port of an earlier server would be taken for this one's.
        let _ = std::fs::remove_file(&port_file);
        let errors = std::fs::File::create(&log).map_err(|e| format!("{}: {e}", log.display()))?;
        command.current_dir(folder).args(["--config", "server.toml", "--port-file", "server.port"]);
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(errors)
            .spawn()
            .map_err(|e| format!("{}: {e}", process::shown(&command)))?;
        let mut server = Server { child, address: String::new() };
        server.address = server.wait(&port_file, &log)?;
        Ok(server)
    }

    fn wait(&mut self, port_file: &Path, log: &Path) -> Result<String, String> {
        let started = kimberlite_testbed::poll(|| {
            let text = std::fs::read_to_string(port_file).unwrap_or_default();
            // A partly written line has no newline.
            let line = text.split_once('\n').map(|(line, _)| line.trim().to_string());
            (line.is_some() || !matches!(self.child.try_wait(), Ok(None))).then_some(line)
        });
        match started.flatten() {
            Some(port) if port.parse::<u16>().is_ok() => Ok(format!("127.0.0.1:{port}")),
            Some(address) => Ok(address),
            None => Err(format!("kimberlite-server did not start:\n{}", files::read(log)?)),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself; then there is nothing to stop.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
