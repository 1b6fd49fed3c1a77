//! Signals and failures during startup, and notifications to systemd.

use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{Cluster, TIMEOUT, wait_until};

use crate::common::RawClient;
use crate::process::{ServerProcess, TOKEN};

const SERVER: &str = env!("CARGO_BIN_EXE_kimberlite-server");

/// While a server waits for its cluster to form, SIGTERM stops it and SIGHUP is deferred.
#[test] // slow
fn signals_are_handled_during_startup() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Path::new(SERVER), directory.path()).unwrap();
    cluster.arguments = ["--dev-token", TOKEN].map(String::from).into();
    let start_alone = |cluster: &mut Cluster| {
        cluster.start(0).unwrap();
        cluster.wait_for("its link port", |c| TcpStream::connect(c.members[0].links).ok()).unwrap();
    };
    start_alone(&mut cluster);
    cluster.members[0].stop().unwrap();
    assert!(cluster.members[0].log().contains("shut down during startup"));
    start_alone(&mut cluster);
    cluster.members[0].signal("HUP").unwrap();
    wait_until("the deferral", || cluster.members[0].log().contains("reloaded after startup"));
    cluster.start_all().unwrap();
    wait_until("the reload", || cluster.members[0].log().contains("reloaded tokens"));
}

/// The server reports readiness and shutdown, and also runs if the socket does not exist.
#[test]
fn systemd_is_notified() {
    let start = |name: &str| {
        let mut command = Command::new(SERVER);
        command.env("NOTIFY_SOCKET", name);
        ServerProcess::start_as(command, "--memory", "")
    };
    let check = |name: &str, socket: UnixDatagram| {
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let receive = || {
            let mut message = [0; 64];
            let length = socket.recv(&mut message).unwrap();
            message[..length].to_vec()
        };
        let mut server = start(name);
        assert_eq!(receive(), b"READY=1");
        server.signal("TERM");
        assert_eq!(receive(), b"STOPPING=1");
        assert_eq!(server.exit_code(), Some(0));
    };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify").display().to_string();
    let server = start(&path);
    server.wait_for_log("cannot notify systemd");
    RawClient::open(server.address, 1, TOKEN);
    drop(server);
    check(&path, UnixDatagram::bind(&path).unwrap());
    #[cfg(target_os = "linux")]
    {
        use std::os::linux::net::SocketAddrExt;
        let address = std::os::unix::net::SocketAddr::from_abstract_name(&path).unwrap();
        check(&format!("@{path}"), UnixDatagram::bind_addr(&address).unwrap());
    }
}

/// A start that fails after the admin port has opened leaves that port free.
#[test]
fn a_failed_start_frees_the_admin_port() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Path::new(SERVER), directory.path()).unwrap();
    // The unstarted cluster only reserves a port.
    let reserved = cluster.members[0].clients;
    let mut config = ServerConfig::development(TOKEN);
    config.admin.listen = vec![reserved.to_string()];
    let error = Server::start(config.clone().with_data_dir(directory.path())).unwrap_err();
    assert!(error.detail.contains("other files"), "{error}");
    assert_eq!(Server::start(config).unwrap().admin_addrs(), [reserved]);
}
