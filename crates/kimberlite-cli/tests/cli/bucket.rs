//! Backups in a real server that speaks S3: `cargo xtask prove backup` runs this with MinIO.

use std::process::{Child, Command, Stdio};

use kimberlite::DataClass;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::backup::visits;
use crate::common::{
    CommandResult, Home, TOKEN, client, dead_address, has_residue, ran, with_removal, words,
};

const KEY: (&str, &str) = ("kimberlite", "a secret for this test");
/// Nobody may change or delete an object for a day.
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
    <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
    </ObjectLockConfiguration>";

/// MinIO on a loopback port, with the locked bucket `backups`.
struct Minio {
    process: Child,
    url: String,
}

impl Minio {
    fn start(home: &Home) -> Minio {
        let address = dead_address();
        let mut minio = Command::new("minio");
        home.environment(&mut minio);
        minio.args(["server", "minio", "--quiet", "--address", &address]).stdout(Stdio::null());
        minio.envs([("MINIO_ROOT_USER", KEY.0), ("MINIO_ROOT_PASSWORD", KEY.1)]);
        minio.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let minio = Minio { process: minio.spawn().unwrap(), url: format!("http://{address}") };
        let with_lock = ["-X", "PUT", "-H", "x-amz-bucket-object-lock-enabled: true"];
        wait_until("MinIO starts", || minio.request("", &with_lock).code == 0);
        let locked = minio.request("?object-lock=", &["-X", "PUT", "--data-binary", LOCK]);
        assert_eq!(locked.code, 0, "{locked:?}");
        minio
    }

    fn request(&self, path: &str, options: &[&str]) -> CommandResult {
        let mut curl = Command::new("curl");
        curl.args([
            "-s",
            "--fail-with-body",
            "--noproxy",
            "*",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
        ]);
        curl.args(["-u", &format!("{}:{}", KEY.0, KEY.1)]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]).args(options);
        ran(curl.arg(format!("{}/backups{path}", self.url)).output().unwrap())
    }

    /// The command with these credentials and this server, and none of the user's settings.
    fn command(&self, home: &Home, args: &[&str]) -> Command {
        let mut command = home.command(args);
        home.environment(command.env_clear());
        command.envs([("AWS_ACCESS_KEY_ID", KEY.0), ("AWS_SECRET_ACCESS_KEY", KEY.1)]);
        command.envs([("AWS_ENDPOINT", &self.url[..]), ("AWS_ALLOW_HTTP", "true")]);
        command
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Backups that are killed and that overlap write each object once, under its lock; the database is
/// restored and repaired from them.
#[test]
#[ignore = "needs MinIO and curl"]
fn a_locked_bucket_holds_a_backup() {
    let mut home = Home::new();
    let (minio, development) = (Minio::start(&home), ServerConfig::development(TOKEN));
    let config = development.with_data_dir(home.path("db"));
    let server = Server::start(config).unwrap();
    home.address = server.local_addr().to_string();
    let run = |args: &[&str]| ran(minio.command(&home, args).output().unwrap());
    let (client, to) = (client(&server), "s3://backups/a clinic");
    let (visits_id, scans) = ["visits", "scans"]
        .map(|name| client.create_stream(name, DataClass::NonPhi).unwrap())
        .into();
    assert_eq!(run(&["backup", to]).code, 0);
    for round in 0..3 {
        let follow = || minio.command(&home, &["backup", to, "-f", "--every", "20ms"]).spawn();
        let followers = [follow().unwrap(), follow().unwrap()];
        client.append(scans, vec![vec![round; 6 << 20]; 2]).unwrap();
        let last = (0..200).map(|_| client.append(visits_id, ["event"]).unwrap().position).max();
        wait_until("the backup catches up", || {
            server.engine().backup_progress().map(|backup| backup.position) >= last
        });
        for mut follower in followers {
            follower.kill().unwrap();
            assert_eq!(follower.wait().unwrap().code(), None);
        }
    }
    let mut plain = minio.command(&home, &["backup", to]);
    client.append(visits_id, ["without conditional writes"]).unwrap();
    assert_eq!(ran(plain.env("AWS_CONDITIONAL_PUT", "disabled").output().unwrap()).code, 0);
    let expected = visits(&home, &home.address);
    assert_eq!(run(&["restore", to, "restored"]).code, 0);
    assert!(visits(&home, "embedded:restored") == expected);

    let versions = minio.request("?versions=", &[]).out;
    assert!(["/large/", "/medium/", "/small/"].iter().all(|tier| versions.contains(tier)));
    assert!(!versions.contains("<IsLatest>false") && !versions.contains("<DeleteMarker>"));
    let marker = minio.request("/a%20clinic/kimberlite-backup", &["--head"]).out.to_lowercase();
    assert!(marker.contains("x-amz-object-lock-mode: compliance"), "{marker}");

    let mut wrong = minio.command(&home, &["backup", to]);
    assert_eq!(ran(wrong.env("AWS_SECRET_ACCESS_KEY", "wrong").output().unwrap()).code, 4);
    assert_eq!(run(&["backup", to, "--address", "embedded:restored"]).code, 6);
    assert!(run(&["backup", "s3://missing/path"]).err.contains("NoSuchBucket"));
    server.shutdown(std::time::Duration::from_secs(1)).unwrap();
    std::fs::remove_file(home.path("db/segment-00000000000000000001")).unwrap();
    assert!(run(&["repair", "db", "--from", to]).out.contains("repaired segment 1"));
    assert!(visits(&home, "embedded:db") == expected);
}

/// Concurrent runs renew an encrypted backup under object lock, and the old generation can go.
/// An erasure holds although the lock keeps the erased bytes.
#[test]
#[ignore = "needs MinIO and curl"]
fn a_locked_bucket_holds_encrypted_generations() {
    let server = Server::start(with_removal(ServerConfig::development(TOKEN))).unwrap();
    let (home, client, to) = (Home::of(&server), client(&server), "s3://backups/clinic");
    let (minio, stream) = (Minio::start(&home), client.create_stream("visits", DataClass::Phi));
    let keyed = |args: &[&str]| minio.command(&home, &[args, &["--key-file", "keys"]].concat());
    let run = |args: &[&str]| {
        let result = ran(keyed(args).output().unwrap());
        assert_eq!(result.code, 0, "{result:?}");
        result.out
    };
    assert_eq!(home.run(&["key", "new", "keys"]).code, 0);
    let append = || client.append(stream.clone().unwrap(), ["event"]).unwrap().position;
    home.ok(&words("append notes fracture --create phi --subject p7"));
    let (early, first) = (append().to_string(), visits(&home, &home.address));
    for _ in 0..3 {
        (0..150).for_each(|_| _ = append());
        let renew = || run(&["backup", to, "--renew", "now"]);
        std::thread::scope(|scope| drop([(); 2].map(|()| scope.spawn(renew))));
    }
    run(&["backup", to, "--verify"]);
    let versions = minio.request("?versions=", &[]).out;
    assert!(!versions.contains("<IsLatest>false") && !versions.contains("<DeleteMarker>"));
    let values = |tag| versions.split(tag).skip(1).map(|rest| rest.split('<').next().unwrap());
    let listing = run(&["backup", to, "--list"]);
    let old = listing.lines().filter_map(|line| line.strip_prefix("can be deleted: s3://backups/"));
    assert!(old.clone().count() >= 2, "{listing}");
    for (key, version) in values("<Key>").zip(values("<VersionId>")) {
        if old.clone().any(|directory| key.starts_with(directory)) {
            // The lock keeps the version, but permits the delete marker that hides it.
            let delete = |query: &str| minio.request(&format!("/{key}{query}"), &["-X", "DELETE"]);
            assert!(delete(&format!("?versionId={version}")).out.contains("WORM"));
            assert_eq!(delete("").code, 0);
        }
    }
    // MinIO lists a directory for as long as it has versions, so it may remain deletable.
    let listing = run(&["backup", to, "--list"]);
    let with_state = |state| listing.lines().filter(move |line| line.ends_with(state));
    assert_eq!(with_state("needed").count(), 1, "{listing}");
    assert!(with_state("deletable").all(|line| line.contains(" 0 B ")), "{listing}");
    append();
    home.ok(&words("erase --subject p7 --reference r1 --yes"));
    run(&["backup", to]);
    run(&["restore", to, "latest"]);
    assert!(visits(&home, "embedded:latest?key_file=keys") == visits(&home, &home.address));
    run(&["restore", to, "early", "--at-position", &early, "--plaintext"]);
    assert_eq!(visits(&home, "embedded:early"), first);
    assert!(!has_residue(&home.path("early"), "fracture"));
    run(&words(&format!(
        "restore {to} undone --plaintext --at-position {early} --skip-erasures-after {early}"
    )));
    assert!(has_residue(&home.path("undone"), "fracture"));
}
