//! A server whose database is read-only. The test has its process to itself, to read the log.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::in_own_process;
use kimberlite_wire::{CreateStreamRequest, DataClass, ErrorCode, QueryRequest, Request, Response};

use crate::common::{RawClient, assert_error, read};

const TOKEN: &str = "the-development-token";

/// A read-only server serves a folder that another one has open. It says that it is read-only,
/// refuses writes, and logs who reads health data, without the text of statements.
#[test]
fn a_read_only_server_logs_its_audit_records() {
    in_own_process(|| {
        let (folder, log) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        tracing_subscriber::fmt().with_writer(Arc::new(log.reopen().unwrap())).init();
        let data_dir = folder.path().to_path_buf();
        let config = ServerConfig::development(TOKEN).with_data_dir(data_dir);
        let writing = Server::start(config.clone()).unwrap();
        let mut raw = RawClient::open(writing.local_addr(), 1, TOKEN);
        let create =
            CreateStreamRequest { name: "visits".into(), data_class: DataClass::Phi.number() };
        let Ok((Response::CreateStream(made), _)) = raw.call(&Request::CreateStream(create)) else {
            panic!("the stream was not created");
        };
        raw.append(made.stream_id, &[b"the patient is well"]).unwrap();

        let mut reading = config;
        reading.read_only = true;
        reading.tenants = vec![1, 2];
        let reading = Server::start(reading).unwrap();
        let mut raw = RawClient::open(reading.local_addr(), 1, TOKEN);
        assert_error(
            raw.append(made.stream_id, &[b"more"]),
            ErrorCode::PermissionDenied,
            "read-only",
        );
        raw.call(&read(made.stream_id, 0, 1)).unwrap();
        let sql = "SELECT id FROM visits WHERE text = 'Ada'".to_string();
        raw.call(&Request::Query(QueryRequest { sql, ..Default::default() })).unwrap();
        reading.shutdown(Duration::ZERO).unwrap();
        let log = std::fs::read_to_string(log.path()).unwrap();
        for words in
            ["database is read-only", "lacks this tenant", "access_started", "query_started"]
        {
            assert!(log.contains(words), "{words:?} is not in {log}");
        }
        assert!(!log.contains("Ada"), "{log}");
    });
}
