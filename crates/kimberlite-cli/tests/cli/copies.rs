//! Folders that are only read: copies, and those of running servers.

use kimberlite::DataClass;
use kimberlite_server::{Server, ServerConfig};

use crate::common::{Home, TOKEN, client, exists};

/// A server whose folder is the home's embedded database, with small segments.
fn server_in(home: &Home) -> Server {
    let mut config = ServerConfig::development(TOKEN);
    (config.memory, config.data_dir, config.storage.segment_bytes) =
        (false, home.path("db"), 32 << 20);
    Server::start(config).expect("a server starts")
}

/// `--read-only` reads the folder of a running server, shows the audit record that it cannot store,
/// and refuses what would write.
#[test]
fn the_folder_of_a_running_server_is_read() {
    let home = Home::new();
    let server = server_in(&home);
    let client = client(&server);
    let visits = client.create_stream("visits", DataClass::Phi).unwrap();
    client.append(visits, ["well"]).unwrap();
    assert!(home.run(&["read", "visits"]).err.contains("has this folder open"));
    let flag = home.run(&["read", "visits", "--read-only"]);
    for ran in [flag, home.run(&["read", "visits", "-a", "embedded:db?read_only=true"])] {
        assert!(ran.code == 0 && ran.out.contains("well"), "{ran:?}");
        assert!(ran.err.contains("access_started"), "{ran:?}");
    }
    let address = server.local_addr().to_string();
    for (args, code, words) in [
        (&["append", "visits", "more"][..], 4, "read-only"),
        (&["read", "visits", "--tenant", "2"], 3, "no tenant 2"),
        (&["streams", "create", "a", "--class", "phi", "-a", "embedded:new"], 1, "cannot list"),
        (&["read", "visits", "-a", &address], 2, "needs a folder"),
    ] {
        let ran = home.run(&[args, &["--read-only"]].concat());
        assert!(ran.code == code && ran.err.contains(words), "{args:?}: {ran:?}");
    }
    assert!(!exists(home.path("new")));
}
