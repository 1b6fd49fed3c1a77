//! `key_command` with a real Vault server on loopback.

use std::fs::File;
use std::process::{Child, Command};

use kimberlite::ErrorCode;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{reserve_address, wait_until};

use crate::common::{Home, TOKEN, ran};

struct VaultServer(Child);

impl Drop for VaultServer {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The guide's setup starts a server and rotates its key. While Vault is sealed, a running server
/// continues, and a new one reports the cause.
#[test]
#[ignore = "needs Vault; `cargo xtask test vault` installs it"]
fn keys_come_from_vault() {
    let (mut home, address) = (Home::new(), reserve_address().unwrap());
    let directory = home.folder.path().to_path_buf();
    // Nothing is inherited that could select the developer's own Vault.
    let environment = [
        "-i".to_owned(),
        format!("PATH={}", std::env::var("PATH").unwrap()),
        format!("HOME={}", directory.display()),
        format!("VAULT_ADDR=http://{address}"),
        "VAULT_TOKEN=test".to_owned(),
    ];
    let shell = |script: &str| {
        let mut command = Command::new("env");
        command.args(&environment).args(["sh", "-ec", script]).current_dir(&directory);
        command
    };
    let run = |script: &str| {
        let result = ran(shell(script).output().unwrap());
        assert_eq!(result.code, 0, "{script}: {result:?}");
    };
    let start =
        format!("exec vault server -dev -dev-root-token-id=test -dev-listen-address={address}");
    let log = File::create(home.path("vault.log")).unwrap();
    let _vault =
        VaultServer(shell(&start).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    wait_until("Vault starts", || shell("vault token lookup").output().unwrap().status.success());
    run(include_str!("../../../../examples/cli/vault.sh"));

    let mut settings = ServerConfig::from_file(&home.path("kimberlite.toml")).unwrap();
    let development = ServerConfig::development(TOKEN);
    settings.listen = development.listen;
    settings.tokens = development.tokens;
    settings.data_dir = home.path("db");
    settings
        .encryption
        .key_command
        .splice(..0, ["env".to_owned()].into_iter().chain(environment.clone()));
    Server::init(&settings).unwrap();
    let server = Server::start(settings.clone()).unwrap();
    home.address = server.local_addr().to_string();
    home.ok(&["append", "visits", "check-up", "--create", "phi"]);

    run("vault write -force -field=ciphertext transit/datakey/wrapped/kimberlite > new.key");
    home.write("wrapped.keys", [home.file("new.key"), home.file("wrapped.keys")].join(&b'\n'));
    server.reload(&settings).unwrap();
    home.write("wrapped.keys", home.file("new.key"));
    wait_until("the old key is unused", || server.reload(&settings).is_ok());
    drop(server);
    let server = Server::start(settings.clone()).unwrap();
    home.address = server.local_addr().to_string();

    run("vault operator seal");
    assert_eq!(server.reload(&settings).unwrap_err().code, ErrorCode::KeyUnavailable);
    assert!(home.ok(&["read", "visits"]).contains("check-up"));
    drop(server);
    let error = Server::start(settings).unwrap_err();
    assert!(error.code == ErrorCode::KeyUnavailable && error.detail.contains("sealed"), "{error}");
}
