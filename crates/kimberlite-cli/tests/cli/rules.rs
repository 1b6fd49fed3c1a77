//! What append rules and unique indexes do to `append` and `import`.

use crate::common::{Home, failed, words};

/// An import stops before the batch with a bad event, names that event, and resumes once it is
/// corrected. The rule is part of a backup.
#[test]
fn a_rule_stops_an_import_and_survives_a_restore() {
    let home = Home::new();
    home.ok(&words("streams create visits --class phi"));
    failed(&home.run(&words("rules set visits")), 2, &["--require-json"]);
    home.ok(&words("rules set visits --require-json"));
    assert!(home.ok(&words("rules -f csv")).contains("visits,1,0,local,20"));

    let import = words("import visits visits.txt --format lines --batch 2");
    home.write("visits.txt", "1\n2\n3\nsecret\n");
    for _ in 0..2 {
        let result = home.run(&import);
        failed(&result, 2, &["require_json", "event 4 of the input"]);
        assert!(!result.err.contains("secret"));
    }
    home.write("visits.txt", "1\n2\n3\n4\n");
    assert_eq!(home.ok(&import), "imported: 4 events, offsets 0 to 3\n");

    home.ok(&words("backup offsite"));
    home.ok(&words("restore offsite restored"));
    failed(&home.run(&words("append visits x --address embedded:restored")), 2, &["require_json"]);
    home.ok(&words("rules drop visits"));
    failed(&home.run(&words("rules drop visits")), 3, &["no rule"]);
    home.ok(&words("append visits x"));
}

/// An import stops before the batch with a value that is taken, and names that event.
#[test]
fn a_unique_index_stops_an_import() {
    let home = Home::new();
    home.ok(&words("streams create users --class phi"));
    assert!(home.ok(&words("indexes create users email --unique")).contains("created the unique"));
    assert!(home.ok(&words("indexes -f csv")).trim_end().ends_with(",1"));
    home.write("users.csv", "user,email\nann,a\nbob,secret\ncy,c\ndan,secret\n");
    let result = home.run(&words("import users users.csv --subject-from user --batch 2"));
    failed(&result, 6, &["another subject", "event 4 of the input"]);
    assert!(!result.err.contains("secret") && !result.err.contains("bob"));
}

/// A taken value blames no other writer, and the import continues once its row is corrected.
#[test]
fn an_import_continues_after_a_taken_value() {
    let home = Home::new();
    home.ok(&words("streams create users --class phi"));
    home.ok(&words("indexes create users email --unique"));
    let import = words("import users users.csv --subject-from user --batch 1");
    home.write("users.csv", "user,email\nann,a\nbob,a\n");
    let rejected = home.run(&import);
    failed(&rejected, 6, &["event 2 of the input; correct it first"]);
    assert!(!rejected.err.contains("another writer"), "{rejected:?}");
    home.write("users.csv", "user,email\nann,a\nbob,b\n");
    assert!(home.run(&import).out.contains("2 events, offsets 0 to 1"));
}
