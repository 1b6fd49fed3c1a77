//! Backups and restores under the errors and conventions of object storage providers.

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use kimberlite_testbed::wait_until;

use crate::backup::visits;
use crate::common::{CommandResult, Home, client, dead_address, failed, ran, server, words};
use crate::mock_store::{Fault, MockStore};

const S3: &str = "s3://backups/clinic";
const AZURE: &str = "az://backups/clinic";

struct Fixture {
    home: Home,
    store: MockStore,
}

impl Fixture {
    fn new() -> Fixture {
        let home = Home::new();
        home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
        home.write("empty.pem", "");
        Fixture { home, store: MockStore::start() }
    }

    /// The command with the mock's endpoint and credentials, and without CA certificates.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.home.command(args);
        self.home.environment(command.env_clear());
        command.envs([
            ("AWS_ENDPOINT", self.store.url.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "hunter2"),
            ("AZURE_ENDPOINT", &self.store.url),
            ("AZURE_ALLOW_HTTP", "true"),
            ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
            ("AZURE_STORAGE_ACCOUNT_KEY", "a2V5"),
            ("SSL_CERT_FILE", "empty.pem"),
            // Even a regression must not send requests anywhere but to the mock.
            ("ALL_PROXY", &self.store.url),
            ("NO_PROXY", "127.0.0.1,localhost"),
        ]);
        command
    }

    fn run(&self, args: &[&str], variables: &[(&str, &str)]) -> CommandResult {
        let result = ran(self.command(args).envs(variables.iter().copied()).output().unwrap());
        assert!(!result.err.contains("hunter2"), "{result:?}");
        result
    }

    /// Runs a command that must encounter all of the faults.
    fn run_with_faults(&self, args: &[&str], faults: &[(&'static str, Fault)]) -> CommandResult {
        self.store.state().faults.extend(faults);
        let result = self.run(args, &[]);
        assert!(self.store.state().faults.is_empty(), "{result:?}");
        result
    }
}

#[track_caller]
fn succeeded(result: &CommandResult) {
    assert_eq!(result.code, 0, "{result:?}");
}

/// A bucket keeps its name, but neither a new nor a forgotten backup in it has a gap.
#[test]
fn only_a_known_backup_has_a_gap() {
    let fixture = Fixture::new();
    fixture.home.ok(&words("append visits x --create non-phi --quiet --address embedded:other"));
    let back_up = || fixture.run(&["backup", S3], &[]);
    let lose_entries = || fixture.store.state().objects.retain(|name, _| !name.contains("/small/"));
    succeeded(&back_up());
    fixture.store.state().objects.clear();
    succeeded(&back_up());
    lose_entries();
    failed(&back_up(), 7, &["has lost objects"]);
    lose_entries();
    let forget = ["removals", "forget-backup", S3];
    failed(&fixture.run(&forget, &[]), 6, &["still contains it"]);
    let objects = std::mem::take(&mut fixture.store.state().objects);
    succeeded(&fixture.run(&["backup", S3, "--address", "embedded:other"], &[]));
    succeeded(&fixture.run(&forget, &[]));
    fixture.store.state().objects = objects;
    succeeded(&back_up());
}

/// Reports continue after an earlier generation was archived, so a later loss is still detected.
#[test]
fn an_archived_generation_stops_no_report() {
    let fixture = Fixture::new();
    for _ in 0..2 {
        succeeded(&fixture.run(&["backup", S3, "--renew", "now"], &[]));
    }
    fixture.store.state().archived = Some("/generations/0000000001/");
    let before = fixture.store.state().objects.clone();
    fixture.home.ok(&["append", "visits", "second", "--quiet"]);
    let result = fixture.run(&["backup", S3], &[]);
    assert_eq!((result.code, &*result.err), (0, ""));
    fixture.store.state().objects = before;
    failed(&fixture.run(&["backup", S3], &[]), 7, &["has lost objects"]);
}

/// A run that cannot report stores its entries, and then fails.
#[test]
fn an_unreported_run_fails() {
    let fixture = Fixture::new();
    succeeded(&fixture.run(&["backup", S3], &[]));
    fixture.home.ok(&["append", "visits", "second", "--quiet"]);
    let denied = [("clean", Fault::Error(403, "AccessDenied")); 2];
    failed(&fixture.run_with_faults(&["backup", S3], &denied), 4, &["has not recorded"]);
    succeeded(&fixture.run(&["restore", S3, "new"], &[]));
    assert_eq!(visits(&fixture.home, "embedded:new"), visits(&fixture.home, "embedded:db"));
}

/// A run lists none of the directories that larger objects have replaced, in any generation, and a
/// periodic report lists only the top directories.
#[test] // slow
fn requests_do_not_grow_with_the_age_of_the_backup() {
    let server = server();
    let fixture = Fixture { home: Home::of(&server), store: MockStore::start() };
    fixture.home.write("empty.pem", "");
    let client = client(&server);
    let stream = client.create_stream("visits", kimberlite::DataClass::NonPhi).unwrap();
    (0..600).for_each(|_| _ = client.append(stream, ["event"]).unwrap());
    for _ in 0..2 {
        succeeded(&fixture.run(&["backup", S3, "--renew", "now"], &[]));
    }
    let names_listed = || {
        fixture.store.state().listed_names = 0;
        succeeded(&fixture.run(&["backup", S3], &[]));
        fixture.store.state().listed_names
    };
    let young = names_listed();
    let mut state = fixture.store.state();
    let roots =
        state.objects.keys().filter_map(|key| Some(key.strip_suffix("/header")?.to_owned()));
    for root in Vec::from_iter(roots) {
        let superseded = |start| (format!("{root}/small/{start:020}/object"), Vec::new());
        state.objects.extend((2..500).map(superseded));
    }
    drop(state);
    // Each run adds an object, which the next one lists a few times.
    let old = names_listed();
    assert!(old <= young + 10, "{young} names before, and {old} after 996 more directories");

    let mut command = fixture.command(&["backup", S3, "--follow", "--every", "10ms"]);
    let mut follower = command.stdout(Stdio::piped()).spawn().unwrap();
    follower.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let name = format!("{S3}#{}", fixture.store.url.trim_start_matches("http://"));
    let await_report = || {
        let position = client.append(stream, ["event"]).unwrap().position;
        wait_until("a report", || server.engine().backup_position(&name).unwrap() >= position);
    };
    // The first report can be that of the follower's start.
    await_report();
    fixture.store.state().requests.clear();
    await_report();
    follower.kill().unwrap();
    follower.wait().unwrap();
    let state = fixture.store.state();
    assert_eq!(state.requests.iter().filter(|request| request.contains("prefix=")).count(), 2);
}

/// Transient errors are retried, including a write that was stored but not acknowledged. A
/// console's directory marker does not make the destination non-empty.
#[test]
fn transient_errors_are_retried() {
    for location in [S3, AZURE] {
        let fixture = Fixture::new();
        fixture.store.state().objects.insert("clinic/".into(), Vec::new());
        let faults = [
            ("prefix=", Fault::Error(429, "TooManyRequests")),
            ("PUT", Fault::Error(400, "RequestTimeout")),
            ("PUT", Fault::Error(409, "ConditionalRequestConflict")),
            ("PUT", Fault::Reset),
            ("/small/", Fault::Reset),
        ];
        succeeded(&fixture.run_with_faults(&["backup", location, "--verify"], &faults));
        let faults = [("prefix=", Fault::Truncate), ("/small/", Fault::Truncate)];
        succeeded(&fixture.run_with_faults(&["restore", location, "new"], &faults));
        assert_eq!(visits(&fixture.home, "embedded:new"), visits(&fixture.home, "embedded:db"));
    }
}

/// An outage is reported once and retried until `--retry-ms`, but a wrong endpoint is not.
#[test]
fn outages_are_retried_until_the_timeout() {
    let fixture = Fixture::new();
    let outage = [("", Fault::Error(503, "SlowDown")); 6];
    let result = fixture.run_with_faults(&["backup", S3], &outage);
    assert_eq!((result.code, result.err.matches("trying again").count()), (0, 1), "{result:?}");
    let result = fixture.run_with_faults(&["backup", S3, "--retry-ms", "0"], &outage[..1]);
    failed(&result, 1, &["503 SlowDown"]);
    let endpoint = format!("http://{}", dead_address());
    let result = fixture.run(&["backup", S3], &[("AWS_ENDPOINT", &endpoint)]);
    assert!(result.code == 1 && !result.err.contains("trying again"), "{result:?}");
}

/// A continuous backup exits on errors that retrying cannot fix.
#[test]
fn permanent_errors_stop_a_continuous_backup() {
    let fixture = Fixture::new();
    for (status, code, exit_code) in
        [(400, "ExpiredToken", 4), (403, "AccessDenied", 4), (400, "KMS.DisabledException", 1)]
    {
        let mut command = fixture.command(&["backup", S3, "--follow", "--every", "10ms"]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        fixture.store.state().faults.push_back(("", Fault::Error(status, code)));
        wait_until("the backup exits", || child.try_wait().unwrap().is_some());
        failed(&ran(child.wait_with_output().unwrap()), exit_code, &[code]);
    }
}

/// A denied write is not mistaken for an existing object, and archived objects are named as such.
#[test]
fn rejections_name_their_cause() {
    for (location, status, code) in [(S3, 403, "InvalidObjectState"), (AZURE, 409, "BlobArchived")]
    {
        let fixture = Fixture::new();
        let denied = [("PUT", Fault::Error(403, "AccessDenied"))];
        failed(&fixture.run_with_faults(&["backup", location], &denied), 4, &["AccessDenied"]);
        succeeded(&fixture.run(&["backup", location], &[]));
        let archived = [("/small/", Fault::Error(status, code))];
        let result = fixture.run_with_faults(&["restore", location, "new"], &archived);
        failed(&result, 1, &["/small/", "is archived"]);
    }
}

/// Surrounding white space is ignored, and other invalid settings are named.
#[test]
fn settings_are_validated() {
    let fixture = Fixture::new();
    let (url, backup) = (&fixture.store.url, ["backup", S3]);
    let host = url.trim_start_matches("http://");
    for (name, value) in [
        ("AWS_ENDPOINT", host),
        ("AWS_ENDPOINT_URL_S3", &host.replace("127.0.0.1", "localhost")),
        ("AWS_ENDPOINT", &format!("{url}/a b")),
        ("AWS_ENDPOINT", &format!("{url}000")),
        ("AWS_REGION", "US East"),
        ("AWS_SESSION_TOKEN", "hunter2\nhunter2"),
        ("AZURE_ENDPOINT", &host.replace("127.0.0.1", "localhost")),
    ] {
        let location = if name.starts_with("AWS") { S3 } else { AZURE };
        failed(&fixture.run(&["backup", location], &[(name, value)]), 2, &[name]);
    }
    failed(&fixture.run(&backup, &[("AWS_ALLOW_HTTP", "")]), 1, &["AWS_ALLOW_HTTP=true"]);
    if cfg!(target_os = "linux") {
        let result = fixture.run(&backup, &[("AWS_ENDPOINT", &format!("https://{host}"))]);
        failed(&result, 2, &["no CA certificates", "SSL_CERT_FILE"]);
    }
    succeeded(&fixture.run(&backup, &[("AWS_ACCESS_KEY_ID", "id\r\n")]));
    assert!(fixture.store.state().requests[0].contains("Credential=id/"));
}

/// A managed identity gets its token from IDENTITY_ENDPOINT.
#[test]
fn azures_identity_endpoint_is_used() {
    let fixture = Fixture::new();
    let endpoint = format!("{}/identity", fixture.store.url);
    let variables = [
        ("AZURE_STORAGE_ACCOUNT_KEY", ""),
        ("IDENTITY_ENDPOINT", &endpoint),
        ("IDENTITY_HEADER", "proof"),
    ];
    succeeded(
        &fixture.run(&["backup", AZURE, "--instance-credentials", "--retry-ms=0"], &variables),
    );
    let requests = &fixture.store.state().requests;
    assert!(requests[0].contains("x-identity-header: proof"), "{requests:?}");
    assert!(requests[1].contains("Bearer issued"), "{requests:?}");
}

/// Uploads and downloads may take longer than the read timeout, but a silent download fails.
#[test] // slow
fn only_stalled_transfers_time_out() {
    let fixture = Fixture::new();
    let run = |args: [&str; 3], pattern, pause_ms| {
        let fault = Fault::Slow(Duration::from_millis(pause_ms));
        fixture.store.state().faults.push_back((pattern, fault));
        let args = [&args[..], &["--retry-ms", "0"]].concat();
        let result = fixture.run(&args, &[("AWS_READ_TIMEOUT", "1500ms")]);
        assert!(fixture.store.state().faults.is_empty(), "{result:?}");
        result
    };
    succeeded(&run(["backup", S3, "--verify"], "PUT", 90));
    let marker = "GET /backups/clinic/kimberlite-backup";
    succeeded(&run(["restore", S3, "restored"], marker, 90));
    failed(&run(["restore", S3, "--verify"], marker, 600_000), 1, &["timed out"]);
}

/// Damaged Google credentials are rejected without being quoted, before any request.
#[test]
fn damaged_credentials_are_not_quoted() {
    use kimberlite_testbed::secrets::{assert_hidden, damaged};
    let fixture = Fixture::new();
    // It is no RSA key, so no form of it is accepted.
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    for content in damaged(&key) {
        let text = String::from_utf8_lossy(&content);
        let account = serde_json::json!({
            "type": "service_account",
            "private_key": text,
            "private_key_id": "a",
            "client_email": "a@example.com",
            "gcs_base_url": fixture.store.url,
        });
        // Templates often encode the JSON a second time.
        for value in [account.to_string(), serde_json::json!(account.to_string()).to_string()] {
            fixture.home.write("account.json", &value);
            for (name, value) in [
                ("GOOGLE_SERVICE_ACCOUNT_KEY", &*value),
                ("GOOGLE_SERVICE_ACCOUNT", &value),
                ("GOOGLE_APPLICATION_CREDENTIALS", &value),
                ("GOOGLE_APPLICATION_CREDENTIALS", "account.json"),
            ] {
                let mut command = fixture.home.command(&["backup", "gs://b/p"]);
                fixture.home.environment(command.env_clear());
                let result = ran(command.env(name, value).output().unwrap());
                failed(&result, 2, &["settings are invalid"]);
                assert_hidden(&key, &result.err, name);
            }
        }
    }
}
