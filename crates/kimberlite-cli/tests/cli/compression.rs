//! Compression by the command `compress`, by an embedded database and by a server.

use kimberlite_server::{CompressionMode, Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::common::{Home, TOKEN, exists, failed, has_residue, words};

const FIRST_SEGMENT: &str = "db/segment-00000000000000000001";

/// A database whose first segment is complete.
fn loaded(parameters: &str) -> Home {
    let home =
        Home { address: format!("embedded:db?allow_removal=true{parameters}"), ..Home::new() };
    let rows = (0..40).map(|n| format!("p{n},secret-{n}-{}\n", "x".repeat(40_000)));
    home.write("visits.csv", "who,why\n".to_owned() + &rows.collect::<String>());
    if parameters.contains("key_file") {
        home.run(&words("key new keys"));
    }
    let import = "import visits visits.csv --create phi --subject-from {who} --batch 4";
    assert_eq!(home.run(&words(import)).code, 0);
    home
}

fn is_compressed(home: &Home) -> bool {
    home.file(FIRST_SEGMENT).len() < 50_000
}

/// Compressed events are read, verified, erased, backed up and restored like any others.
#[test] // slow
fn a_closed_database_is_compressed() {
    for (parameters, keys) in [("", ""), ("&key_file=keys", " --data-key-file keys")] {
        let home = loaded(parameters);
        let exported = home.run(&words("export visits")).out;
        home.ok(&words(&format!("compress db{keys}")));
        assert!(!is_compressed(&home), "the events are recent");
        home.ok(&words(&format!("compress db --after-hours 0{keys}")));
        assert!(is_compressed(&home));
        assert_eq!(home.run(&words("export visits")).out, exported);

        assert_eq!(has_residue(&home.path("db"), "secret-1-"), keys.is_empty());
        assert_eq!(home.run(&words("erase --subject p1 --reference r --yes")).code, 0);
        assert!(is_compressed(&home) && !has_residue(&home.path("db"), "secret-1-"));
        assert!(home.ok(&words("verify")).contains("visits: 40 events"));
    }
    let home = loaded("");
    home.ok(&words("compress db --after-hours 0"));
    for command in ["backup copy", "restore copy restored"] {
        assert_eq!(home.run(&words(command)).code, 0, "{command}");
    }
    let restored = home.run(&words("export visits --address embedded:restored")).out;
    assert_eq!(restored, home.run(&words("export visits")).out);
    assert!(exists(home.path("restored/.compress")));
}

/// The command names a missing database, a missing key and damage.
#[test] // slow
fn the_command_reports_obstacles() {
    let home = loaded("");
    failed(&home.run(&words("compress elsewhere")), 2, &["elsewhere has no database"]);
    assert!(!exists(home.path("elsewhere")));
    let mut bytes = home.file(FIRST_SEGMENT);
    bytes[100_000] ^= 1;
    home.write(FIRST_SEGMENT, bytes);
    failed(&home.run(&words("compress db --after-hours 0")), 7, &["segment-00000000000000000001"]);
    assert!(loaded("&key_file=keys").run(&words("compress db")).err.contains("encrypted"));
}

/// A database that was opened with compression off stays so, until a server's setting turns it on.
#[test] // slow
fn a_server_compresses_in_the_background() {
    let home = loaded("&compression=false");
    let start = |mode| {
        let development = ServerConfig::development(TOKEN);
        let mut settings = development.with_data_dir(home.path("db"));
        (settings.compression.mode, settings.compression.after_hours) = (mode, 0);
        Server::start(settings).unwrap()
    };
    let server = start(CompressionMode::Auto);
    assert!(!server.engine().compactor().is_compression_enabled());
    drop(server);
    let server = start(CompressionMode::On);
    wait_until("compression", || is_compressed(&home));
    wait_until("its status", || {
        let jobs = server.engine().scheduler().status();
        jobs.iter().any(|job| job.kind.name() == "compression" && job.bytes > 500_000)
    });
}
