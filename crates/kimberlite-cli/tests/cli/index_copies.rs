//! The setting for copies of events in the index, in an embedded database and in a server.

use kimberlite_server::{IndexCopies, Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::common::{Home, TOKEN, exists, failed, words};

/// The directory remembers what an address or a server has chosen.
#[test] // slow
fn the_directory_remembers_the_setting() {
    let home = Home { address: "embedded:db?index_copies=false".into(), ..Home::new() };
    let rows = (0..40).map(|n| format!("p{n},{}\n", "x".repeat(40_000)));
    home.write("visits.csv", "who,why\n".to_owned() + &rows.collect::<String>());
    let import = "import visits visits.csv --create phi --subject-from {who} --batch 4";
    assert_eq!(home.run(&words(import)).code, 0);
    assert!(exists(home.path("db/.index-copies-off")));
    let refused = home.run(&words("streams list --address embedded:db?index_copies=on"));
    failed(&refused, 2, &["index_copies=true"]);

    let start = |copies| {
        let development = ServerConfig::development(TOKEN);
        let mut settings = development.with_data_dir(home.path("db"));
        settings.index.copies = copies;
        Server::start(settings).unwrap()
    };
    assert!(!start(IndexCopies::Auto).engine().has_index_copies());
    let server = start(IndexCopies::On);
    wait_until("the index has copies", || server.engine().has_index_copies());
    drop(server);
    assert!(start(IndexCopies::Auto).engine().has_index_copies());
    assert!(!start(IndexCopies::Off).engine().has_index_copies());
    assert!(!start(IndexCopies::Auto).engine().has_index_copies());
}
