//! The commands `cluster` and `dev --members`.

use crate::common::Home;

/// A database that is not in a cluster says so, and an empty name is refused before connecting.
#[test]
fn without_a_cluster() {
    for (home, _server) in Home::backends() {
        home.ok(&["streams", "create", "s", "--class", "non-phi"]);
        for action in
            [&["status"][..], &["add", "db2:5433"], &["remove", "db2:5433"], &["transfer"]]
        {
            let ran = home.run(&[&["cluster"], action].concat());
            assert!(ran.code == 2 && ran.err.contains("not in a cluster"), "{ran:?}");
        }
    }
    let ran = Home::new().run(&["cluster", "transfer", ""]);
    assert!(ran.code == 2 && ran.err.contains("it is empty"), "{ran:?}");
}
