//! Exports of a stream in which events have expired after retained ones.

use kimberlite_testbed::wait_until;

use crate::common::{Home, failed, json_lines, words};

/// The output of a command that may also print notes.
fn succeeds(home: &Home, line: &str) -> String {
    let result = home.run(&words(line));
    assert_eq!(result.code, 0, "{line}: {result:?}");
    result.out
}

fn append(home: &Home, offset: usize, subject: &str) {
    succeeds(home, &format!("append s e{offset} --create phi --subject {subject}"));
}

/// The stream `s` has kept the offsets 0 and 3 of five.
fn with_ranges() -> Home {
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() };
    for (offset, subject) in ["held", "a", "b", "held", "c"].into_iter().enumerate() {
        append(&home, offset, subject);
    }
    succeeds(&home, "holds place case --subject held");
    succeeds(&home, "policies set --stream s --expire-after 1s --yes");
    wait_until("the events are due", || {
        let preview = succeeds(&home, "expire --dry-run");
        preview.contains("to expire: 3 ") && preview.contains("kept by a legal hold: 2")
    });
    succeeds(&home, "expire --yes");
    succeeds(&home, "policies set --stream s --replace --yes");
    home
}

/// The data of a file's events, after importing it into a new stream.
fn imported(home: &Home, file: &str) -> String {
    let name = format!("copy-{}", words(file)[0]);
    succeeds(home, &format!("import {name} {file} --create phi"));
    let events = json_lines(&succeeds(home, &format!("read {name} -f ndjson")));
    events.iter().map(|event| event["data"].as_str().unwrap()).collect()
}

/// An export omits a range only with `--skip-expired`. Every format then has exactly the retained
/// events, and resumes after a range at the stream's end.
#[test] // slow
fn an_export_skips_ranges_on_request() {
    let home = with_ranges();
    failed(&home.run(&words("export s whole")), 3, &["--skip-expired"]);
    let exported = json_lines(&succeeds(&home, "export s --skip-expired"));
    assert_eq!(Vec::from_iter(exported.iter().map(|event| event["offset"].clone())), [0, 3]);
    assert_eq!(json_lines(&succeeds(&home, "export s --to 3 --skip-expired")).len(), 1);
    let parquet = succeeds(&home, "export s p.parquet --skip-expired");
    assert!(parquet.contains("exported: 2 events"), "{parquet}");

    let files = ["n", "r -f raw", "c -f cloudevents"];
    for file in files {
        let report = succeeds(&home, &format!("export s {file} --skip-expired"));
        assert!(report.contains("exported: 2 events"), "{file}: {report}");
    }
    append(&home, 5, "d");
    for file in files {
        let report = succeeds(&home, &format!("export s {file} --resume --skip-expired"));
        assert!(report.contains(" 1 in this run"), "{file}: {report}");
        assert_eq!(imported(&home, file), "e0e3e5", "{file}");
    }
}
